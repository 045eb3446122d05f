package brokertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// post sends a request to the control API.
func post(t *testing.T, b *brokertest.Broker, path, body string) (status int, text string) {
	response := httptest.NewRecorder()
	b.Control().ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost"+path, strings.NewReader(body)))
	return response.Code, strings.TrimSpace(response.Body.String())
}

func TestTopicsFromOneDocument(t *testing.T) {
	b := brokertest.Start(t)
	status, text := post(t, b, "/topics", `{"topics":[{"name":"empty"},{"name":"orders","partitions":3,"configs":{"retention.ms":"-1"},"records":[
		{"value":"text","timestampMs":1000}, {"value":"","timestampMs":2000}, {"keyBase64":"AAE=","partition":0,"timestampMs":3000},
		{"key":"a","value":{"id": 1},"headers":{"z":"1","h":"2"},"timestampMs":4000}, {"key":7,"value":null,"partition":2,"timestampMs":5000}]}]}`)
	if status != http.StatusNoContent {
		t.Fatalf("%d %s", status, text)
	}
	var got []string
	for reader, ctx := consumer(t, b), limited(t); len(got) < 5 && ctx.Err() == nil; {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			got = append(got, fmt.Sprintf("%d@%d %d %q=%q null:%v %s", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Value == nil, r.Headers))
		})
	}
	slices.Sort(got)
	want := []string{`0@0 1000 ""="text" null:false []`, `0@1 2000 ""="" null:false []`, `0@2 3000 "\x00\x01"="" null:true []`,
		`1@0 4000 "a"="{\"id\":1}" null:false [{h 2} {z 1}]`, `2@0 5000 "7"="" null:true []`}
	if !slices.Equal(got, want) {
		t.Errorf("the records are\n%s", strings.Join(got, "\n"))
	}
	if image := inspect.Store(b).Image(); image.Topic("empty") == nil || image.Config(metadata.TopicResource, "orders")["retention.ms"] != "-1" {
		t.Error("a topic or a setting is missing")
	}
}

func TestClockAndEventsOverHTTP(t *testing.T) {
	b := brokertest.Start(t)
	var clock struct{ NowMs int64 }
	least := time.Now().Add(time.Hour).UnixMilli()
	status, text := post(t, b, "/clock", `{"advanceMs":3600000}`)
	if err := json.Unmarshal([]byte(text), &clock); err != nil || status != http.StatusOK || clock.NowMs < least || clock.NowMs > b.Now().UnixMilli() {
		t.Errorf("%d %s", status, text)
	}
	if status, text := post(t, b, "/events", `{"event":"diskFull"}`); status != http.StatusOK || text != `{"broker":1}` {
		t.Errorf("%d %s", status, text)
	}
}

func TestControlAPIRejectsInvalidInput(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(orders())
	for _, tt := range [][3]string{
		{"/clock", `{}`, "advanceMs is required"},
		{"/clock", `{"advanceMs":-1}`, "advanceMs is required"},
		{"/clock", `{"advanceMs":9223372036854775807}`, "advanceMs is required"},
		{"/clock", `{"advanceMs":1} {}`, "more than one"},
		{"/events", `{"event":"flood"}`, "there is no event"},
		{"/events", `{"event":"newLeader"}`, "needs topic"},
		{"/events", `{"event":"newLeader","topic":"orders"}`, "needs a cluster"},
		{"/events", `{"event":"replicasOutOfSync"}`, "needs a cluster"},
		{"/events", `{"event":"diskFull","topic":"orders"}`, "does not take the field topic"},
		{"/events", `{"event":"diskFull","broker":2}`, "no broker 2"},
		{"/events", `{"event":"brokerUp"}`, "the broker runs"},
		{"/events", `{"event":"coordinatorMoves"}`, "either group or transactionalId"},
		{"/events", `{"event":"sessionExpires","group":"g"}`, "no client has used"},
		{"/events", `{"event":"transactionAborted","transactionalId":"t"}`, "no client has used"},
		{"/topics", `{}`, "no topics"},
		{"/topics", `{"topics":[{"name":"orders"}]}`, "TOPIC_ALREADY_EXISTS"},
		{"/topics", `{"topics":[{"name":"t","records":[{"partition":1}]}]}`, "partition 1, but the topic has 1"},
		{"/topics", `{"topics":[{"name":"t","records":[{"value":"a","valueBase64":"AA=="}]}]}`, "value or valueBase64, not both"},
		{"/topics", `{"topics":[{"name":"t","records":[{"text":"a"}]}]}`, "unknown field"},
		{"/rules", `{"partition":0,"cut":true}`, "needs a topic"},
		{"/rules", `{"principal":"alice","cut":true}`, "User:alice"},
		{"/rules", `{"halfResponse":true,"slowMs":1}`, "one of"},
		{"/rules", `{"slowMs":-1}`, "between 0 and"},
	} {
		if status, text := post(t, b, tt[0], tt[1]); status != http.StatusBadRequest || !strings.Contains(text, tt[2]) {
			t.Errorf("%s %s: %d %s", tt[0], tt[1], status, text)
		}
	}
}
