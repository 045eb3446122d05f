package cli_test

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

const withConsole = "barnabas.console.listener=HTTP://127.0.0.1:0"

// copiedValue is shorter with each codec. The client library would not compress it otherwise.
var copiedValue = strings.Repeat("Oslo", 100)

// copyWithEachTool copies one record with each tool, into a topic with the name of the tool.
func copyWithEachTool(t *testing.T, codec string) (_ *operator, topics []string) {
	from, o := oneBroker(t), newOperator(t, []*brokertest.Broker{brokertest.Start(t, keepsDeleted(t), withConsole)})
	o.run(0, "topic", "create", "merge", "produce", "replay", "-p", "1")
	o.run(0, "topic", "delete", "merge", "--execute")
	o.run(0, "produce", "merge", "-z", codec, copiedValue)
	o.run(0, "topic", "undelete", "merge", "--merge", t.TempDir(), "-x")

	dir := filepath.Join(t.TempDir(), "backup")
	from.run(0, "produce", "copy", "-z", codec, copiedValue)
	from.run(0, "copy", "copy", "--to", o.bootstrap)
	from.run(0, "backup", dir, "copy")
	o.run(0, "restore", dir, "copy", "--as", "restore", "-x")
	o.run(0, "produce", "produce", "--json", o.lines("copy"))
	_, confirm := previewReplay(o, "copy", "record=0/0&target=replay")
	o.expect("Replayed 1 record", confirm())
	return o, []string{"merge", "copy", "restore", "produce", "replay"}
}

func (o *operator) lines(topic string, flags ...string) string {
	out, _ := o.streams(append([]string{"consume", topic, "--from-beginning", "--exit", "-o", "json"}, flags...)...)
	return out
}

// previewReplay returns the console's preview for a form, and a function that confirms it.
func previewReplay(o *operator, topic, query string) (preview string, confirm func() string) {
	jar, _ := cookiejar.New(nil)
	browser, address := &http.Client{Jar: jar}, "http://"+o.brokers[0].Address("CONSOLE")+"/topics/"+topic+"/replay"
	read := func(resp *http.Response, err error) string {
		if err != nil {
			o.t.Fatal(err)
		}
		defer resp.Body.Close()
		page, _ := io.ReadAll(resp.Body)
		return string(page)
	}
	preview = read(browser.Get(address + "?" + query))
	form, _ := url.ParseQuery(query + "&do=execute")
	for _, m := range regexp.MustCompile(`name="(token|plan)" value="([^"]*)"`).FindAllStringSubmatch(preview, -1) {
		form.Set(m[1], m[2])
	}
	return preview, func() string { return read(browser.PostForm(address, form)) }
}

func TestToolsIntroduceNoCodec(t *testing.T) {
	for _, codec := range []string{"none", "gzip"} {
		o, topics := copyWithEachTool(t, codec)
		for _, topic := range topics {
			want := codec
			if topic == "produce" || topic == "replay" {
				want = "none"
			}
			o.expect(topic+" "+want, o.run(0, "consume", topic, "--from-beginning", "--exit", "-f", "%t %a{compression}"))
		}
	}
}

func TestColoredLogsAndFIXAreTextInLines(t *testing.T) {
	for value, isText := range map[string]bool{"\x1b[1;31mred\x1b[0m": true, "8=FIX.4.4\x019=5\x01": true, "\n\x1b[1,2]": false, "\x1b[0m\x02": false} {
		line := string(records.AppendJSON(nil, &kgo.Record{Value: []byte(value)}, 1, records.Decoded{}, records.Decoded{}))
		if strings.Contains(line, "base64") == isText {
			t.Errorf("%q gives %s", value, line)
		}
	}
}

func TestUncommittedRecordsAreMarkedAndCopiedOnlyOnRequest(t *testing.T) {
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, withConsole)})
	o.run(0, "topic", "create", "letters", "moved", "produced", "replayed", "-p", "1")
	bank := newTransactionalProducer(t, o, "bank")
	beginTransaction(t, bank, "letters", "void")
	endTransaction(t, bank, kgo.TryAbort)
	beginTransaction(t, bank, "letters", "valid")
	endTransaction(t, bank, kgo.TryCommit)
	beginTransaction(t, bank, "letters", "open")
	o.run(0, "produce", "letters", "plain")
	if line := o.run(0, "consume", "letters", "--from-beginning", "-g", "g", "-n", "1", "--read-committed", "-o", "json"); strings.Contains(line, "transaction") {
		t.Errorf("a committed record is marked: %s", line)
	}
	o.run(0, "produce", "moved", "--json", "-p", "0", o.run(0, "consume", "letters", "--from-beginning", "-g", "mover", "-n", "1", "-o", "json"))
	o.expectCommitted("moved", "0=valid")

	file := writeTemporary(t, "lines", o.lines("letters"))
	out := o.run(1, "produce", "produced", "--json", "-f", file)
	o.expect("cannot use line 3", out)
	o.expect("left out 1 record", o.run(0, append([]string{"produce", "produced", "--json"}, strings.Split(o.lines("letters"), "\n")[:2]...)...))
	o.run(0, "produce", "produced", "--json", "-f", file, "--uncommitted")
	o.expectCommitted("produced", "0=valid 1=void 2=valid 3=open 4=plain")

	const all = "record=0/0&record=0/2&record=0/4&record=0/5&target=replayed"
	for _, query := range []string{all, all + "&uncommitted=yes"} {
		preview, confirm := previewReplay(o, "letters", query)
		o.expect(">aborted<", preview)
		o.expect(">outcome unknown<", preview)
		o.expect("Replayed ", confirm())
		o.expect("confirmed already", confirm())
	}
	o.expectCommitted("replayed", "0=valid 1=plain 2=void 3=valid 4=open 5=plain")
}

func TestReplayDropsAttemptsAndNamesTheLossOfEncryption(t *testing.T) {
	o, other := newOperator(t, []*brokertest.Broker{brokertest.Start(t, withConsole, "barnabas.encryption.key.file="+newKeyFile(t))}), oneBroker(t)
	o.run(0, "topic", "create", "dlq", "archive", "-p", "1", "-c", "barnabas.encryption=true")
	o.run(0, "topic", "create", "orders", "-p", "1")
	o.run(0, "produce", "dlq", "-H", "retry_topic-attempts=3", "-H", "kafka_original-topic=orders", "a")
	line := o.lines("dlq")
	o.run(0, "produce", "archive", "--json", "--origin", "orders", line)
	o.expect("retry_topic-attempts", o.lines("archive"))
	o.expect("add --in-clear", o.run(1, "produce", "orders", "--json", line))
	o.expect("retry_topic-attempts", o.run(0, "produce", "orders", "--json", "--in-clear", line))

	preview, confirm := previewReplay(o, "dlq", "record=0/0")
	for _, text := range []string{"stored in clear", "--in-clear", "comes from a header", "are dropped: retry_topic-attempts"} {
		o.expect(text, preview)
	}
	confirm()
	if got := o.lines("orders"); strings.Contains(got, "attempts") || strings.Count(got, "kafka_original-topic") != 2 {
		t.Errorf("the replayed records are\n%s", got)
	}

	other.run(0, "topic", "create", "dlq", "-p", "1")
	o.expect("add --in-clear", o.run(1, "copy", "dlq", "--to", other.bootstrap))
	o.run(0, "copy", "dlq", "--to", other.bootstrap, "--in-clear")
}
