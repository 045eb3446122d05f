package roundtrips

import (
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// try returns the response to a request, its first error code, and how long it has taken.
func (c *client) try(req kmsg.Request) (kmsg.Response, protocol.ErrorCode, time.Duration) {
	start := time.Now()
	c.Conn.SetDeadline(start.Add(time.Minute))
	resp := c.Call(req)
	return resp, firstError(reflect.ValueOf(resp)), time.Since(start)
}

func (c *cluster) setDistance(roundTrip time.Duration) {
	c.roundTrip = roundTrip
	c.links.roundTrip.Store(int64(roundTrip))
}

func (c *cluster) writeOne(broker int32, topic string) {
	c.dial(broker).call(fixture.ProduceOf(topic, -1, fixture.RecordsOf(c.t, 1)))
}

// produceWithin returns a request that writes one record, with a timeout.
func (c *cluster) produceWithin(timeout time.Duration, topic string, acks int16) *kmsg.ProduceRequest {
	req := fixture.ProduceOf(topic, acks, fixture.RecordsOf(c.t, 1))
	req.TimeoutMillis = int32(timeout.Milliseconds())
	return req
}

// fetchAt asks for partition 0 of each topic.
func fetchAt(offsets map[*metadata.Topic]int64) *kmsg.FetchRequest {
	req := &kmsg.FetchRequest{Version: 11, ReplicaID: -1, SessionEpoch: -1, MinBytes: 1, MaxBytes: 1 << 20, MaxWaitMillis: 500}
	for topic, offset := range offsets {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic.Name, Partitions: []kmsg.FetchRequestTopicPartition{fixture.PartitionAt(0, offset)}})
	}
	return req
}

func (c *client) expectWithheldEnd(topic *metadata.Topic, offset int64) {
	c.T.Helper()
	resp, code, took := c.try(fetchAt(map[*metadata.Topic]int64{topic: offset}))
	if end := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].HighWatermark; code != protocol.None || end != -1 || took < 500*time.Millisecond {
		c.T.Errorf("a fetch at %d gets %v and the end %d after %v", offset, code, end, took)
	}
}

// The silent node is a witness, and the store too.
func TestOffsetsWaitForTheNextController(t *testing.T) {
	inCluster(t, func(c *cluster) {
		leader, controller := c.otherThanController(), c.nodes[1].Store().Image().ControllerID()
		topic := c.createTopic("orders", [][]int32{{leader, 5 - leader, 1}})
		ends, committed := c.dial(leader), c.dial(leader)
		defer c.silence(controller)()
		ends.send(endOffsetsRequest(topic, leader))
		committed.send(&kmsg.OffsetFetchRequest{Version: 3, Group: c.nameAt(leader)})
		for id := controller; id == controller || id < 0; id = c.nodes[leader].Store().Image().ControllerID() {
			time.Sleep(10 * time.Millisecond)
		}
		elected := time.Now()
		ends.await()
		committed.await()
		if took := time.Since(elected); took > 300*time.Millisecond {
			t.Errorf("the responses came %v after the election", took)
		}
	})
}

