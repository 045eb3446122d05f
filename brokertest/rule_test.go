package brokertest_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// client returns a client that waits 200 ms for the response to a produce request.
func client(t testing.TB, b *brokertest.Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.Address()), kgo.DefaultProduceTopic("orders"), kgo.ProducerLinger(0),
		kgo.ProduceRequestTimeout(100 * time.Millisecond), kgo.RequestTimeoutOverhead(100 * time.Millisecond),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond })}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func createTopic(t testing.TB, b *brokertest.Broker, topic string) {
	t.Helper()
	if _, err := admin(t, b).CreateTopic(t.Context(), 1, 1, nil, topic); err != nil {
		t.Fatal(err)
	}
}

// written returns how many records a topic has.
func written(t testing.TB, b *brokertest.Broker, topic string) int64 {
	t.Helper()
	ends, err := admin(t, b).ListEndOffsets(t.Context(), topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	count := int64(0)
	ends.Each(func(o kadm.ListedOffset) { count += o.Offset })
	return count
}

// How a producer handles each kind of failure, with and without idempotence.
func TestProducerMeetsRules(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		rule                 brokertest.Rule
		err                  error
		idempotent, repeated int64 // records written
	}{
		{"an error that producers retry", brokertest.Rule{Error: "NOT_LEADER_OR_FOLLOWER", Count: 3}, nil, 1, 1},
		{"an error that they do not retry", brokertest.Rule{Error: "message_too_large", Count: 1}, kerr.MessageTooLarge, 0, 0},
		{"an error after the effect", brokertest.Rule{Error: "REQUEST_TIMED_OUT", Count: 1, After: true}, nil, 1, 2},
		{"cut before the effect", brokertest.Rule{Cut: true, Count: 1}, nil, 1, 1},
		{"cut after the effect", brokertest.Rule{Cut: true, Count: 1, After: true}, nil, 1, 2},
		{"no response before the effect", brokertest.Rule{NoResponse: true, Count: 1}, nil, 1, 1},
		{"no response after the effect", brokertest.Rule{NoResponse: true, Count: 1, After: true}, nil, 1, 2},
		{"half a response", brokertest.Rule{HalfResponse: true, Count: 1}, nil, 1, 2},
		{"a response that is too slow", brokertest.Rule{Slow: time.Second, Count: 1}, nil, 1, 2},
		{"a late response", brokertest.Rule{Delay: time.Second, Count: 1, After: true}, nil, 1, 2},
		{"a short delay", brokertest.Rule{Delay: time.Millisecond, Count: 1}, nil, 1, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			for _, idempotent := range []bool{true, false} {
				b := brokertest.Start(t)
				createTopic(t, b, "orders")
				tt.rule.API, tt.rule.Topic = "Produce", "orders"
				b.AddRule(tt.rule)
				want, options := tt.idempotent, []kgo.Opt{}
				if !idempotent {
					want, options = tt.repeated, append(options, kgo.DisableIdempotentWrite())
				}
				if err := client(t, b, options...).ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); !errors.Is(err, tt.err) {
					t.Errorf("idempotent=%v: the producer returns %v, not %v", idempotent, err, tt.err)
				}
				if n := written(t, b, "orders"); n != want {
					t.Errorf("idempotent=%v: %d records were written, not %d", idempotent, n, want)
				}
				if n := b.Rules()[0].Applied; n != tt.rule.Count {
					t.Errorf("idempotent=%v: the rule applied %d times, not %d", idempotent, n, tt.rule.Count)
				}
			}
		})
	}
}

// If a request is delayed for longer than its client waits, the client sends it again. Then both requests have their
// effect.
func TestDelayedRequestIsHandledAfterItsRepetition(t *testing.T) {
	b := brokertest.Start(t)
	createTopic(t, b, "orders")
	b.AddRule(brokertest.Rule{API: "Produce", Delay: 400 * time.Millisecond, Count: 1})
	if err := client(t, b, kgo.DisableIdempotentWrite()).ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the delayed request to be executed", func() bool { return written(t, b, "orders") >= 2 }, testkit.Every(10*time.Millisecond))
}

