package roundtrips

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// holdFirst makes the next request with an API key wait in its broker until release is called.
func (c *cluster) holdFirst(key int16) (release func()) {
	released := make(chan struct{})
	hold := func(r *network.Request) {
		if r.Key == key && c.onRequest.Swap(nil) != nil {
			select {
			case <-released:
			case <-c.t.Context().Done():
			}
		}
	}
	c.onRequest.Store(&hold)
	return func() { close(released) }
}

// awaitLeader waits until a broker leads the producer's partition.
func (p *producer) awaitLeader(broker int32) {
	for start := time.Now(); p.topic.Partition(0).Leader != broker; time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > 20*time.Second {
			p.t.Fatalf("the partition is %+v, want the leader %d", p.topic.Partition(0), broker)
		}
		p.topic = p.nodes[transactionCoordinator].Store().Image().Topic(p.topic.Name)
	}
}

func (p *producer) reassign(replicas ...int32) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: p.topic.Name,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}}}}
	p.brokers[1].call(req)
	p.awaitLeader(replicas[0])
}

func (p *producer) expectVisibleSoon() {
	start := time.Now()
	p.awaitVisible()
	if waited := time.Since(start); waited > 3*time.Second {
		p.t.Errorf("the marker came %v after the new leader", waited)
	}
}

// The leader gets the marker, and then its process hangs.
func TestMarkerDoesNotWaitForFencedLeader(t *testing.T) {
	inCluster(t, func(c *cluster) {
		victim, successor := int32(2), int32(3)
		if c.nodes[1].Store().Image().ControllerID() == victim {
			victim, successor = successor, victim
		}
		p := c.newProducer(c.createTopic("ledger", [][]int32{{victim, successor, 1}}))
		conn, err := c.nodes[1].Broker().Parts().Peers.Connect(c.t.Context(), victim)
		if err != nil {
			c.t.Fatal(err)
		}
		defer conn.Close()
		p.write()
		c.holdFirst(protocol.KeyWriteTxnMarkers)
		p.commit()
		c.settle()
		const pause = 40 * time.Second
		delay := func(d time.Duration) {
			for other := range c.nodes {
				c.links.extra[victim][other].Store(int64(d))
			}
		}
		delay(pause)
		defer time.Sleep(2 * pause)
		defer delay(0)
		ended := make(chan error, 1)
		go func() {
			_, err := conn.Request(c.t.Context(), kmsg.NewPtrApiVersionsRequest())
			ended <- err
		}()
		p.awaitLeader(successor)
		p.expectVisibleSoon()
		if err := <-ended; err == nil {
			c.t.Error("a call on another connection has waited for the fenced broker")
		}
	})
}

// In the older protocol, all transactions of a producer have the same epoch. So a late marker could end the next one.
func TestMarkerLeavesReplacedLeaderAndHasNoLateEffect(t *testing.T) {
	inCluster(t, func(c *cluster) {
		p := c.newProducer(c.createTopic("ledger", [][]int32{{2, 1}}))
		p.isOlder = true
		p.write()
		release := c.holdFirst(protocol.KeyWriteTxnMarkers)
		p.commit()
		c.settle()
		p.reassign(3, 1)
		p.expectVisibleSoon()

		p.reassign(2, 1)
		p.write()
		release()
		time.Sleep(time.Second)
		got := p.brokers[2].call(fixture.FetchOf(p.topic.Name, 0, 1<<20)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got.LastStableOffset != p.lastOffset {
			c.t.Errorf("the last stable offset is %d, and the open transaction begins at %d", got.LastStableOffset, p.lastOffset)
		}
	})
}
