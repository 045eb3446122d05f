package brokertest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// The lowest and the highest version of each API are those of franz-go's table, in every release that has ApiVersions.
func TestAPIVersionsAreThoseOfEachRelease(t *testing.T) {
	for _, release := range kversion.VersionStrings() {
		want := kversion.FromString(release)
		if !want.HasKey(int16(kmsg.ApiVersions)) {
			continue
		}
		t.Run(release, func(t *testing.T) {
			cl := client(t, brokertest.Start(t, "as="+release), kgo.RequestTimeoutOverhead(time.Minute))
			response, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), cl.SeedBrokers()[0])
			if err != nil {
				t.Fatal(err)
			}
			if !kversion.FromApiVersionsResponse(response).Equal(want) {
				t.Errorf("the broker lists %v\nThe highest versions of the release are:\n%v", response.ApiKeys, want)
			}
		})
	}
}

// franz-go with its defaults produces, consumes in a group and commits. The next member begins at the committed offset.
func TestFranzGoWorksWithOlderReleases(t *testing.T) {
	for _, release := range []string{"0.9", "0.10.0", "0.10", "1.1", "2.3", "2.8", "3.9", "4.0", "4.4"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, "as="+release, "offsets.topic.num.partitions=1")
			b.RecordRequests(t)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			options := []kgo.Opt{kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("g"), kgo.FetchMaxWait(100 * time.Millisecond),
				kgo.ProduceRequestTimeout(time.Minute), kgo.RequestTimeoutOverhead(time.Minute)}
			if release == "0.9" {
				// The client cannot ask for versions, and the release rejects its default session timeout of 45 seconds.
				options = append(options, kgo.MaxVersions(kversion.V0_9_0()), kgo.SessionTimeout(30*time.Second))
			}
			for _, value := range []string{"one", "two"} {
				cl := client(t, b, options...)
				if err := cl.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
					t.Fatal(err)
				}
				var records []*kgo.Record
				for len(records) == 0 {
					fetches := cl.PollFetches(ctx)
					if err := fetches.Err(); err != nil {
						t.Fatal(err)
					}
					records = fetches.Records()
				}
				if len(records) != 1 || string(records[0].Value) != value {
					t.Fatalf("%d records, of which the first is %q; want only %q", len(records), records[0].Value, value)
				}
				if err := cl.CommitRecords(ctx, records...); err != nil {
					t.Fatal(err)
				}
				cl.Close()
			}
		})
	}
}

func TestOlderReleaseHasItsVersionsAfterLogin(t *testing.T) {
	secured := brokertest.Start(t,
		"as=2.8", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`)
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client(t, secured, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())))
	if highest, _ := kversion.FromString("2.8").LookupMaxKeyVersion(int16(kmsg.Metadata)); err != nil || metadata.Version != highest {
		t.Errorf("after a login: %+v, %v", metadata, err)
	}
}

func TestOlderReleaseRespondsByItsDefaults(t *testing.T) {
	large, future := &kgo.Record{Value: make([]byte, 1_010_000)}, &kgo.Record{Timestamp: time.Now().Add(48 * time.Hour)}
	for _, tt := range []struct {
		options string
		record  *kgo.Record
		want    error
	}{
		{"as=2.4", large, kerr.MessageTooLarge},
		{"as=2.5", large, nil},
		{"message.max.bytes=2000000 as=2.4", large, nil},
		{"as=3.9", future, nil},
		{"as=4.0", future, kerr.InvalidTimestamp},
	} {
		b := brokertest.Start(t, strings.Fields(tt.options)...)
		createTopic(t, b, "orders")
		cl := client(t, b, kgo.ProducerBatchMaxBytes(2<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Value: tt.record.Value, Timestamp: tt.record.Timestamp}).FirstErr(); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.options, err, tt.want)
		}
	}
}

func TestOlderReleaseLimitsSessionTimeouts(t *testing.T) {
	for release, want := range map[string]time.Duration{"0.9": 30 * time.Second, "0.10.0": 5 * time.Minute, "2.2": 5 * time.Minute, "2.3": 30 * time.Minute} {
		if got := inspect.Broker(brokertest.Start(t, "as="+release)).Config().Broker().Group.MaxSessionTimeout; got != want {
			t.Errorf("as=%s: the longest session timeout is %v, want %v", release, got, want)
		}
	}
}

func TestUnknownReleaseIsRejected(t *testing.T) {
	if b, err := brokertest.Open("as=5.7"); err == nil || !strings.Contains(err.Error(), "no such release") {
		t.Errorf("a release that does not exist: %v", err)
		b.Close()
	}
}

func TestRequestsAreRecorded(t *testing.T) {
	b := brokertest.Start(t)
	b.RecordRequests(t)
	createTopic(t, b, "orders")
	id := b.AddRule(brokertest.Rule{API: "Produce", Count: 1, Error: "NOT_LEADER_OR_FOLLOWER"})
	if err := client(t, b, kgo.ClientID("app")).ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	var produces []brokertest.Request
	for _, r := range b.Requests() {
		if r.API == "Produce" && r.ClientID == "app" {
			produces = append(produces, r)
		}
	}
	if len(produces) < 2 {
		t.Fatalf("%d produce requests are recorded: %v", len(produces), b.Requests())
	}
	first, last := produces[0], produces[len(produces)-1]
	if first.Rule != id || !strings.Contains(first.Response, "ErrorCode:6") || !strings.Contains(first.Message, "Records:") {
		t.Errorf("the request to which the rule applied: %v", first)
	}
	if last.Rule != 0 || last.Response == "" || strings.Contains(last.Response, "ErrorCode") {
		t.Errorf("the request that was served: %v", last)
	}
	b.Reset()
	if len(b.Requests()) > 0 {
		t.Errorf("a reset leaves requests: %v", b.Requests())
	}
}

func TestAwaitSeesRecordsAndGroups(t *testing.T) {
	b := brokertest.Start(t)
	createTopic(t, b, "orders")
	control := httptest.NewServer(b.Control())
	defer control.Close()
	wait := func(condition string, status int, text string) {
		t.Helper()
		response, err := http.Post(control.URL+"/wait", "application/json", strings.NewReader(condition))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body := make([]byte, 500)
		n, _ := response.Body.Read(body)
		if response.StatusCode != status || !strings.Contains(string(body[:n]), text) {
			t.Errorf("%s: status %d, want %d with %q: %s", condition, response.StatusCode, status, text, body[:n])
		}
	}
	wait(`{"topic":"orders","records":2,"timeoutMs":50}`, 504, "topic orders has 0 records")
	wait(`{"group":"g","lag":0,"timeoutMs":50}`, 504, "does not hold")
	wait(`{"topic":"orders"}`, 400, "needs one of")
	wait(`{"record":1}`, 400, "unknown field")
	cl := client(t, b, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("g"), kgo.ProduceRequestTimeout(time.Minute), kgo.RequestTimeoutOverhead(time.Minute))
	for i := range 2 {
		if err := cl.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(i))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	b.Await(brokertest.Condition{Topic: "orders", Records: 2})
	for got := 0; got < 2; {
		got += cl.PollFetches(t.Context()).NumRecords()
	}
	b.Await(brokertest.Condition{Group: "g", Members: 1})
	if err := cl.CommitUncommittedOffsets(t.Context()); err != nil {
		t.Fatal(err)
	}
	none := int64(0)
	b.Await(brokertest.Condition{Topic: "orders", Records: 2, Group: "g", Members: 1, Lag: &none})
}