// Fetch requests of a session do not name their topics. A rule for a topic applies to them all the same.
func TestRuleForATopicAppliesToRunningConsumer(t *testing.T) {
	b := brokertest.Start(t, "num.partitions=1")
	createTopic(t, b, "orders")
	createTopic(t, b, "others")
	cl := client(t, b, kgo.ConsumeTopics("orders", "others"), kgo.FetchMaxWait(10*time.Millisecond), kgo.KeepRetryableFetchErrors())
	receive := func(topic string) {
		t.Helper()
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		fetches := cl.PollFetches(t.Context())
		for fetches.NumRecords() == 0 && errors.Is(fetches.Err(), kerr.KafkaStorageError) && b.Rules()[0].Applied > 0 {
			fetches = cl.PollFetches(t.Context()) // a rule counts a request before the client has the response
		}
		if records := fetches.Records(); len(records) != 1 || records[0].Topic != topic {
			t.Fatalf("received %v: %v", records, fetches.Err())
		}
	}
	receive("orders")
	id := b.AddRule(brokertest.Rule{API: "Fetch", Topic: "nothing", Error: "KAFKA_STORAGE_ERROR"})
	receive("others")
	b.RemoveRules(id)
	b.AddRule(brokertest.Rule{API: "Fetch", Topic: "orders", Error: "KAFKA_STORAGE_ERROR", Count: 2})
	for b.Rules()[0].Applied < 2 {
		cl.PollFetches(t.Context()).EachError(func(topic string, _ int32, err error) {
			if (topic != "orders" && topic != "others") || !errors.Is(err, kerr.KafkaStorageError) { // one request is for both
				t.Errorf("%s: %v", topic, err)
			}
		})
	}
	receive("orders")
}

func TestRuleAppliesToItsClientOnly(t *testing.T) {
	b := brokertest.Start(t)
	createTopic(t, b, "orders")
	b.AddRule(brokertest.Rule{ClientID: "unlucky", API: "Produce", Error: "INVALID_RECORD"})
	if err := client(t, b, kgo.ClientID("lucky")).ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); err != nil {
		t.Error(err)
	}
	if err := client(t, b, kgo.ClientID("unlucky")).ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); !errors.Is(err, kerr.InvalidRecord) {
		t.Error(err)
	}
}

func TestRuleAppliesToItsGroupOnly(t *testing.T) {
	b := brokertest.Start(t, "offsets.topic.num.partitions=1")
	broker := retryingClient(t, b).Broker(1)
	b.AddRule(brokertest.Rule{Group: "billing", Delay: time.Microsecond})
	for group, applies := range map[string]int{"billing": 1, "other": 0} {
		for _, tt := range []struct {
			req  kmsg.Request
			want int
		}{
			{&kmsg.HeartbeatRequest{Group: group}, applies},
			{&kmsg.DescribeGroupsRequest{Groups: []string{"first", group}}, applies},
			{&kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: group}}}, applies},
			{&kmsg.ShareGroupHeartbeatRequest{GroupID: group}, applies},
			{&kmsg.ShareAcknowledgeRequest{GroupID: &group}, applies},
			{&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{group}}, applies},
			{&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{group}, CoordinatorType: 1}, 0},
			{&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &group}}}, 0},
		} {
			before := b.Rules()[0].Applied
			if _, err := broker.Request(t.Context(), tt.req); err != nil {
				t.Fatalf("%T: %v", tt.req, err)
			}
			if got := b.Rules()[0].Applied - before; got != tt.want {
				t.Errorf("%+v: the rule applied %d times, want %d", tt.req, got, tt.want)
			}
		}
	}
}

