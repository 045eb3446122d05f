package cli_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

func inUTF16(text string) string {
	data := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		data = append(data, byte(unit), byte(unit>>8))
	}
	return string(data)
}

// withOrderSchema returns an operator of a broker whose registry has the Avro subject order.
func withOrderSchema(t *testing.T) *operator {
	o := withRegistry(t)
	o.run(0, "schema", "register", "order", writeTemporary(t, "order.avsc", `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}`))
	return o
}

func (o *operator) records(topic string) string {
	o.t.Helper()
	return o.run(0, "consume", topic, "--from-beginning", "--exit", "--quiet", "--format", "[%k][%v]%S ")
}

func TestProduceReadsLinesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	parent := withOrderSchema(t)
	for topic, tt := range map[string]struct{ file, flags, want string }{
		"crlf":         {"alice:1\r\nbob:\r\n", "-K : --tombstone", "[alice][1]1 [bob][]-1 "},
		"mark":         {"\xef\xbb\xbfalice:1\n", "-K :", "[alice][1]1 "},
		"utf-16":       {inUTF16("bär:1\r\nbob:-\r\n"), "-K : --null -", "[bär][1]1 [bob][]-1 "},
		"blank":        {"alice:1\n \n\r\nbob:2\n\n", "-K :", "[alice][1]1 [bob][2]1 "},
		"empty-value":  {"a\r\r\n\r\n\xe4\rb\r", "", "[][a\r]2 [][]0 [][\xe4\rb\r]4 "},
		"empty-rows":   {"a\t1\r\n\t\r\nb\t\r\n\t\t\r\n", `-K \t -Z`, "[a][1]1 [b][]-1 "},
		"json-cells":   {`"a",{"":"","b":""}` + "\n,\n" + `b,""`, "-K ,", `["a"][{"":"","b":""}]14 [b][""]2 `},
		"tombstone":    {`{"key":"a","value":null}`, "--json", "[a][]-1 "},
		"binary":       {"\r\x01\x02\r", "", "[][\r\x01\x02\r]4 "},
		"blank-json":   {"\xef\xbb\xbf{\"value\":\"a\"}\r\n\r\n", "--json", "[][a]1 "},
		"blank-schema": {"{\"id\":1}\n\n{\"id\":2.0}\n", "--value-schema order", `[][{"id":1}]8 [][{"id":2}]8 `},
	} {
		t.Run(topic, func(t *testing.T) {
			o := newOperator(t, parent.brokers)
			o.run(0, append([]string{"produce", topic, "--file", writeTemporary(t, "lines", tt.file)}, strings.Fields(tt.flags)...)...)
			if got := o.records(topic); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestPasswordFileWithTrailingSpacesSetsNoPassword(t *testing.T) {
	t.Parallel()
	o := oneBroker(t)
	file := writeTemporary(t, "password", "long enough secret \r\n")
	declared := filepath.Join(filepath.Dir(file), "users.yaml")
	if err := os.WriteFile(declared, []byte("users:\n  - name: ann\n    password: {file: password}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"user", "create", "ann", "--password-file", file}, {"user", "hash", "ann", "--password-file", file},
		{"apply", declared, "--execute"}} {
		o.expect("ends with white space", o.run(1, args...))
	}
	if users := o.run(0, "user", "list"); strings.Contains(users, "ann") {
		t.Errorf("the users are %s", users)
	}
}

func TestProduceWithoutAcknowledgementsClaimsNoWrite(t *testing.T) {
	t.Parallel()
	o := oneBroker(t)
	o.expect("wrote 1 record to t", o.run(0, "produce", "t", "a"))
	o.expect("sent 1 record to t", o.run(0, "produce", "t", "--acks", "0", "b"))
}

func TestFileWithABadLineWritesNothing(t *testing.T) {
	t.Parallel()
	parent := withOrderSchema(t)
	var noise strings.Builder
	for noise.Len() < 30_000 {
		noise.WriteString(rand.Text())
	}
	parent.run(0, "topic", "create", "repeats", "-c", "max.message.bytes=10000")
	parent.run(0, "produce", "repeats", "--compression", "zstd", "--file", writeTemporary(t, "lines", strings.Repeat("x", 30_000)))
	parent.expect("line 2: it is too large", parent.run(1, "produce", "new", "--file", writeTemporary(t, "lines", "a\n"+strings.Repeat("x", 3<<20))))
	if topics := parent.run(0, "topic", "list"); strings.Contains(topics, "new") {
		t.Errorf("a file with a bad line has created its topic:\n%s", topics)
	}
	for topic, tt := range map[string]struct{ file, flags, want string }{
		"schema":       {strings.Repeat("{\"id\":1}\n", 30_000) + `{"id":"two"}`, "--value-schema order", "line 30001"},
		"no-value":     {`{"key":"a","value":"1"}` + "\n" + `{"key":"a","headers":[{"key":"h","value":"x"}]}`, "--json", "line 2: it has no value"},
		"quoted-cell":  {"a\t1\nb\t\"{\"\"id\"\":2}\"\r\n", `-K \t`, "line 2: it has a cell with doubled quotes"},
		"third-cell":   {"a\t1\t\"5\"\" disk\"\n", `-K \t`, "line 1: it has a cell with doubled quotes"},
		"quoted-csv":   {`a,"{""id"":2,""n"":3}"`, "-K ,", "line 1: it has a cell with doubled quotes"},
		"separator":    {"a:1\n\nb\n", "-K :", "line 3"},
		"latin-1":      {"{\"value\":\"a\"}\n{\"key\":\"B\xe4r\"}\n", "--json", "line 2: key: it is not UTF-8"},
		"latin-1-avro": {"{\"id\":1}\n{\"id\":\"\xe4\"}\n", "--value-schema order", "not UTF-8"},
		"large":        {"a\n" + strings.Repeat("x", 3<<20), "", "line 2: it is too large"},
		"cr":           {"alice:1\rb\x8ar:\r", "-K : -Z", "CR alone"},
		"cr-json":      {"{}\r{}", "--json", "CR alone"},
		"cr-large":     {strings.Repeat("a\r", 1<<20), "", "CR alone"},
		"small":        {"a\n" + strings.Repeat("x", 10_000), "", "line 2: it is too large"},
		"small-header": {`{"value":""}` + "\n" + `{"value":"","headers":[{"key":"` + strings.Repeat("x", 10_000) + `"}]}`, "--json", "line 2: it is too large"},
		"compressed":   {"a\n" + noise.String(), "--compression zstd", "line 2: it is too large"},
		"microseconds": {"{\"value\":\"\"}\n{\"value\":\"\",\"timestamp\":1767225600000000}", "--json", "line 2: its timestamp"},
		"compacted":    {"a:1\n:2\n", "-K : -Z", "line 2: it has no key"},
	} {
		t.Run(topic, func(t *testing.T) {
			o := newOperator(t, parent.brokers)
			policy := "delete"
			if topic == "compacted" {
				policy = "compact"
			}
			o.run(0, "topic", "create", topic, "--replication-factor", "1", "-c", "cleanup.policy="+policy, "-c", "max.message.bytes=10000")
			o.expect(tt.want, o.run(1, append([]string{"produce", topic, "--file", writeTemporary(t, "lines", tt.file)}, strings.Fields(tt.flags)...)...))
			if got := o.records(topic); got != "" {
				t.Errorf("the topic has %.100q", got)
			}
		})
	}
}

// The memory of acknowledged lines is used again while later ones wait, and the batches must fit the topic.
func TestLongFileArrivesWholeInATopicWithASmallLimit(t *testing.T) {
	t.Parallel()
	o := withRegistry(t)
	o.run(0, "topic", "create", "small", "--partitions", "1", "-c", "max.message.bytes=10000")
	var lines strings.Builder
	for n := range 60_000 {
		fmt.Fprintln(&lines, n, strings.Repeat("x", n%20))
	}
	o.run(0, "produce", "small", "--file", writeTemporary(t, "lines", lines.String()))
	if got := o.run(0, "consume", "small", "--from-beginning", "--exit", "--quiet"); got != lines.String() {
		t.Errorf("the topic has other records: %d bytes of %d", len(got), lines.Len())
	}
}

func TestNamedFilesAreDecodedAndLimited(t *testing.T) {
	t.Parallel()
	o := withOrderSchema(t)
	o.run(0, "produce", "t", "x")
	huge := writeTemporary(t, "backup.json", "")
	if err := os.Truncate(huge, 3<<30); err != nil { // it takes no space
		t.Fatal(err)
	}
	for _, tt := range []struct{ command, file string }{
		{"topic list -C FILE", "client.id=a\r\n"}, {"schema register marked FILE", `"int"`},
		{"consume t --exit --quiet --proto-file FILE", "syntax = \"proto3\";\r\nmessage M {}"},
		{"group reset-offsets g --from-file FILE", "t,0,1\r\n"}, {"user create u --password-file FILE", "long enough\r\n"},
		{"cluster reassign --from-file FILE", `{"version":1,"partitions":[]}`}, {"cert show FILE", ""}, {"restore DIR", ""},
	} {
		t.Run(tt.command, func(t *testing.T) {
			o := newOperator(t, o.brokers)
			with := func(path string) []string {
				return strings.Fields(strings.NewReplacer("FILE", path, "DIR", filepath.Dir(path)).Replace(tt.command))
			}
			o.expect("has more than", o.run(1, with(huge)...))
			if tt.file != "" {
				o.run(0, with(writeTemporary(t, "file", inUTF16(tt.file)))...)
			}
		})
	}
	unnumbered := writeTemporary(t, "plan.json", `{"version":1,"partitions":[{"topic":"t","replicas":[1]}]}`)
	o.expect("entry 1 lacks", o.run(1, "cluster", "reassign", "--from-file", unnumbered))
	o.expect("not UTF-8", o.run(1, "schema", "register", "latin", writeTemporary(t, "a.avsc", "{\"type\":\"int\",\"doc\":\"\xe4\"}")))
}

func TestSchemaWithReferences(t *testing.T) {
	t.Parallel()
	o := withOrderSchema(t)
	cart := writeTemporary(t, "cart.avsc", `{"type":"record","name":"Cart","fields":[{"name":"order","type":"Order"}]}`)
	o.run(1, "schema", "register", "carts-value", cart)
	o.run(0, "schema", "register", "carts-value", cart, "--reference", "Order=order")
	o.run(0, "schema", "check", "carts-value", cart, "--reference", "Order=order:1")
	o.expect("order:7", o.run(1, "schema", "register", "carts-value", cart, "--reference", "Order=order:7"))

	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(`syntax = "proto3"; `+text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("currency.proto", `enum Currency { EUR = 0; }`)
	write("money.proto", `import "currency.proto"; message Money { int32 cents = 1; Currency currency = 2; }`)
	o.run(1, "schema", "register", "bills-value", write("bill.proto", `import "money.proto"; message Bill { Mony total = 1; }`))
	bill := write("BILL.PROTO", `import "money.proto"; import "google/protobuf/timestamp.proto"; message Bill { Money total = 1; }`)
	o.run(0, "schema", "check", "bills-value", bill)
	o.expect("subject money.proto has the schema as version 1", o.run(0, "schema", "register", "bills-value", bill))
	o.run(0, "schema", "check", "bills-value", bill)
	o.run(0, "produce", "bills", "--value-schema", "latest", `{"total":{"cents":5}}`)
	o.expect(`{"total":{"cents":5,"currency":"EUR"}}`, o.records("bills"))
}

func TestExportFindsUncheckedVersionsAndSaysWhatItLacks(t *testing.T) {
	t.Parallel()
	o := withOrderSchema(t)
	setLevel := func(level string) {
		t.Helper()
		file := writeTemporary(t, "level.yaml", "schemas: [{subject: n, compatibility: "+level+"}]")
		o.run(0, "apply", "--execute", "-f", file)
	}
	setLevel("NONE")
	for _, kind := range []string{"int", "long", "float", "string"} {
		o.run(0, "schema", "register", "n", writeTemporary(t, "n.avsc", `"`+kind+`"`))
	}
	setLevel("BACKWARD_TRANSITIVE")
	o.run(0, "quota", "set", "--client-id", "null", "producer_byte_rate=1MB")
	o.run(0, "quota", "set", "--default-client-id", "producer_byte_rate=2MB")
	exported := o.run(0, "export")
	if strings.Count(exported, "unchecked: true") != 1 {
		t.Errorf("only the last version is incompatible:\n%s", exported)
	}
	other := withOrderSchema(t)
	other.run(0, "apply", "--execute", "-f", writeTemporary(t, "all.yaml", exported))
	other.expect(exported, other.run(0, "export"))

	resp, err := http.Post("http://"+o.brokers[0].Address("HTTP")+"/subjects/owned/versions", "application/json",
		strings.NewReader(`{"schema":"\"int\"","metadata":{"properties":{"owner":"shop"}}}`))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	out := o.run(1, "export")
	o.expect("subject owned are left out", out)
	o.expect("producer_byte_rate", out)
}
