package recordio

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
)

// At damaged records, a leader lets its consumers wait, and the client library shows only silence. --exit and --wait would take that
// for the end of the topic. So before silence ends a run, the consumer asks the leaders for its next records itself.

// atStart is the offset by which the client library names the start of a log.
const atStart = -2

// positions has the partitions that the client library reads, and how far it has come.
type positions struct {
	next map[protocol.TopicPartition]int64 // the offset after the last polled record

	mu       sync.Mutex
	assigned map[protocol.TopicPartition]bool // all that the group has given to this member; damage in one that it has lost since counts too
}

func (p *positions) notePolled(fetches kgo.Fetches) {
	if p.next == nil {
		p.next = map[protocol.TopicPartition]int64{}
	}
	fetches.EachPartition(func(f kgo.FetchTopicPartition) {
		if n := len(f.Records); n > 0 {
			p.next[protocol.TopicPartition{Topic: f.Topic, Partition: f.Partition}] = f.Records[n-1].Offset + 1
		}
	})
}

// noteAssigned is called by the goroutines of the library.
func (p *positions) noteAssigned(partitions map[string][]int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.assigned == nil {
		p.assigned = map[protocol.TopicPartition]bool{}
	}
	for topic, numbers := range partitions {
		for _, n := range numbers {
			p.assigned[protocol.TopicPartition{Topic: topic, Partition: n}] = true
		}
	}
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
	reset, _ := c.cl.OptValue(kgo.ConsumeResetOffset).(kgo.Offset)
	committed := c.cl.CommittedOffsets()
	c.positions.mu.Lock()
	defer c.positions.mu.Unlock()
	for name := range c.positions.assigned {
		next[name] = reset.EpochOffset().Offset
		if o, hasCommit := committed[name.Topic][name.Partition]; hasCommit && o.Offset >= 0 {
			next[name] = o.Offset
		}
	}
	maps.Copy(next, c.positions.next)
	return next
}

// findStall returns an error if a leader holds back the records that the consumer has to read next. It returns nil if it cannot find
// out, because silence then ends the run as it does without a leader.
func (c *consumer) findStall() error {
	ctx, cancel := context.WithTimeout(c.e.Ctx, c.e.Timeout)
	defer cancel()
	client, next := ops.NewClient(c.cl), c.nextOffsets()
	maps.DeleteFunc(next, func(_ protocol.TopicPartition, offset int64) bool { return offset < 0 && offset != atStart })
	names := slices.Collect(maps.Keys(next))
	unbegun := slices.DeleteFunc(slices.Clone(names), func(name protocol.TopicPartition) bool { return next[name] != atStart })
	starts, ends := ops.ListOffsets(ctx, client, unbegun, ops.EarliestOffset), ops.ListOffsets(ctx, client, names, ops.LatestOffset)
	var unread []records.Range
	for name, offset := range next {
		if start, isListed := starts[name]; isListed && start.Err == nil {
			offset = start.Offset
		}
		if end := ends[name]; end.Err == nil && 0 <= offset && offset < end.Offset {
			unread = append(unread, records.Range{Topic: name.Topic, Partition: name.Partition, Start: offset, End: offset + 1})
		}
	}
	return readFailure(records.FindStall(ctx, client, unread, c.e.Timeout))
}
