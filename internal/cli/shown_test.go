package cli_test

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"math/rand/v2"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// parcel has the typed values of a record. The tests encode and compare them without the program's code.
type parcel struct {
	key, cents int64
	attempt    int32 // in a header
	id         []byte
	city       string
	created    time.Time
	wait       time.Duration
	tags       []string
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

func newParcel(random *rand.Rand) parcel {
	p := parcel{key: int64(random.Uint64()) >> random.IntN(64), cents: random.Int64N(2500) - 500, attempt: random.Int32N(12),
		id: binary.BigEndian.AppendUint64([]byte{1}, random.Uint64()&pick[uint64](random, 1<<64-1, 0x7f7f7f7f7f7f7f7f))}
	for range 2 {
		p.city += pick(random, "Osloo", "Zürich", `a "b"`, `C:\new`, "😀", "x\ny", "\u202e", "\u0085", "\u00a0z", "<&/>", "UK, 7")
	}
	zone := time.FixedZone("", pick(random, 0, -5*3600, 19800))
	p.created = time.UnixMilli(1798632000000 + random.Int64N(12)*pick[int64](random, 250, 3600_000)).In(zone)
	p.wait = time.Duration(random.IntN(12)) * pick(random, 500*time.Millisecond, time.Minute)
	p.tags = []string{pick(random, "vip", "non-vip"), pick(random, "vip", "new")}[:random.IntN(3)]
	return p
}

func (p parcel) amount() string { return fmt.Sprintf("%.2f", float64(p.cents)/100) }

func (p parcel) avro() []byte {
	text := func(b []byte, s string) []byte { return append(binary.AppendVarint(b, int64(len(s))), s...) }
	b := text([]byte{0, 0, 0, 0, 1}, string(p.id))
	b = text(append(b, 2, 2), p.city)
	b = binary.AppendVarint(append(b, 2), p.created.UnixMilli())
	b = binary.LittleEndian.AppendUint32(append(b, make([]byte, 8)...), uint32(p.wait.Milliseconds()))
	b = binary.BigEndian.AppendUint16(append(b, 2, 4), uint16(p.cents))
	for _, tag := range p.tags {
		b = text(append(b, 2), tag)
	}
	return append(b, 0)
}

func (p parcel) protobuf() []byte {
	field := func(number byte, data []byte) []byte { return protowire.AppendBytes([]byte{number<<3 | 2}, data) }
	span := func(ns int64) []byte {
		return protowire.AppendVarint(append(protowire.AppendVarint([]byte{8}, uint64(ns/1e9)), 16), uint64(ns%1e9))
	}
	b := slices.Concat([]byte{0, 0, 0, 0, 2, 0}, field(1, p.id), field(2, field(1, []byte(p.city))),
		field(3, span(p.created.UnixNano())), field(4, span(int64(p.wait))), field(5, []byte(p.amount())))
	for _, tag := range p.tags {
		b = append(b, field(6, []byte(tag))...)
	}
	return b
}

// asciiJSON escapes all other characters, as Python does.
func asciiJSON(v any) (b []byte) {
	text, _ := json.Marshal(v)
	for _, unit := range utf16.Encode([]rune(string(text))) {
		if unit < 0x80 {
			b = append(b, byte(unit))
		} else {
			b = fmt.Appendf(b, `\u%04x`, unit)
		}
	}
	return b
}

func (p parcel) plain() []byte {
	return fmt.Appendf(nil, `{"to": {"city": %s}, "created": %s, "wait": "PT%gS", "amount": %s, "tags": %s}`,
		asciiJSON(p.city), asciiJSON(p.created), p.wait.Seconds(), p.amount(), asciiJSON(p.tags))
}

var parcelFormats = []struct {
	topic, file, schema string
	encode              func(parcel) []byte
}{
	{"avro", "p.avsc", `{"type":"record","name":"Parcel","namespace":"shop","fields":[{"name":"id","type":"bytes"},
		{"name":"to","type":["null",{"type":"record","name":"Place","fields":[{"name":"city","type":["null","string"]}]}]},
		{"name":"created","type":["null",{"type":"long","logicalType":"timestamp-millis"}]},
		{"name":"wait","type":{"type":"fixed","name":"Wait","size":12,"logicalType":"duration"}},
		{"name":"amount","type":["null",{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}]},
		{"name":"tags","type":{"type":"array","items":"string"}}]}`, parcel.avro},
	{"protobuf", "p.proto", `syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
		message Parcel { bytes id = 1; Place to = 2; google.protobuf.Timestamp created = 3; google.protobuf.Duration wait = 4;
		string amount = 5; repeated string tags = 6; } message Place { string city = 1; }`, parcel.protobuf},
	{"json", "p.json", `{"properties":{"created":{"oneOf":[{"type":"null"},{"$ref":"#/definitions/at"}]},"wait":{"format":"duration"}},
		"definitions":{"at":{"type":"string","format":"date-time"}}}`, func(p parcel) []byte { return append([]byte{0, 0, 0, 0, 3}, p.plain()...) }},
	{"plain", "", "", parcel.plain},
}

// parcelTopic has random parcels in one format, each at the offset of its index.
type parcelTopic struct {
	*operator
	name, console string
	random        *rand.Rand
	parcels       []parcel
}

func forEachFormat(t *testing.T, count int, test func(parcelTopic)) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://"+peers.HoldAddress(t), "barnabas.console.listener=HTTP://127.0.0.1:0")
	o, random, c := newOperator(t, []*brokertest.Broker{b}), newRandom(t), newClient(t, b.Address())
	for _, format := range parcelFormats {
		topic := parcelTopic{operator: o, name: format.topic, console: "http://" + b.Address("CONSOLE"), random: random}
		o.run(0, "topic", "create", topic.name, topic.name+"-edited", "-p", "1")
		if format.schema != "" {
			o.run(0, "schema", "register", topic.name+"-value", writeTemporary(t, format.file, format.schema), "--type", topic.name)
		}
		var batch []*kgo.Record
		for range count {
			p := newParcel(random)
			topic.parcels = append(topic.parcels, p)
			headers := []kgo.RecordHeader{{Key: "attempt", Value: binary.BigEndian.AppendUint32(nil, uint32(p.attempt))},
				{Key: "trace", Value: p.id}, {Key: "city", Value: []byte(p.city)}}
			batch = append(batch, &kgo.Record{Topic: topic.name, Key: binary.BigEndian.AppendUint64(nil, uint64(p.key)),
				Value: format.encode(p), Headers: headers[:2+random.IntN(2)]})
		}
		if err := c.ProduceSync(t.Context(), batch...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		test(topic)
	}
}

func (p parcelTopic) search(flag, text string) (offsets []string, warnings string) {
	var stdout, stderr strings.Builder
	args := []string{"consume", p.name, "-e", "-q", "-f", "%o ", flag + "=" + text, "-b", p.bootstrap}
	code := cli.Run(args, cli.Streams{Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }})
	// Random bytes can be ambiguous, and a search that cannot test a record ends with 1. The callers judge that by its message.
	want := 0
	if strings.Contains(stderr.String(), "could not be decoded or tested") {
		want = 1
	}
	if code != want {
		p.t.Fatalf("%q ends with %d: %s", args, code, &stderr)
	}
	return strings.Fields(stdout.String()), stderr.String()
}