func TestSeedChoosesTheSameRequests(t *testing.T) {
	failures := func(seed uint64) (failed []int) {
		b := brokertest.Start(t)
		createTopic(t, b, "orders")
		b.AddRule(brokertest.Rule{API: "Produce", Error: "INVALID_RECORD", Probability: 0.5, Seed: seed})
		cl := client(t, b)
		for i := range 40 {
			if cl.ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr() != nil {
				failed = append(failed, i)
			}
		}
		return failed
	}
	first := failures(1)
	if len(first) < 5 || len(first) > 35 || !slices.Equal(first, failures(1)) || slices.Equal(first, failures(2)) {
		t.Errorf("requests %v fail with the first seed", first)
	}
}

func TestResetEmptiesBroker(t *testing.T) {
	b := brokertest.Start(t)
	connected, address := admin(t, b), b.Address()
	for range 3 {
		createTopic(t, b, "orders")
		if err := client(t, b).ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		b.AddRule(brokertest.Rule{Cut: true, API: "Produce"})
		b.Reset()
		topics, err := connected.ListTopics(t.Context())
		if err != nil || len(topics) != 0 || len(b.Rules()) != 0 || b.Address() != address {
			t.Errorf("%v, %v, %v at %s", topics.Names(), err, b.Rules(), b.Address())
		}
	}
}

func TestControlAPI(t *testing.T) {
	b := brokertest.Start(t)
	s := httptest.NewServer(b.Control())
	defer s.Close()
	for _, tt := range []struct {
		method, path, body, host string
		status                   int
	}{
		{"POST", "/rules", `{"api":"Produce","cut":true,"after":true,"count":1}`, "", 201},
		{"POST", "/rules", `{"api":"Fetch","delayMs":20}`, "localhost:1", 201},
		{"POST", "/rules", `{"api":"Fetch"}`, "", 400},
		{"POST", "/rules", `{"api":"Fetch","cut":true,"noResponse":true}`, "", 400},
		{"POST", "/rules", `{"api":"Fetching","cut":true}`, "", 400},
		{"POST", "/rules", `{"error":"NO_SUCH_ERROR"}`, "", 400},
		{"POST", "/rules", `{"error":"NONE"}`, "", 400},
		{"POST", "/rules", `{"api":"WriteTxnMarkers","error":"NOT_COORDINATOR"}`, "", 400},
		{"POST", "/rules", `{"cut":true,"topics":"orders"}`, "", 400},
		{"POST", "/rules", `{"api":"JoinGroup","topic":"orders","cut":true}`, "", 400},
		{"POST", "/rules", `{"api":"Metadata","topic":"orders","partition":0,"cut":true}`, "", 400},
		{"POST", "/rules", `{"api":"Produce","group":"billing","cut":true}`, "", 400},
		{"POST", "/rules", `{"cut":true,"count":0}`, "", 400},
		{"POST", "/rules", `{"cut":true,"probability":0}`, "", 400},
		{"POST", "/rules", `{"delayMs":9300000000000}`, "", 400},
		{"GET", "/rules", "", "example.com", 403},
		{"POST", "/reset", "", "example.com", 403},
		{"DELETE", "/rules/1", "", "", 204},
		{"DELETE", "/rules/1", "", "", 404},
		{"GET", "/rules", "", "[::1]:80", 200},
		{"POST", "/reset", "", "", 204},
	} {
		req, err := http.NewRequestWithContext(t.Context(), tt.method, s.URL+tt.path, strings.NewReader(tt.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Host = tt.host
		resp, err := s.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != tt.status {
			t.Errorf("%s %s %s for %q: %s", tt.method, tt.path, tt.body, tt.host, resp.Status)
		}
		if fmt.Sprint(tt.method, tt.path) == "GET/rules" && tt.status == 200 && (len(b.Rules()) != 1 || b.Rules()[0].Rule.Delay != 20*time.Millisecond) {
			t.Errorf("%+v", b.Rules())
		}
	}
	if len(b.Rules()) != 0 {
		t.Errorf("after a reset there is still %+v", b.Rules())
	}
}
