package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	allAreNear   = "barnabas.client.racks=127.0.0.0/8=near,::1=near"
	allAreListed = "barnabas.client.racks.consumers=User:*"
)

func consumerFetch(version int16, offset int64) *kmsg.FetchRequest {
	r := fixture.FetchRequest("replicated", offset)
	r.SetVersion(version)
	return r
}

func firstPartition(w *fixture.Wire, r *kmsg.FetchRequest) kmsg.FetchResponseTopicPartition {
	return w.Call(r).(*kmsg.FetchResponse).Topics[0].Partitions[0]
}

func TestNetworkGivesTheRackOfAConsumer(t *testing.T) {
	b, f := fixture.StartReplicated(t, "broker.rack=far", readFromFollowers, allAreListed)
	f.Fetch(0)
	w := fixture.Dial(t, b)
	if got := firstPartition(w, consumerFetch(12, 0)); got.PreferredReadReplica != -1 {
		t.Errorf("without a rack: %+v", got)
	}
	change := []kadm.AlterConfig{{Name: "barnabas.client.racks", Value: new("127.0.0.0/8=near,::1=near")}}
	if _, err := fixture.NewAdmin(t, b).AlterBrokerConfigs(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "a redirection", func() bool { return firstPartition(w, consumerFetch(12, 0)).PreferredReadReplica == 2 })
	stated := consumerFetch(12, 0)
	stated.Rack = "far"
	if got := firstPartition(fixture.Dial(t, b), stated); got.PreferredReadReplica != -1 {
		t.Errorf("with client.rack: %+v", got)
	}
}

// A follower's end can miss an acknowledged write, and a client that sends a single fetch takes a redirection for an empty partition.
func TestNetworkRedirectsOnlyListedConsumers(t *testing.T) {
	for list, want := range map[string]int32{"": -1, "User:billing;ClientId:search-*": -1, "User:billing;User:ANONYMOUS": 2, "ClientId:*": 2} {
		b, f := fixture.StartReplicated(t, "broker.rack=far", readFromFollowers, allAreNear, "barnabas.client.racks.consumers="+list)
		f.Fetch(0)
		if got := firstPartition(fixture.Dial(t, b), consumerFetch(12, 0)).PreferredReadReplica; got != want {
			t.Errorf("with %q, the preferred replica is %d, want %d", list, got, want)
		}
	}
}

func TestLeaderServesAConsumerThatComesBack(t *testing.T) {
	const partitions = 50
	for name, epoch := range map[string]int32{"in a session": 0, "without one": -1} {
		t.Run(name, func(t *testing.T) {
			b, f := fixture.StartReplicatedPartitions(t, partitions, "broker.rack=far", readFromFollowers, allAreNear, allAreListed)
			following, r := f.Request(0, 0), consumerFetch(12, 0)
			following.MaxWaitMillis, r.SessionEpoch = 0, epoch
			for n := int32(1); n < partitions; n++ {
				r.Topics[0].Partitions = append(r.Topics[0].Partitions, fixture.PartitionAt(n, 0))
			}
			following.Topics[0].Partitions = r.Topics[0].Partitions
			f.Call(following)
			w := fixture.Dial(t, b)
			for i, step := range []struct {
				after time.Duration
				want  int
			}{{0, partitions}, {0, 0}, {0, 0}, {time.Minute, 0}, {0, partitions}, {5 * time.Minute, 0}, {0, partitions}} {
				b.Advance(step.after)
				resp, got := w.Call(r).(*kmsg.FetchResponse), 0
				for _, topic := range resp.Topics {
					got += len(slices.DeleteFunc(topic.Partitions, func(p kmsg.FetchResponseTopicPartition) bool { return p.PreferredReadReplica != 2 }))
				}
				if got != step.want || resp.ErrorCode != 0 {
					t.Fatalf("fetch %d: %d partitions are redirected, want %d; error %d", i, got, step.want, resp.ErrorCode)
				}
				if resp.SessionID != 0 {
					r.SessionID, r.SessionEpoch = resp.SessionID, r.SessionEpoch+1
				}
			}
		})
	}
}

func TestLeaderServesAConsumerThatConnectsForEachFetch(t *testing.T) {
	b, f := fixture.StartReplicated(t, "broker.rack=far", readFromFollowers, allAreNear, allAreListed)
	f.Fetch(0)
	for range 2 {
		if got := firstPartition(fixture.Dial(t, b), consumerFetch(12, 0)); got.PreferredReadReplica != 2 {
			t.Fatalf("one of two consumers with the same id: %+v", got)
		}
	}
	testkit.Eventually(t, "the leader to serve the consumer", func() bool {
		w := fixture.Dial(t, b)
		defer w.Conn.Close()
		return firstPartition(w, consumerFetch(12, 0)).PreferredReadReplica == -1
	})
}

