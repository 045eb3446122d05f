package console_test

import (
	"bytes"
	"fmt"
	"html"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// attribute returns the quoted text that follows a prefix in the page, or "".
func (p *person) attribute(prefix string) string {
	_, rest, _ := strings.Cut(p.page, prefix+`"`)
	value, _, _ := strings.Cut(rest, `"`)
	return html.UnescapeString(value)
}

// allPages follows a search of the topic t to its end.
func (p *person) allPages(query string) (pages string) {
	for ; query != ""; query = p.attribute("data-next><a href=") {
		p.get("/topics/t/records" + query)
		pages += p.page
	}
	p.wants("the last page", 200, "The search ")
	return pages
}

// A search once skipped the middle of 100 MB, and a live one lost a match after 2,000 records.
func TestSearchSkipsNothingOfALargePartition(t *testing.T) {
	c, p := withTopic(t)
	p.get("/topics/t/records?from=live&key=order-5")
	shown, value := p.attribute("data-shown="), bytes.Repeat([]byte("0"), 1000)
	orders := make([]*kgo.Record, 100_000)
	for i := range orders {
		orders[i] = &kgo.Record{Partition: 1, Key: fmt.Append(nil, "order-", i), Value: value}
	}
	produce(t, c, orders...)
	for _, n := range []string{"80000", "50000", "20000"} {
		if !strings.Contains(p.allPages("?partition=1&key=order-"+n), "records/1/"+n) {
			t.Errorf("order %s is not found", n)
		}
		p.wants("the count", 200, "Searched 100\u202f000 records", "The search is complete")
	}
	p.get("/topics/t/records?from=live&key=order-5&shown=" + shown)
	p.wants("a live search", 200, `records/1/5"`)
	p.get("/topics/t/records?where=" + url.QueryEscape("status = PAID and amount > 5"))
	p.wants("a wrong condition", 400, "Cannot use the filter", `value="status = PAID`)
	p.get("/topics/t/records?partition=1&from=offset&at=7&until=10&where=value.a")
	p.wants("values that are not JSON", 200, "could not be decoded or tested: 3", "--filter value.a --offset 7 --until-offset 10")
}

func TestSearchCoversMorePartitionsThanAPage(t *testing.T) {
	const partitions = 140
	b := startBroker(t, "barnabas.console.listener=HTTP://127.0.0.1:0")
	topic := brokertest.Topic{Name: "t", Partitions: partitions}
	for n := range int32(partitions) {
		topic.Records = append(topic.Records, brokertest.Record{Partition: &n, Key: []byte("k")})
	}
	b.CreateTopics(topic)
	if found := strings.Count(visitor(t, b).allPages("?key=k&from=time&at=-1d"), "data-record-link"); found != partitions {
		t.Errorf("%d records are found", found)
	}
}

// Each record uses all its steps, so the search needs several turns for one fetch.
func TestSlowFilterTestsEachRecordOnce(t *testing.T) {
	c, p := withTopic(t)
	lists := make([]*kgo.Record, 12)
	for i := range lists {
		lists[i] = &kgo.Record{Partition: 1, Value: []byte("[" + strings.Repeat("1,", 200) + "1]")}
	}
	produce(t, c, lists...)
	p.allPages("?partition=1&from=oldest&where=" + url.QueryEscape("all(value, all(value, all(value, true)))"))
	p.wants("the counts", 200, "Searched 12 records", "tested: 12", "too much work", "could not test all records")
	p.lacks("the counts", "The search is complete")
}

func TestRecordsAreShownWhole(t *testing.T) {
	b := startAudited(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "num.partitions=1")
	register(t, b.Broker, "t-value", `{"type":"record","name":"P","fields":[{"name":"id","type":"bytes"},{"name":"city","type":["null","string"]}]}`)
	trace := []kgo.RecordHeader{{Key: "trace", Value: []byte(strings.Repeat("\tat shop.Listener\n", 500) + "Caused by")}}
	var all []*kgo.Record
	for n := range byte(100) { // each key begins like another schema's id
		all = append(all, &kgo.Record{Topic: "t", Key: []byte{0, 0, 0, 1, n, 0, 0, 0}, Value: []byte(`{"a": 1}`)})
	}
	produce(t, asAlice(t, b.Broker), append(all, &kgo.Record{Topic: "t", Value: []byte("\x00\x00\x00\x00\x01\x02\x85\x02\x08Oslo"), Headers: trace})...)
	p := logIn(t, b.Broker, "alice", "secret")
	p.get("/topics/t/records?from=oldest&limit=200")
	p.wants("the list", 200, ">4294967296<", `{"id":"\u0085","city":"Oslo"}`)
	p.get("/topics/t/records/0/100")
	p.wants("the record", 200, "Caused by")
	p.get("/topics/t/replay?record=0/100")
	p.wants("the editor", 200, "\n  \"city\": {\n")
	p.get("/topics/t/replay?record=0/0&target=t")
	p.post("/topics/t/replay", "target", "t", "record", "0/0", "key", p.field("key"), "value", strings.Replace(p.field("value"), "1\r\n", "2\r\n", 1))
	p.wants("the preview", 200, `{"a":2}`, "New value")
	p.allPages("?limit=60&where=" + url.QueryEscape("value.city != 1 && value.ctiy != 1"))
	p.wants("a field that no record has", 200, "<code>value.ctiy</code> has that field")
	p.lacks("a field that an earlier page has", "<code>value.city</code>")
}