func TestLastNodeWaitsAndKeepsItsRoles(t *testing.T) {
	for name, check := range map[string]func(c *cluster, broker *client, topic, single *metadata.Topic){
		"OffsetFetch ends as a timeout does": func(c *cluster, broker *client, _, _ *metadata.Topic) {
			start := time.Now()
			broker.send(&kmsg.OffsetFetchRequest{Version: 7, Group: c.nameAt(1)})
			if _, _, err := broker.Receive(); err != io.EOF || time.Since(start) != replication.MaxProofWait {
				c.t.Errorf("%v after %v", err, time.Since(start))
			}
		},
		"ListOffsets denies no role": func(c *cluster, broker *client, topic, _ *metadata.Topic) {
			if _, code, took := broker.try(endOffsetsRequest(topic, 1)); code != protocol.ErrLeaderNotAvailable || took != replication.MaxProofWait {
				c.t.Errorf("%v after %v", code, took)
			}
		},
		"a lag needs no proof": func(c *cluster, broker *client, topic, _ *metadata.Topic) {
			ends := endOffsetsRequest(topic, 1).(*kmsg.ListOffsetsRequest)
			ends.Version = 7
			ends.Topics[0].Partitions[0].UnknownTags.Set(protocol.TagUnconfirmed, nil)
			broker.call(ends)
			committed := &kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{{Group: c.nameAt(1)}}}
			committed.Groups[0].UnknownTags.Set(protocol.TagUnconfirmed, nil)
			broker.call(committed)
		},
		"Fetch withholds only the end": func(c *cluster, broker *client, topic, single *metadata.Topic) {
			broker.expectWithheldEnd(topic, 0)
			broker.expectWithheldEnd(topic, 7)
			if _, code, took := broker.try(fetchAt(map[*metadata.Topic]int64{topic: 0, single: 0})); code != protocol.None || took > 0 {
				c.t.Errorf("beside records: %v after %v", code, took)
			}
		},
		"a consumer looks for a successor now and then": func(c *cluster, broker *client, topic, _ *metadata.Topic) {
			codes := map[protocol.ErrorCode]int{}
			for range 30 {
				_, code, _ := broker.try(fetchAt(map[*metadata.Topic]int64{topic: 0}))
				codes[code]++
			}
			if codes[protocol.None] != 27 || codes[protocol.ErrNotLeaderOrFollower] != 3 {
				c.t.Errorf("the responses of 15 s: %v", codes)
			}
		},
		"acks=1 is rejected before the append": func(c *cluster, broker *client, topic, _ *metadata.Topic) {
			req := fixture.ProduceOf(topic.Name, 1, fixture.RecordsOf(c.t, 1))
			req.TimeoutMillis = 5000
			_, code, took := broker.try(req)
			plog, _ := c.nodes[1].Broker().Replicas.Get(topic.Name, 0).Log()
			if code != protocol.ErrLeaderNotAvailable || took != 5*time.Second || plog.LogEndOffset() != 0 {
				c.t.Errorf("%v after %v, and the log ends at %d", code, took, plog.LogEndOffset())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				topic, single := c.createTopic("orders", spread(1)), c.createTopic("single", [][]int32{{1}})
				c.writeOne(1, single.Name)
				defer c.silence(2, 3)()
				time.Sleep(8 * time.Second) // the lease ends
				check(c, c.dial(1), topic, single)
			})
		})
	}
}

// The operator has chosen availability, so the leader must not wait for a replica that only an unclean election could choose.
func TestLastInSyncReplicaServesATopicThatAllowsUncleanElections(t *testing.T) {
	inCluster(t, func(c *cluster) {
		creation := creationOf("orders", [][]int32{{1, 2}})
		creation.Topics[0].Configs = []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "unclean.leader.election.enable", Value: new("true")}, {Name: "min.insync.replicas", Value: new("1")}}
		c.dial(1).call(creation)
		topic := func() *metadata.Topic { return c.nodes[1].Store().Image().Topic("orders") }
		defer c.silence(2)()
		for len(topic().Partitions[0].ISR) > 1 {
			time.Sleep(time.Second)
		}
		time.Sleep(time.Second)
		defer c.silence(3)()
		time.Sleep(8 * time.Second) // the lease ends
		for _, req := range []kmsg.Request{endOffsetsRequest(topic(), 1), fixture.ProduceOf("orders", 1, fixture.RecordsOf(t, 1))} {
			if _, code, took := c.dial(1).try(req); code != protocol.None || took > time.Second {
				t.Errorf("%s gets %v after %v", kmsg.NameForKey(req.Key()), code, took)
			}
		}
	})
}

// The successor cannot learn whether the last record was committed, because it is below min.insync.replicas.
func TestNewLeaderWithholdsAnUnknownEnd(t *testing.T) {
	inCluster(t, func(c *cluster) {
		victim := c.otherThanController()
		topic := c.createTopic("two", [][]int32{{victim, 1}})
		time.Sleep(3 * time.Second)
		c.setDistance(20 * time.Millisecond)
		c.dial(victim).send(fixture.ProduceOf(topic.Name, -1, fixture.RecordsOf(t, 1)))
		time.Sleep(c.roundTrip / 2)
		defer c.silence(victim)()
		c.awaitLeader(topic.Name, 1)
		for broker, end := c.dial(1), time.Now().Add(10*time.Second); time.Now().Before(end) && !t.Failed(); {
			broker.expectWithheldEnd(topic, 0)
			broker.expectWithheldEnd(topic, 1)
		}
	})
}

func TestOffsetBeyondTheEndDelaysNoOtherPartition(t *testing.T) {
	inCluster(t, func(c *cluster) {
		topic, busy := c.createTopic("orders", spread(1)), c.createTopic("busy", spread(1))
		c.writeOne(1, busy.Name)
		c.setDistance(20 * time.Millisecond)
		broker := c.dial(1)
		for _, want := range []protocol.ErrorCode{protocol.None, protocol.ErrOffsetOutOfRange} {
			if _, code, took := broker.try(fetchAt(map[*metadata.Topic]int64{topic: 7, busy: 0})); code != want || took > 0 {
				t.Errorf("%v after %v, want %v at once", code, took, want)
			}
			c.settle()
		}
		alone := fetchAt(map[*metadata.Topic]int64{topic: 7})
		alone.MaxWaitMillis = 0
		if _, code, took := broker.try(alone); code != protocol.ErrOffsetOutOfRange || took != c.roundTrip {
			t.Errorf("a single fetch gets %v after %v", code, took)
		}
	})
}