func (p parcelTopic) lines(topic string) []string {
	out, _ := p.streams("consume", topic, "-o", "beginning", "-e", "-o", "json")
	return slices.Collect(strings.Lines(out))
}

// shownInConsole returns the keys, values and headers on a page.
func (p parcelTopic) shownInConsole(path string) (texts []string) {
	resp, err := http.Get(p.console + "/topics/" + p.name + path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	page, _ := io.ReadAll(resp.Body)
	for _, m := range regexp.MustCompile(`(?:<td class="data[^>]*>(?:<span[^/]*/span>)?<code>|<pre[^>]*>)([^<…]*)`).FindAllSubmatch(page, -1) {
		texts = append(texts, html.UnescapeString(string(m[1])))
	}
	return texts
}

func TestAnyShownValueFindsItsRecord(t *testing.T) {
	const quoted = `"((?:[^"\\]|\\.)*)"`
	inLine, cityField := regexp.MustCompile(`"(?:key|value)":`+quoted), regexp.MustCompile(`"city": `+quoted)
	forEachFormat(t, 3, func(topic parcelTopic) {
		for offset, line := range topic.lines(topic.name) {
			finds := func(flag string, texts ...string) {
				for _, text := range texts {
					if len(cmdline.SplitList(text)) == 0 {
						continue // a random city can be blank, and the flags reject a blank value on purpose
					}
					if found, _ := topic.search(flag, text); !slices.Contains(found, fmt.Sprint(offset)) {
						t.Errorf("%s '%s' misses %s", flag, text, line)
					}
				}
			}
			printed, _ := topic.streams("consume", topic.name, "-o", fmt.Sprint(offset), "-n", "1", "-e", "-f", "%k{hex} %v")
			hexKey, value, _ := strings.Cut(printed, " ")
			list := topic.shownInConsole(fmt.Sprint("/records?from=offset&limit=1&at=", offset))
			page := topic.shownInConsole(fmt.Sprint("/records/0/", offset))
			fields, city := inLine.FindAllStringSubmatch(line, -1), cityField.FindString(page[1])
			finds("--key", fmt.Sprint(topic.parcels[offset].key), "0x"+hexKey, list[0], page[0], fields[0][1])
			finds("--contains", slices.Concat(list, page, []string{value, topic.parcels[offset].city, city, fields[1][1], pick(topic.random, fields...)[1]})...)
			finds("--filter", fmt.Sprintf("value.to.city == %s && headers.attempt == %s && headers.trace == %q", city[len(`"city":`):], page[2], page[3]))
		}
	})
}

// randomCondition returns a condition on the values of some parcel, in one of their notations, and its meaning.
func (p parcelTopic) randomCondition() (string, func(parcel) bool) {
	random, other := p.random, pick(p.random, p.parcels...)
	comparison := func(field string, literal any, compare func(parcel) int) (string, func(parcel) bool) {
		operator := pick(random, "==", "!=", "<", "<=", ">", ">=")
		orders := map[string][]int{"==": {0}, "!=": {-1, 1}, "<": {-1}, "<=": {-1, 0}, ">": {1}, ">=": {0, 1}}[operator]
		return fmt.Sprintf("%s %s %v", field, operator, literal), func(p parcel) bool { return slices.Contains(orders, compare(p)) }
	}
	switch kind := random.IntN(10); {
	case kind == 0:
		a, meetsA := p.randomCondition()
		b, meetsB := p.randomCondition()
		return fmt.Sprintf("(%s) || !(%s)", a, b), func(p parcel) bool { return meetsA(p) || !meetsB(p) }
	case kind == 1:
		return pick(random, `value.tags contains "vip"`, `"vip" in value.tags`), func(p parcel) bool { return slices.Contains(p.tags, "vip") }
	case kind == 2:
		return fmt.Sprintf("value.tags == %s", asciiJSON(other.tags)), func(p parcel) bool { return slices.Equal(p.tags, other.tags) }
	case kind == 3:
		return comparison("value.amount", other.amount()+pick(random, "", "0"), func(p parcel) int { return cmp.Compare(p.cents, other.cents) })
	case kind == 4:
		return comparison("headers.attempt", other.attempt, func(p parcel) int { return cmp.Compare(p.attempt, other.attempt) })
	case kind == 5:
		field := "value.to.city"
		if p.name == "avro" {
			field = pick(random, field, "value.to.shop.Place.city.string", `value.to["shop.Place"].city`)
		}
		return comparison(field, string(asciiJSON(other.city)), func(p parcel) int { return cmp.Compare(p.city, other.city) })
	case kind == 6:
		return comparison("key", other.key, func(p parcel) int { return cmp.Compare(p.key, other.key) })
	case kind == 7 && p.name != "plain":
		text := pick(random, other.wait.String(), fmt.Sprintf("PT%gS", other.wait.Seconds()), fmt.Sprint(other.wait.Milliseconds(), "ms"))
		return comparison("value.wait", `"`+text+`"`, func(p parcel) int { return cmp.Compare(p.wait, other.wait) })
	}
	at := other.created
	text := pick(random, at.Format(time.RFC3339Nano), at.Format("2006-01-02T15:04:05.000000-0700"), at.UTC().Format("2006-01-02 15:04:05.999"))
	return comparison("value.created", `"`+text+`"`, func(p parcel) int { return p.created.Compare(at) })
}

func TestFilterAgreesWithTheTypedValues(t *testing.T) {
	forEachFormat(t, 30, func(topic parcelTopic) {
		for range 30 {
			text, meets := topic.randomCondition()
			var want []string
			for offset, p := range topic.parcels {
				if meets(p) {
					want = append(want, fmt.Sprint(offset))
				}
			}
			// The bytes of a key can be a text or a double, or fit a schema, by chance. Only then may the search say that it is incomplete.
			got, warnings := topic.search("--filter", text)
			isIncomplete := strings.Contains(text, "key") && regexp.MustCompile(` [123] records? could not`).MatchString(warnings)
			if !isIncomplete && (!slices.Equal(got, want) || warnings != "") {
				t.Errorf("%s finds %v in %s, not %v; %s", text, got, topic.name, want, warnings)
			}
		}
		_, warnings := topic.search("--filter", `value.to.ctiy.name != "Oslo"`)
		if warnings != "barnabas: warning: no record that was tested for value.to.ctiy has that field\n" {
			t.Errorf("a wrong field in %s gives %q", topic.name, warnings)
		}
	})
}

// randomEdit replaces a piece of a line as sed does: once, or everywhere.
func randomEdit(random *rand.Rand, line string, p parcel) string {
	from := pick(random, line, line, line, p.city, base64.StdEncoding.EncodeToString(p.id))
	at := random.IntN(len(from) - 2)
	old := from[at : at+1+random.IntN(3)]
	edit := pick(random, [2]string{old, ""}, [2]string{old, "GB7"[:len(old)]}, [2]string{old, "123"[:len(old)]},
		pick(random, [2]string{"Osloo", "Oslo"}, [2]string{"vip", "VIP!"}, [2]string{"key", "value"}, [2]string{"base64", ""}))
	start := pick(random, 0, random.IntN(len(line)), max(0, strings.Index(line, "valueJson")))
	return line[:start] + strings.Replace(line[start:], edit[0], edit[1], pick(random, 1, -1))
}

// fieldsOf returns the parts of a line by name, and which of them are binary. Decoded values have a part for each field.
func fieldsOf(t *testing.T, line string) (fields map[string]any, isBinary map[string]bool) {
	var j records.JSON
	if err := json.Unmarshal([]byte(line), &j); err != nil {
		t.Fatal(err)
	}
	fields = map[string]any{"key": j.Key}
	isBinary = map[string]bool{"key": j.KeyEncoding != "" && j.KeyJSON == nil, "id": true, "wait": j.ValueSchema == 1, "header 0": true, "header 1": true}
	if json.Unmarshal(j.ValueJSON, &fields) != nil {
		fields["value"] = j.Value
	}
	for i, h := range j.Headers {
		fields[fmt.Sprint("name ", i)], fields[fmt.Sprint("header ", i)] = h.Key, h.Value
	}
	return fields, isBinary
}

func TestTextualEditIsRejectedOrChangesOnlyText(t *testing.T) {
	forEachFormat(t, 60, func(topic parcelTopic) {
		var accepted [][2]string
		for offset, line := range topic.lines(topic.name) {
			edited := randomEdit(topic.random, strings.TrimSpace(line), topic.parcels[offset])
			var out bytes.Buffer
			streams := cli.Streams{Stdin: strings.NewReader(edited), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}
			if cli.Run([]string{"produce", topic.name + "-edited", "--json", "-p", "0", "--timestamp", "now", "-b", topic.bootstrap}, streams) == 0 {
				accepted = append(accepted, [2]string{line, edited})
			} else if !strings.Contains(out.String(), "line 1") {
				t.Errorf("the rejection of %s has no line: %s", edited, &out)
			}
		}
		written := topic.lines(topic.name + "-edited")
		if len(written) != len(accepted) || len(written) == 0 {
			t.Fatalf("%d lines were accepted, and %d written", len(accepted), len(written))
		}
		for i, line := range written {
			before, isBinary := fieldsOf(t, accepted[i][0])
			edited, _ := fieldsOf(t, accepted[i][1])
			after, _ := fieldsOf(t, line)
			for name, want := range before {
				if !isBinary[name] && !reflect.DeepEqual(edited[name], want) {
					want = edited[name]
					if name == "created" || name == "wait" || isUnprintable(want) {
						continue // the output has another notation
					}
				}
				if !reflect.DeepEqual(after[name], want) {
					t.Errorf("%s is damaged:\n%s%s\n%s", name, accepted[i][0], accepted[i][1], line)
				}
			}
		}
	})
}

func isUnprintable(field any) bool {
	text, _ := field.(*string)
	return text != nil && !records.IsText([]byte(*text))
}
