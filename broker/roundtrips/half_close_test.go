package roundtrips

import (
	"io"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// halfClose closes the sending side of the connection.
func (c *client) halfClose() {
	if err := c.Conn.(*conn).out.send(nil); err != nil {
		c.T.Fatal(err)
	}
}

func TestHalfClosedConnectionGetsItsResponses(t *testing.T) {
	inCluster(t, func(c *cluster) {
		topic := c.createTopic("events", spread(1))
		c.writeOne(1, topic.Name)
		c.setDistance(20 * time.Millisecond)
		produce := func(acks int16) kmsg.Request { return c.produceWithin(time.Minute, topic.Name, acks) }
		fetch := fixture.FetchOf(topic.Name, 0, 1<<20)
		fetch.MinBytes, fetch.MaxWaitMillis = 1<<20, 3_600_000
		commit := &kmsg.OffsetCommitRequest{Version: 7, Group: c.nameAt(1), Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: topic.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}}}
		for name, requests := range map[string][]kmsg.Request{
			"a sync":        {produce(1)},
			"the followers": {produce(-1), produce(-1), produce(1)},
			"records":       {fetch},
			"a coordinator": {produce(-1), commit},
			"a proof":       {endOffsetsRequest(topic, 1)},
		} {
			c.t.Log("the requests wait for", name)
			c.syncTime[1].Store(int64(10 * time.Millisecond))
			broker, start := c.dial(1), time.Now()
			for _, req := range requests {
				broker.send(req)
			}
			broker.halfClose()
			broker.await()
			if _, _, err := broker.Receive(); err != io.EOF || time.Since(start) > time.Second {
				c.t.Errorf("%s: %v after %v, want the end of the connection after the responses", name, err, time.Since(start))
			}
			c.syncTime[1].Store(0)
		}
	})
}

// The client may be gone, and it has chosen the timeout of its request.
func TestHalfClosedConnectionIsNotKeptForLong(t *testing.T) {
	inCluster(t, func(c *cluster) {
		topic, broker := c.createTopic("events", spread(1)), c.dial(1)
		defer c.hang(func(string) bool { return true })()
		start := time.Now()
		broker.send(c.produceWithin(time.Hour, topic.Name, -1))
		broker.halfClose()
		if _, _, err := broker.Receive(); err != io.EOF || time.Since(start) != network.MaxHalfClosedWait {
			c.t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}
