package brokertest_test

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// Three requests are sent at once. The rule is for the second, so the first response is whole.
func TestBytesOfHalfAndSlowResponses(t *testing.T) {
	b := brokertest.Start(t)
	exchange := func(rule *brokertest.Rule) []byte {
		b.RemoveRules()
		if rule != nil {
			b.AddRule(*rule)
		}
		conn, err := net.Dial("tcp", b.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		var requests, responses []byte
		for i, r := range []kmsg.Request{kmsg.NewPtrApiVersionsRequest(), kmsg.NewPtrMetadataRequest(), kmsg.NewPtrApiVersionsRequest()} {
			requests = append(requests, new(kmsg.RequestFormatter).AppendRequest(nil, r, int32(i))...)
		}
		conn.Write(requests)
		conn.SetDeadline(time.Now().Add(2 * time.Minute))
		for range 3 {
			size, _ := io.ReadAll(io.LimitReader(conn, 4))
			responses = append(responses, size...)
			if len(size) == 4 {
				body, _ := io.ReadAll(io.LimitReader(conn, int64(binary.BigEndian.Uint32(size))))
				responses = append(responses, body...)
			}
		}
		return responses
	}
	whole := exchange(nil)
	first := 4 + int(binary.BigEndian.Uint32(whole))
	if half := exchange(&brokertest.Rule{API: "Metadata", HalfResponse: true}); !slices.Equal(half, whole[:first+(len(whole)-2*first)/2]) {
		t.Errorf("%d of %d bytes came; the first response has %d", len(half), len(whole), first)
	}
	began := time.Now()
	if slow := exchange(&brokertest.Rule{API: "Metadata", Slow: 100 * time.Millisecond}); !slices.Equal(slow, whole) || time.Since(began) < 99*time.Millisecond {
		t.Errorf("%d of %d bytes came in %v", len(slow), len(whole), time.Since(began))
	}
}

func TestConsumerMeetsHalfAndSlowResponses(t *testing.T) {
	for _, rule := range []brokertest.Rule{{HalfResponse: true}, {Slow: 50 * time.Millisecond}} {
		b := brokertest.Start(t)
		b.RecordRequests(t)
		values := []string{"small", strings.Repeat("sent from the log file ", 10_000)}
		b.CreateTopics(orders(values...))
		rule.API, rule.Count = "Fetch", 1
		b.AddRule(rule)
		if got := poll(t, consumer(t, b), 2); !slices.Equal(got, values) || b.Rules()[0].Applied != 1 {
			t.Errorf("%+v: %d records", b.Rules(), len(got))
		}
	}
}

func TestRuleOfAPartition(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 2}, brokertest.Topic{Name: "other", Partitions: 2})
	b.AddRule(brokertest.Rule{API: "Produce", Topic: "orders", Partition: new(int32(0)), Error: "INVALID_RECORD"})
	producer := retryingClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for r, want := range map[*kgo.Record]error{{Topic: "orders"}: kerr.InvalidRecord, {Topic: "orders", Partition: 1}: nil, {Topic: "other"}: nil} {
		if err := producer.ProduceSync(t.Context(), r).FirstErr(); !errors.Is(err, want) {
			t.Errorf("%s-%d: %v", r.Topic, r.Partition, err)
		}
	}
}

func TestRuleOfAPrincipal(t *testing.T) {
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret" user_bob="secret";`)
	b.CreateTopics(orders())
	b.AddRule(brokertest.Rule{API: "Produce", Principal: "User:alice", Error: "TOPIC_AUTHORIZATION_FAILED"})
	for user, want := range map[string]error{"alice": kerr.TopicAuthorizationFailed, "bob": nil} {
		producer := retryingClient(t, b, kgo.SASL(plain.Auth{User: user, Pass: "secret"}.AsMechanism()))
		if err := producer.ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); !errors.Is(err, want) {
			t.Errorf("%s: %v", user, err)
		}
	}
}
