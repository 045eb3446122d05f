package brokertest_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

const day = 24 * time.Hour

func TestClockAppliesRetention(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(orders("one", "two"))
	for _, step := range []struct {
		advance time.Duration
		start   int64
	}{{7*day - time.Hour, 0}, {time.Hour + time.Second, 2}} {
		b.Advance(step.advance)
		starts, err := admin(t, b).ListStartOffsets(t.Context(), "orders")
		if start, _ := starts.Lookup("orders", 0); err != nil || start.Offset != step.start {
			t.Errorf("after %v more the log begins at %d, not %d: %v", step.advance, start.Offset, step.start, err)
		}
	}
	b.Reset()
	if ahead := time.Until(b.Now()); ahead > time.Hour {
		t.Errorf("after a reset the clock is %v ahead", ahead)
	}
}

func TestClockCompacts(t *testing.T) {
	b := brokertest.Start(t)
	topic := orders("old", "new")
	topic.Configs = map[string]string{"cleanup.policy": "compact"}
	b.CreateTopics(topic)
	b.Advance(6 * day)
	if got := poll(t, consumer(t, b), 2); !slices.Equal(got, []string{"old", "new"}) {
		t.Errorf("before segment.ms: %q", got)
	}
	b.Advance(2 * day)
	if got := poll(t, consumer(t, b), 1); !slices.Equal(got, []string{"new"}) {
		t.Errorf("after segment.ms: %q", got)
	}
}

// Each replica asks the other brokers before it removes a tombstone.
func TestClockRemovesTombstonesOnAllReplicas(t *testing.T) {
	b := brokertest.Start(t, "brokers=3")
	topic := orders("old")
	topic.Replicas, topic.Configs = 3, map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}
	topic.Records = append(topic.Records, brokertest.Record{Key: []byte("key")})
	b.CreateTopics(topic)
	keepsTombstone := func(b *brokertest.Broker) bool {
		l, err := inspect.Broker(b).Replicas.Get("orders", 0).Log()
		return err != nil || l.CompactionBounds().RemovedBelow < 2
	}
	producer := retryingClient(t, b)
	for round := 0; slices.ContainsFunc(b.Brokers(), keepsTombstone); round++ {
		err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte("other"), Value: []byte("new")}).FirstErr()
		if err != nil || round == 20 {
			t.Fatalf("a replica has the tombstone after %d rounds: %v", round, err)
		}
		b.Advance(8 * day)
	}
	if got := poll(t, consumer(t, b), 1); got[0] != "new" {
		t.Errorf("after delete.retention.ms: %q", got)
	}
}

// The retention of offsets begins when the session of the last member ends, in the middle of one Advance.
func TestClockEndsSessionsAndThenExpiresOffsets(t *testing.T) {
	for _, brokers := range []string{"brokers=1", "brokers=3"} {
		b := brokertest.Start(t, brokers, "offsets.topic.num.partitions=2")
		b.CreateTopics(orders("one"))
		member := consumer(t, b, kgo.ConsumerGroup("billing"), kgo.SessionTimeout(30*time.Minute), kgo.HeartbeatInterval(10*time.Minute), kgo.DisableAutoCommit(),
			kgo.Balancers(kgo.RangeBalancer())) // a cooperative member would send its first heartbeat early
		poll(t, member, 1)
		if err := member.CommitUncommittedOffsets(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			advance          time.Duration
			members, offsets int
		}{{20 * time.Minute, 1, 1}, {7 * day, 0, 1}, {11 * time.Minute, 0, 0}} {
			b.Advance(step.advance)
			offsets, err := admin(t, b).FetchOffsets(t.Context(), "billing")
			if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
				t.Fatal(err)
			}
			groups, _ := admin(t, b).DescribeGroups(t.Context(), "billing")
			if members := len(groups["billing"].Members); members != step.members || len(offsets) != step.offsets {
				t.Errorf("%s, after %v more: %d members, offsets %v", brokers, step.advance, members, offsets)
			}
		}
	}
}

func TestClockAbortsTransactionsAndThenForgetsTheirIDs(t *testing.T) {
	b := brokertest.Start(t, "transaction.state.log.num.partitions=2")
	b.CreateTopics(orders())
	producer := beginTransaction(t, b)
	for _, step := range []struct {
		advance time.Duration
		state   string
		stable  int64
	}{{5 * time.Minute, "Ongoing", 0}, {6 * time.Minute, "CompleteAbort", 2}} {
		b.Advance(step.advance)
		described, err := admin(t, b).DescribeTransactions(t.Context(), "shop")
		stable, _ := admin(t, b).ListCommittedOffsets(t.Context(), "orders")
		if err != nil || described["shop"].State != step.state || stable["orders"][0].Offset != step.stable {
			t.Errorf("after %v more: %+v, stable up to %d: %v", step.advance, described["shop"], stable["orders"][0].Offset, err)
		}
	}
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
		t.Error("a transaction was committed after its timeout")
	}
	b.Advance(365 * day)
	if listed, err := admin(t, b).ListTransactions(t.Context(), nil, nil); err != nil || len(listed) > 0 {
		t.Errorf("after a year: %v, %v", listed, err)
	}
}

func TestClockEndsLocksOfShareGroups(t *testing.T) {
	b := brokertest.Start(t, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"group.share.heartbeat.interval.ms=100", "group.share.min.heartbeat.interval.ms=100")
	poll(t, shareConsumer(t, b), 1)                                                  // and never acknowledges
	b.AddRule(brokertest.Rule{API: "ShareFetch", ClientID: "kgo", NoResponse: true}) // or it would get the record again itself
	testkit.Eventually(t, "the rule to apply", func() bool { return b.Rules()[0].Applied != 0 }, testkit.Within(2*time.Minute))
	b.Advance(31 * time.Second)
	fetches := consumer(t, b, kgo.ShareGroup("billing"), kgo.ClientID("second")).PollFetches(limited(t))
	if records := fetches.Records(); len(records) != 1 || records[0].DeliveryCount() < 2 {
		t.Errorf("%v, %v", records, fetches.Err())
	}
}

func TestClockExpiresTokens(t *testing.T) {
	const prefix = "listener.name.sasl_plaintext."
	b := brokertest.Start(t,
		"listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER", "delegation.token.secret.key=the key of a test", "barnabas.oauthbearer.unsecured.allowed=true",
		prefix+`plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`,
		prefix+`scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;`,
		prefix+`oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;`)
	alice := kadm.NewClient(retryingClient(t, b, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())))
	token, err := alice.CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{})
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	bearer := encode([]byte(`{"alg":"none"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":"bob","exp":%d}`, b.Now().Add(day).Unix())) + "."
	logins := map[string]kgo.Opt{
		"delegation token": kgo.SASL(scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}.AsSha256Mechanism()),
		"OAuth token":      kgo.SASL(oauth.Auth{Token: bearer}.AsMechanism()),
	}
	for _, step := range []struct {
		advance time.Duration
		valid   bool
	}{{23 * time.Hour, true}, {2 * time.Hour, false}} {
		b.Advance(step.advance)
		for name, login := range logins {
			if _, err := retryingClient(t, b, login, kgo.RequestRetries(0)).Request(t.Context(), kmsg.NewPtrMetadataRequest()); (err == nil) != step.valid {
				t.Errorf("%s after %v more: %v", name, step.advance, err)
			}
		}
	}
	if token := inspect.Store(b).Image().DelegationToken(token.TokenID); token != nil {
		t.Error("the delegation token is still stored")
	}
}

// limited returns a context that ends only if a test hangs.
func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}
