package recordio

import (
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
)

// atStart is the offset by which the client library names the start of a log.
const atStart = -2

// positions has the partitions that the client library reads, and how far it has come. The goroutines of the library change it too.
type positions struct {
	mu       sync.Mutex
	next     map[protocol.TopicPartition]int64 // the offset after the last polled record, or else the one that the group has committed
	assigned map[protocol.TopicPartition]bool  // by the group
}

func newPositions() *positions {
	return &positions{next: map[protocol.TopicPartition]int64{}, assigned: map[protocol.TopicPartition]bool{}}
}

func partitionOf(r records.Range) protocol.TopicPartition {
	return protocol.TopicPartition{Topic: r.Topic, Partition: r.Partition}
}

// noteNext sets the next offset of a partition, and returns the one before, or a negative number if that is not known.
func (p *positions) noteNext(name protocol.TopicPartition, offset int64) (before int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, isKnown := p.next[name]
	p.next[name] = offset
	if !isKnown {
		return -1
	}
	return before
}

func (p *positions) noteAssigned(partitions map[string][]int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for topic, numbers := range partitions {
		for _, n := range numbers {
			p.assigned[protocol.TopicPartition{Topic: topic, Partition: n}] = true
		}
	}
}

func (p *positions) noteRevoked(partitions map[string][]int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for topic, numbers := range partitions {
		for _, n := range numbers {
			delete(p.assigned, protocol.TopicPartition{Topic: topic, Partition: n})
		}
	}
}

func (p *positions) owned() map[protocol.TopicPartition]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.assigned)
}

// nextOffsets returns the offset that the library asks for in each of its partitions. A negative one is a position, such as atStart.
func (c *consumer) nextOffsets() map[protocol.TopicPartition]int64 {
	next := map[protocol.TopicPartition]int64{}
	chosen, _ := c.cl.OptValue(kgo.ConsumePartitions).(map[string]map[int32]kgo.Offset)
	for topic, partitions := range chosen {
		for n, start := range partitions {
			next[protocol.TopicPartition{Topic: topic, Partition: n}] = start.EpochOffset().Offset
		}
	}
	for name, r := range c.rangeOf {
		next[name] = r.Start
	}
	start, _ := c.cl.OptValue(kgo.ConsumeStartOffset).(kgo.Offset)
	committed := c.cl.CommittedOffsets()
	c.positions.mu.Lock()
	defer c.positions.mu.Unlock()
	for name := range c.positions.assigned {
		next[name] = start.EpochOffset().Offset
		if o, hasCommit := committed[name.Topic][name.Partition]; hasCommit && o.Offset >= 0 {
			next[name] = o.Offset
		}
	}
	maps.Copy(next, c.positions.next)
	maps.DeleteFunc(next, func(name protocol.TopicPartition, _ int64) bool {
		return c.o.Group != "" && !c.positions.assigned[name]
	})
	return next
}
