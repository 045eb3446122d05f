package roundtrips

import (
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// slowSync is longer than the timeouts of the requests in these tests, but too short for a disk to count as hanging.
const slowSync = 150 * time.Millisecond

// Apache Kafka applies the timeout of a Produce request only to the wait for other brokers, even if it syncs each write.
func TestOwnSyncDoesNotCountAgainstTheTimeoutOfAProduce(t *testing.T) {
	for name, tt := range map[string]struct {
		settings []string
		replicas []int32
		acks     int16
	}{
		"acks=1":                        {replicas: []int32{1, 2, 3}, acks: 1},
		"acks=all, one replica":         {replicas: []int32{1}, acks: -1},
		"acks=all, followers are quick": {replicas: []int32{1, 2, 3}, acks: -1},
		"auto":                          {settings: []string{"barnabas.durable=auto"}, replicas: []int32{1}, acks: -1},
		"flush.messages":                {settings: []string{"barnabas.durable=off", "log.flush.interval.messages=1"}, replicas: []int32{1}, acks: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inClusterWith(t, append(tt.settings, "min.insync.replicas=1"), func(c *cluster) {
				topic, broker := c.createTopic("events", [][]int32{tt.replicas}), c.dial(1)
				c.writeOne(1, topic.Name)
				time.Sleep(3 * time.Second) // the followers change from Fetch to replica streams
				c.syncTime[1].Store(int64(slowSync))
				defer c.syncTime[1].Store(0)
				timeouts := []time.Duration{100 * time.Millisecond}
				if tt.acks == 1 || len(tt.replicas) == 1 {
					timeouts = append(timeouts, 0, -time.Millisecond)
				}
				for _, timeout := range timeouts {
					if _, code, took := broker.try(c.produceWithin(timeout, topic.Name, tt.acks)); code != protocol.None || took < slowSync {
						c.t.Errorf("with a timeout of %v: %v after %v, want a success after the sync", timeout, code, took)
					}
				}
			})
		})
	}
}

func TestTimeoutFailsOnlyThePartitionsThatWaitForOtherBrokers(t *testing.T) {
	inClusterWith(t, []string{"min.insync.replicas=1"}, func(c *cluster) {
		alone, replicated := c.createTopic("alone", [][]int32{{1}}), c.createTopic("replicated", [][]int32{{1, 2}})
		c.writeOne(1, alone.Name)
		c.writeOne(1, replicated.Name)
		c.syncTime[1].Store(int64(slowSync))
		defer c.syncTime[1].Store(0)
		c.links.extra[2][1].Store(int64(2 * time.Second))
		defer c.links.extra[2][1].Store(0)

		req := c.produceWithin(100*time.Millisecond, alone.Name, -1)
		req.Topics = append(req.Topics, c.produceWithin(0, replicated.Name, -1).Topics...)
		resp, _, took := c.dial(1).try(req)
		for i, want := range []protocol.ErrorCode{protocol.None, protocol.ErrRequestTimedOut} {
			topic := resp.(*kmsg.ProduceResponse).Topics[i]
			if got := protocol.ErrorCode(topic.Partitions[0].ErrorCode); got != want || took > time.Second {
				c.t.Errorf("%s: %v after %v, want %v after the sync", topic.Topic, got, took, want)
			}
		}
	})
}

func TestProduceDoesNotWaitForeverForAHangingDisk(t *testing.T) {
	for name, tt := range map[string]struct {
		demotes, moves bool
		most           time.Duration
	}{
		"nothing else happens":  {most: network.MaxCoordinatorWait + 2*time.Second},
		"the leadership moves":  {moves: true, most: 10 * time.Second},
		"the broker is demoted": {demotes: true, most: 12 * time.Second}, // 7 to 11 s, in steps of the heartbeats
	} {
		t.Run(name, func(t *testing.T) {
			(&cluster{demotes: tt.demotes}).run(t, func(c *cluster) {
				topic, broker := c.createTopic("events", spread(1)), c.dial(1)
				req := c.produceWithin(time.Second, topic.Name, 1)
				broker.call(req)
				reorder := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 10_000, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
					{Topic: topic.Name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{2, 1, 3}}}}}}
				broker.call(reorder) // broker 1 still leads, but is no longer preferred
				c.syncTime[1].Store(int64(hangTime))
				defer time.Sleep(hangTime) // the syncs that have begun end
				defer c.syncTime[1].Store(0)
				start := time.Now()
				broker.Conn.SetDeadline(start.Add(hangTime))
				broker.Send(req)
				if tt.moves {
					time.Sleep(3 * time.Second)
					c.dial(2).send(&kmsg.ElectLeadersRequest{Version: 1, TimeoutMillis: 10_000,
						Topics: []kmsg.ElectLeadersRequestTopic{{Topic: topic.Name, Partitions: []int32{0}}}})
				}
				if tt.demotes { // a demoted broker closes the connections of its clients
					if _, _, err := broker.Receive(); err != io.EOF {
						c.t.Errorf("got %v, want the end of the connection", err)
					}
				} else if firstError(reflect.ValueOf(broker.ResponseTo(req, broker.CorrelationID))) == protocol.None {
					c.t.Error("a record is acknowledged without its sync")
				}
				if took := time.Since(start); took > tt.most {
					c.t.Errorf("the wait has ended after %v, want at most %v", took, tt.most)
				}
			})
		})
	}
}