// startRackAware starts three brokers with three records in the topic "replicated". The leader is first in the result.
func startRackAware(t *testing.T, options ...string) (brokers []*brokertest.Broker, leader int32) {
	brokers = brokertest.StartCluster(t, 3, append(options, readFromFollowers, allAreNear, allAreListed)...)
	brokers[0].CreateTopics(brokertest.Topic{Name: "replicated", Partitions: 1})
	leader = inspect.Store(brokers[0]).Image().Topic("replicated").Partitions[0].Leader
	brokers = slices.Concat(brokers[leader-1:], brokers[:leader-1])
	fixture.Dial(t, brokers[0]).ProduceTo("replicated", 3)
	w := fixture.Dial(t, brokers[1])
	testkit.Eventually(t, "the follower to serve the records", func() bool { return firstPartition(w, consumerFetch(12, 0)).HighWatermark == 3 })
	return brokers, leader
}

func TestOnlyTheLeaderRejectsAnOffset(t *testing.T) {
	brokers, leader := startRackAware(t)
	deleteRecords(t, brokers[0], 2, time.Minute)
	diverged := consumerFetch(12, 9)
	diverged.Topics[0].Partitions[0].LastFetchedEpoch = 0
	for name, r := range map[string]*kmsg.FetchRequest{"deleted": consumerFetch(11, 0), "beyond the end": consumerFetch(12, 9), "diverged": diverged} {
		w := fixture.Dial(t, brokers[1])
		for _, want := range []protocol.ErrorCode{protocol.None, protocol.ErrNotLeaderOrFollower, protocol.None} {
			if got := firstPartition(w, r); got.ErrorCode != int16(want) || got.PreferredReadReplica != leader || got.DivergingEpoch.EndOffset >= 0 {
				t.Errorf("%s: %+v, want %v", name, got, want)
			}
		}
	}
	if got := firstPartition(fixture.Dial(t, brokers[0]), consumerFetch(12, 0)); got.ErrorCode != int16(protocol.ErrOffsetOutOfRange) {
		t.Errorf("from the leader: %+v", got)
	}
}

func TestFollowerThatIsCutOffSendsAWaitingConsumerBack(t *testing.T) {
	brokers, leader := startRackAware(t, "controlled.shutdown.enable=false", "broker.heartbeat.interval.ms=300", "broker.session.timeout.ms=4000")
	w, r := fixture.Dial(t, brokers[1]), consumerFetch(12, 3)
	r.SessionEpoch = 0
	r.SessionID, r.SessionEpoch = w.Call(r).(*kmsg.FetchResponse).SessionID, 1
	r.Topics, r.MinBytes, r.MaxWaitMillis = nil, 1, 600_000
	brokers[2].Stop()
	brokers[0].Stop()
	if got := firstPartition(w, r); got.PreferredReadReplica != leader {
		t.Errorf("%+v", got)
	}
}

func TestNoticesSeeFetchesFromAFollower(t *testing.T) {
	brokers, _ := startRackAware(t)
	commit, p := kmsg.NewPtrOffsetCommitRequest(), kmsg.NewOffsetCommitRequestTopicPartition()
	commit.Version, commit.Group = 7, "g"
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "replicated", Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
	id := fixture.NewAdmin(t, brokers[0]).FindGroupCoordinators(t.Context(), "g")["g"].NodeID
	coordinator := brokers[0].Brokers()[id-1]
	w := fixture.Dial(t, coordinator)
	testkit.Eventually(t, "the coordinator to see the fetches of startRackAware", func() bool {
		w.Call(commit)
		var fetches []adminapi.Fetches
		for l := range inspect.Broker(coordinator).ObserveGroups() {
			fetches = append(fetches, l.Backlog.Fetches)
		}
		return len(fetches) == 1 && fetches[0].Next == 3 && !fetches[0].IsHidden
	})
}

