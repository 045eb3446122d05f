package console_test

import (
	"html"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func deadLetter(key, value string, more ...kgo.RecordHeader) *kgo.Record {
	origin := []kgo.RecordHeader{{Key: "kafka_dlt-original-topic", Value: []byte("orders")}, {Key: "kafka_dlt-original-partition", Value: []byte{0, 0, 0, 2}}}
	return &kgo.Record{Topic: "dlq", Key: []byte(key), Value: []byte(value), Headers: append(origin, more...)}
}

// field returns what a browser submits for a textarea.
func (p *person) field(name string) string {
	text := regexp.MustCompile(`(?s)<textarea name="` + name + `"[^>]*>\n?(.*?)</textarea>`).FindStringSubmatch(p.page)[1]
	return strings.ReplaceAll(html.UnescapeString(text), "\n", "\r\n")
}

func (p *person) confirmReplay(fields ...string) {
	p.post("/topics/dlq/replay", append(fields, "do", "execute", "plan", p.attribute(`name="plan" value=`))...)
}

// download returns the keys, values and headers of records.
func (p *person) download(topic string, fields ...string) string {
	p.post("/topics/"+topic+"/download", fields...)
	p.wants("a download", 200, `"topic":"`+topic)
	return regexp.MustCompile(`"topic".*"CreateTime",|,"partitionCount":\d+`).ReplaceAllString(p.page, "")
}

func TestDeadLettersAreEditedAndReplayed(t *testing.T) {
	b := startAudited(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "num.partitions=1")
	register(t, b.Broker, "orders-value", paymentSchema)
	run(t, b.Broker, "barnabas topic create orders -p 3")
	run(t, b.Broker, "barnabas acl create --allow-principal User:bob --operation Read --topic orders --topic dlq")
	odd := []kgo.RecordHeader{{Key: "null"}, {Key: "", Value: []byte{}}, {Key: "a=\xff", Value: []byte(" \"\r\n")}}
	produce(t, asAlice(t, b.Broker), deadLetter("a\r\n", "\ntwo\nlines", odd...), deadLetter("b", "\x00\x00\x00\x00\x01\x06\x00"), deadLetter("c", "\xff"))
	alice, bob := logIn(t, b.Broker, "alice", "secret"), logIn(t, b.Broker, "bob", "other")

	two := []string{"record", "0/2", "record", "0/0"}
	for _, p := range []*person{bob, alice} {
		p.post("/topics/dlq/replay", two...)
		p.wants("the preview", 200, "orders, partition 2", "--filter 'offset in [0,2]' | barnabas produce orders --json --timestamp now")
		p.confirmReplay(two...)
	}
	bob.wants("a replay without Write", 200, "You lack the permission Write")
	alice.wants("a replay", 200, "Replayed 2 records")
	b.awaitChange("User:alice", "Topic:orders replay 2 records of dlq:0=0-3")

	alice.get("/topics/dlq/replay?record=0/0")
	alice.confirmReplay("record", "0/0", "key", alice.field("key"), "value", alice.field("value"), "headers", alice.field("headers"))
	alice.wants("a form without edits", 200, "Replayed 1 record")
	want := alice.download("dlq", two...) + alice.download("dlq", "record", "0/0")
	if got := bob.download("orders", "search", "?from=newest&limit=1"); got != want {
		t.Errorf("replayed\n%snot\n%s", got, want)
	}
	b.awaitChange("User:bob", "Topic:orders download 3 records")

	alice.get("/topics/dlq/replay?record=0/1")
	edited := []string{"record", "0/1", "key", "b", "value", strings.Replace(alice.field("value"), "3", "4", 1), "headers", alice.field("headers")}
	alice.confirmReplay(edited...)
	alice.wants("an edit after the preview", 200, "Nothing is written yet")
	alice.confirmReplay(edited...)
	alice.get("/topics/orders/records/2/3/value")
	alice.wants("the edited record", 200, "\x00\x00\x00\x00\x01\x08\x00")

	run(t, b.Broker, "barnabas acl create --deny-principal User:bob --operation Read --topic dlq")
	for _, action := range []string{"download", "replay"} {
		bob.post("/topics/dlq/"+action, two...)
		bob.wants(action+" without Read", 403)
	}
}

func TestSkipAndDeleteChangeOnlyWhatTheyShow(t *testing.T) {
	b := startAudited(t, "num.partitions=3")
	c := asAlice(t, b.Broker, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("t"))
	produce(t, c, &kgo.Record{}, &kgo.Record{}, &kgo.Record{Partition: 1}, &kgo.Record{Partition: 1})
	run(t, b.Broker, "barnabas group reset-offsets g -t t --to-earliest -x")
	run(t, b.Broker, "barnabas acl create --allow-principal User:bob --operation Read --topic t")
	alice, bob := logIn(t, b.Broker, "alice", "secret"), logIn(t, b.Broker, "bob", "other")
	alice.post("/group/reset", "id", "g", "topic", "t", "partition", "1", "to", "skip")
	alice.wants("the plan", 200, `value="t/1/1"`, "--topic t:1 --to-offset 1 --execute", "/topics/t/records/1/0")
	alice.lacks("the plan", `value="t/0`)
	alice.post("/group/reset", "id", "g", "do", "execute", "move", "t/1/1", "plan", alice.attribute(`name="plan" value=`))
	b.awaitChange("User:alice CONSOLE", "Group:g")

	const path = "/topics/t/delete-records"
	alice.post(path)
	alice.wants("no confirmation", 200, "Nothing was deleted", "4 offsets in 2 partitions")
	plan := alice.attribute(`name="confirm" value=`)
	produce(t, c, &kgo.Record{})
	bob.post(path, "confirm", plan)
	bob.wants("no permission", 200, "You lack the permission Delete")
	alice.post(path, "confirm", plan)
	b.awaitChange("User:alice", "DeleteRecords")
	alice.get(path)
	alice.wants("the newer record", 200, "1 offset in 1 partition")
	run(t, b.Broker, "barnabas topic delete t --execute")
	run(t, b.Broker, "barnabas topic create t")
	alice.post(path, "confirm", plan)
	alice.wants("another topic of that name", 200, "Nothing was deleted")
}

// JSON takes six bytes for a control character.
func TestSelectionIsNotExpandedBeyondItsLimit(t *testing.T) {
	const size = 8_000_000
	b := startAudited(t, "num.partitions=1")
	c := asAlice(t, b.Broker, kgo.ProducerBatchMaxBytes(2*size), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	produce(t, c, &kgo.Record{Topic: "t", Value: make([]byte, size)})
	alice := logIn(t, b.Broker, "alice", "secret")
	for action, text := range map[string]string{"replay": "t, partition 0", "download": "use the command line"} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		alice.post("/topics/t/"+action, "record", "0/0", "target", "t")
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; used > 20*size || !strings.Contains(alice.page, text) {
			t.Errorf("%s has allocated %d MB for the response %.100q", action, used>>20, alice.page)
		}
	}
}