// Each read of these connections returns one request, as with TLS.
func TestPipelinedOffsetFetchesShareTheirProofs(t *testing.T) {
	inCluster(t, func(c *cluster) {
		broker := c.dial(1)
		broker.call(&kmsg.OffsetFetchRequest{Version: 7, Group: c.nameAt(1)}) // opens the connections to the witnesses
		c.setDistance(80 * time.Millisecond)
		c.expect("150 groups", c.count(func() {
			for range 150 {
				group := c.nameAt(1)
				broker.send(&kmsg.FindCoordinatorRequest{CoordinatorKey: group})
				broker.send(&kmsg.OffsetFetchRequest{Version: 7, Group: group})
			}
			broker.await()
		}), 4)
	})
}

func TestWaitForProofsDoesNotEndASession(t *testing.T) {
	inCluster(t, func(c *cluster) {
		topic := c.createTopic("orders", spread(1))
		c.setDistance(80 * time.Millisecond)
		for _, tt := range []struct {
			held, idle time.Duration
			want       protocol.ErrorCode
		}{
			{held: 12 * time.Second, idle: 5 * time.Second},
			{held: 12 * time.Second, idle: 7 * time.Second, want: protocol.ErrUnknownMemberID},
			{held: 22 * time.Second, want: protocol.ErrUnknownMemberID}, // beyond the rebalance timeout
		} {
			broker, group := c.dial(1), c.nameAt(1)
			joined := broker.call(&kmsg.JoinGroupRequest{Version: 1, Group: group, SessionTimeoutMillis: 6000, RebalanceTimeoutMillis: 15_000,
				ProtocolType: "other", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}}}).(*kmsg.JoinGroupResponse)
			broker.call(&kmsg.SyncGroupRequest{Group: group, Generation: joined.Generation, MemberID: joined.MemberID})
			for start := time.Now(); time.Since(start) < tt.held; {
				broker.call(endOffsetsRequest(topic, 1))
				broker.call(&kmsg.OffsetFetchRequest{Version: 7, Group: group})
			}
			time.Sleep(tt.idle)
			if _, code, _ := broker.try(&kmsg.HeartbeatRequest{Group: group, Generation: joined.Generation, MemberID: joined.MemberID}); code != tt.want {
				t.Errorf("%+v: %v", tt, code)
			}
		}
	})
}

// aiokafka reads only the errors of partitions.
func TestOldOffsetFetchRepeatsThatTheCoordinatorHasMoved(t *testing.T) {
	inCluster(t, func(c *cluster) {
		req := &kmsg.OffsetFetchRequest{Version: 3, Group: c.nameAt(2), Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}
		resp := c.dial(1).Call(req).(*kmsg.OffsetFetchResponse)
		if resp.ErrorCode != int16(protocol.ErrNotCoordinator) || firstError(reflect.ValueOf(resp.Topics)) != protocol.ErrNotCoordinator {
			t.Errorf("%+v", resp)
		}
	})
}

// A leader that has committed nothing may be replaced by a replica that has more records of the earlier epoch.
func TestEndOfAnEarlierEpochNeedsAProofUntilALaterRecordIsCommitted(t *testing.T) {
	inCluster(t, func(c *cluster) {
		topic := c.createTopic("orders", [][]int32{{1, 2, 3}})
		c.writeOne(1, topic.Name)
		c.reassign(topic.Name, 2, 3)
		c.setDistance(10 * time.Millisecond)
		asksWitness := func() bool {
			resp, code, took := c.dial(2).try(&kmsg.OffsetForLeaderEpochRequest{Version: 3, ReplicaID: -1,
				Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: topic.Name,
					Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: 0}}}}})
			if end := resp.(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0].EndOffset; code != protocol.None || end != 1 {
				c.t.Errorf("epoch 0 ends at %d, with the error %v", end, code)
			}
			return took >= c.roundTrip
		}
		if !asksWitness() {
			c.t.Error("the new leader has committed nothing, and responds without a proof")
		}
		c.writeOne(2, topic.Name)
		if asksWitness() {
			c.t.Error("the new leader has committed a record, and still waits for a proof")
		}
	})
}