// startWithUnreachableFollower starts a leader with three committed records. Its follower is in sync, and accepts no connection.
func startWithUnreachableFollower(t *testing.T) (*brokertest.Broker, *fixture.Follower) {
	b, f := fixture.StartReplicated(t, "broker.rack=far", readFromFollowers, allAreNear, allAreListed,
		"replica.lag.time.max.ms=86400000", "broker.session.timeout.ms=86400000")
	w, produce := fixture.Dial(t, b), fixture.ProduceRequestOf("replicated", fixture.OneRecord(t, "k", "v"))
	produce.Acks = 1
	for range 3 {
		w.Call(produce)
	}
	following := f.Request(3, 0)
	following.MaxWaitMillis = 0
	f.Call(following)
	return b, f
}

// Such a consumer once got one response for each of its timeouts.
func TestLeaderKeepsAConsumerThatHasWaitedForTheFollowerInVain(t *testing.T) {
	b, _ := startWithUnreachableFollower(t)
	w := fixture.Dial(t, b)
	for i, step := range []struct {
		after  time.Duration
		offset int64
		want   int32
	}{
		{0, 0, 2}, {30 * time.Second, 0, -1}, {0, 0, -1}, {4 * time.Minute, 0, -1}, {0, 1, -1}, {2 * time.Minute, 1, -1},
		{0, 1, 2}, {30 * time.Second, 2, 2}, // the follower has served it
	} {
		b.Advance(step.after)
		if got := firstPartition(w, consumerFetch(12, step.offset)); got.PreferredReadReplica != step.want || got.ErrorCode != 0 {
			t.Fatalf("fetch %d is redirected to %d, want %d; error %d", i, got.PreferredReadReplica, step.want, got.ErrorCode)
		}
	}
}

// kafka-python 3 asks the leader again after each response of its follower, and @platformatic/kafka does so every five seconds.
func TestLeaderRedirectsAConsumerThatHasReadFromItsFollower(t *testing.T) {
	b, _ := startWithUnreachableFollower(t)
	for name, steps := range map[string][]struct {
		offset int64
		want   int32
	}{
		"it has read from the follower": {{0, 2}, {1, 2}, {2, 2}, {3, 2}, {3, -1}},
		"the leader has served it":      {{0, 2}, {0, -1}, {1, -1}, {2, -1}},
		"it has gone back":              {{2, 2}, {1, -1}, {3, -1}},
	} {
		w := fixture.Dial(t, b)
		for i, step := range steps {
			if got := firstPartition(w, consumerFetch(12, step.offset)); got.PreferredReadReplica != step.want || got.ErrorCode != 0 {
				t.Errorf("%s: fetch %d is redirected to %d, want %d; error %d", name, i, got.PreferredReadReplica, step.want, got.ErrorCode)
			}
		}
	}
}

// A wait for the follower's earlier process says nothing about the new one. Apache Kafka 4.4.0's own tests expect this redirection.
func TestLeaderRedirectsOnceToAFollowerThatHasRestarted(t *testing.T) {
	b, f := startWithUnreachableFollower(t)
	w := fixture.Dial(t, b)
	preferred := func() int32 { return firstPartition(w, consumerFetch(12, 0)).PreferredReadReplica }
	got := []int32{preferred()}
	b.Advance(30 * time.Second)
	got = append(got, preferred())

	store := inspect.Store(b)
	if err := store.UnregisterBroker(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	f.Epoch = fixture.RegisterFollower(t, b, protocol.UUID{22})
	testkit.Eventually(t, "a redirection to the new process", func() bool {
		following := f.Request(3, store.Image().Topic("replicated").Partitions[0].LeaderEpoch)
		following.MaxWaitMillis, following.Topics[0].Partitions[0].LastFetchedEpoch = 0, 0
		f.Call(following)
		return preferred() == 2
	})
	got = append(got, preferred(), preferred())
	if want := []int32{2, -1, -1, -1}; !slices.Equal(got, want) {
		t.Errorf("the preferred replicas are %v, want %v", got, want)
	}
}

func TestConsumeDoesNotTakeASilentFollowerForTheEnd(t *testing.T) {
	b, _ := startWithUnreachableFollower(t)
	offsets := metadata.NewTopic{Name: "__consumer_offsets", Partitions: -1, ReplicationFactor: -1,
		Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{1}}}}
	if _, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{offsets}}); err != nil {
		t.Fatal(err)
	}
	var out, errs strings.Builder
	args := []string{"consume", "replicated", "--group", "g", "--from-beginning", "--exit", "--max", "3", "--wait", "10s", "-b", b.Address()}
	code := cli.Run(args, cli.Streams{Stdout: &out, Stderr: &errs, Getenv: func(string) string { return "" }})
	if code != 0 || out.String() != "v\nv\nv\n" {
		t.Errorf("exit code %d after %q; %s", code, &out, &errs)
	}
}
