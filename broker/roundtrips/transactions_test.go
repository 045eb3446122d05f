package roundtrips

import (
	"testing"
	"time"
)

// steps has the round trips from the begin of a transaction to the end of each step.
type steps struct{ written, committed, visible float64 }

// measure makes several transactions, and returns the counts of the last. The earlier ones open the connections between the brokers.
func (p *producer) measure(pause func()) (s steps) {
	var start time.Time
	for range 4 {
		pause()
		start = time.Now()
		p.write()
		s.written = p.since(start)
		p.sendOffset()
		p.commit()
		s.committed = p.since(start)
	}
	p.awaitVisible()
	s.visible = p.since(start)
	return s
}

func backToBack() {}

func (c *cluster) expectSteps(what string, got, limit steps) {
	c.t.Helper()
	c.expect(what+", written", got.written, limit.written)
	c.expect(what+", committed", got.committed, limit.committed)
	c.expect(what+", visible", got.visible, limit.visible)
}

func TestTransaction(t *testing.T) {
	atEachDistance(t, func(c *cluster) {
		three, twelve := c.newProducer(c.createTopic("three", spread(3))), c.newProducer(c.createTopic("twelve", spread(12)))
		check := func(what string, pause func(), limit steps) {
			few := three.measure(pause)
			c.expectSteps(what, few, limit)
			twelve.isPipelined = false
			c.expect(what+", 12 partitions, committed", twelve.measure(pause).committed, 1.2*few.committed)
			twelve.isPipelined = true
			c.expect(what+", 12 requests, committed", twelve.measure(pause).committed, 1.2*few.committed)
		}
		check("with pauses", c.settle, steps{3, 6, 7.5})
		check("back to back", backToBack, steps{4.5, 7.5, 9})
	})
}

func TestTransactionOfOlderProtocol(t *testing.T) {
	atEachDistance(t, func(c *cluster) {
		p := c.newProducer(c.createTopic("three", spread(3)))
		p.isOlder = true
		c.expectSteps("with pauses", p.measure(c.settle), steps{3, 6, 7.5})
		c.expectSteps("back to back", p.measure(backToBack), steps{5, 8, 9.5})
	})
}

// Broker 2 leads the partitions of both producers. The marker of one waits for broker 3, and so does its next transaction.
func TestStalledPartitionDelaysNoOtherTransaction(t *testing.T) {
	atEachDistance(t, func(c *cluster) {
		stalled, other := c.newProducer(c.createTopic("stalled", [][]int32{{2, 3}})), c.newProducer(c.createTopic("other", [][]int32{{2, 1}}))
		transaction := func() {
			other.write()
			other.commit()
			other.awaitVisible()
		}
		transaction()
		c.settle()
		alone := c.count(transaction)
		var beside float64
		for range 2 { // the first round may open connections
			stalled.write()
			c.links.extra[2][3].Store(int64(20 * c.roundTrip))
			stalled.commit()
			stalled.sendRecords()
			time.Sleep(c.roundTrip)
			c.links.extra[2][3].Store(0) // the marker is under way
			beside = c.count(transaction)
			if c.count(stalled.awaitRecords) == 0 {
				c.t.Error("the stall has ended before the other transaction")
			}
			c.settle()
		}
		c.expect("beside a stalled transaction", beside, alone)
	})
}

func TestInitProducerID(t *testing.T) {
	atEachDistance(t, func(c *cluster) {
		first, later := 0.0, 0.0
		for _, broker := range c.dialAll() {
			initialize := func() { broker.call(initializationOf(nil)) }
			c.settle()
			first = max(first, c.count(initialize))
			later = max(later, c.count(initialize))
		}
		c.expect("idempotent, first after a start", first, 2+detour) // the controller reserves a block of ids
		c.expect("idempotent", later, 0)

		topic := c.createTopic("three", spread(3))
		var p *producer
		c.expect("new transactional id", c.count(func() { p = c.newProducer(topic) }), 1)
		p.measure(c.settle)
		c.settle()
		c.expect("known transactional id", c.count(p.initialize), 1)
		p.write()
		c.expect("fencing an open transaction", c.count(p.initialize), 4)
	})
}
