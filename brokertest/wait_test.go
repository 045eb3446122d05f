package brokertest_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkWaitTimesOut checks that a condition does not hold, for the given reason. A check that is cut short by the timeout gives no
// reason, so the timeout grows until there is one.
func checkWaitTimesOut(t *testing.T, b *brokertest.Broker, condition map[string]any, reason string) {
	t.Helper()
	response := httptest.NewRecorder()
	for timeoutMs := 50; timeoutMs < 30_000; timeoutMs *= 2 {
		condition["timeoutMs"] = timeoutMs
		body, err := json.Marshal(condition)
		if err != nil {
			t.Fatal(err)
		}
		response = httptest.NewRecorder()
		b.Control().ServeHTTP(response, httptest.NewRequest("POST", "http://localhost/wait", strings.NewReader(string(body))))
		if response.Code != http.StatusGatewayTimeout {
			break
		}
		if strings.Contains(response.Body.String(), reason) {
			return
		}
	}
	t.Fatalf("%v: status %d, want %q: %s", condition, response.Code, reason, response.Body)
}

// beginWithRecord begins a transaction and writes one record in it.
func beginWithRecord(t *testing.T, producer *kgo.Client) {
	t.Helper()
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), kgo.StringRecord("in a transaction")).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func endTransaction(t *testing.T, producer *kgo.Client, outcome kgo.TransactionEndTry) {
	t.Helper()
	if err := producer.EndTransaction(t.Context(), outcome); err != nil {
		t.Fatal(err)
	}
}

// commitOffset commits an offset of orders-0 for the group billing.
func commitOffset(t *testing.T, b *brokertest.Broker, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, offset, -1)
	if err := kadm.NewClient(retryingClient(t, b)).CommitAllOffsets(t.Context(), "billing", offsets); err != nil {
		t.Fatal(err)
	}
}

func TestAwaitCountsNoMarkersOrAbortedRecords(t *testing.T) {
	b := brokertest.Start(t, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	b.CreateTopics(orders())
	producer := retryingClient(t, b, kgo.TransactionalID("tx"))
	noLag := brokertest.Condition{Group: "billing", Lag: new(int64(0))}

	// The record has offset 0, and its marker offset 1.
	beginWithRecord(t, producer)
	commitOffset(t, b, 0)
	checkWaitTimesOut(t, b, map[string]any{"topic": "orders", "records": 1}, "topic orders has 0 records, and 1 in or behind an open transaction")
	checkWaitTimesOut(t, b, map[string]any{"group": "billing", "lag": 0}, "the lag is 1 records")
	endTransaction(t, producer, kgo.TryCommit)
	b.Await(brokertest.Condition{Topic: "orders", Records: 1})
	checkWaitTimesOut(t, b, map[string]any{"group": "billing", "lag": 0}, "the lag is 1 records")
	commitOffset(t, b, 1)
	b.Await(noLag)

	beginWithRecord(t, producer)
	endTransaction(t, producer, kgo.TryAbort)
	b.Await(noLag)
	checkWaitTimesOut(t, b, map[string]any{"topic": "orders", "records": 2}, "topic orders has 1 records")
}

func TestAwaitCountsWhatCompactionHasLeft(t *testing.T) {
	b := brokertest.Start(t, "offsets.topic.num.partitions=1")
	topic := orders("one", "two", "three")
	topic.Configs = map[string]string{"cleanup.policy": "compact"}
	b.CreateTopics(topic)
	b.Await(brokertest.Condition{Topic: "orders", Records: 3})
	b.Advance(8 * day)
	checkWaitTimesOut(t, b, map[string]any{"topic": "orders", "records": 2}, "topic orders has 1 records")
	commitOffset(t, b, 0)
	b.Await(brokertest.Condition{Group: "billing", Lag: new(int64(1))})
}

// A share group starts behind the last record that it has acknowledged, so a marker is left if no member fetches again.
func TestAwaitCountsNoMarkerForShareGroup(t *testing.T) {
	b := brokertest.Start(t, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	b.CreateTopics(orders())
	producer := retryingClient(t, b, kgo.TransactionalID("tx"))
	beginWithRecord(t, producer)
	endTransaction(t, producer, kgo.TryCommit)
	b.Await(brokertest.Condition{Topic: "orders", Records: 1})
	startAt := func(offset int64) {
		req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
		req.GroupID = "billing"
		req.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "orders",
			Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: offset}}}}
		if resp, err := req.RequestWith(t.Context(), retryingClient(t, b)); err != nil || resp.ErrorCode != 0 {
			t.Fatal(resp, err)
		}
	}
	startAt(0)
	checkWaitTimesOut(t, b, map[string]any{"group": "billing", "lag": 0}, "the lag is 1 records")
	startAt(1)
	b.Await(brokertest.Condition{Group: "billing", Lag: new(int64(0))})
}
