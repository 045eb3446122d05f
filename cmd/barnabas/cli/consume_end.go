package cli

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// remainder is the part of a partition that a reader with --exit has yet to read.
type remainder struct {
	topicID   [16]byte
	next, end int64 // the next offset to read, and the offset at which to stop
	err       error // error of the last fetch by skipEmpty, or nil
}

// advance records that a partition has nothing more to read before offset. It reports whether the position moved forward.
func (c *consumer) advance(key partitionKey, offset int64) bool {
	left := c.ends[key]
	if left == nil || offset <= left.next {
		return false
	}
	if left.next = offset; offset >= left.end {
		delete(c.ends, key)
	}
	return true
}

// skipEmpty fetches the unread ranges directly from the leaders and skips the offsets that hold no records for this
// consumer: offsets removed by compaction and offsets of aborted transactions. It reports whether it skipped any. An empty
// poll does not prove that such a range is empty, because the client library hides leader errors and quota throttling.
func (c *consumer) skipEmpty() (skipped bool) {
	ctx, cancel := context.WithTimeout(c.e.ctx, c.e.timeout)
	defer cancel()
	for {
		led := map[int32][]partitionKey{}
		for key := range c.ends {
			if leader, _, err := c.cl.PartitionLeader(key.topic, key.partition); err == nil && leader >= 0 {
				led[leader] = append(led[leader], key)
			}
		}
		more := false
		for leader, keys := range led {
			more = c.skipEmptyAt(ctx, leader, keys) || more
		}
		if !more {
			return skipped
		}
		skipped = true
	}
}

// skipEmptyAt is one fetch of skipEmpty, for the partitions of one leader.
func (c *consumer) skipEmptyAt(ctx context.Context, leader int32, keys []partitionKey) (skipped bool) {
	const maxBytes = 1 << 20
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.MaxBytes = -1, -1, maxBytes
	options := kgo.ProcessFetchPartitionOpts{IsolationLevel: kgo.ReadUncommitted()}
	if c.o.readCommitted {
		req.IsolationLevel, options.IsolationLevel = 1, kgo.ReadCommitted()
	}
	names := map[[16]byte]string{} // from v13 on, responses have only the topic id
	for _, key := range keys {
		left := c.ends[key]
		t, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = key.partition, left.next, maxBytes
		t.Topic, t.TopicID, t.Partitions = key.topic, left.topicID, []kmsg.FetchRequestTopicPartition{p}
		req.Topics, names[left.topicID] = append(req.Topics, t), key.topic
	}
	resp, err := req.RequestWith(ctx, c.cl.Broker(int(leader)))
	if err != nil {
		return false
	}
	var empty []partitionKey
	isFull := resp.ThrottleMillis > 0 // if true, a partition that returned no data may still have records
	for _, t := range resp.Topics {
		if resp.Version >= 13 {
			t.Topic = names[t.TopicID]
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			key := partitionKey{t.Topic, p.Partition}
			left := c.ends[key]
			if left == nil {
				continue
			}
			if left.err = kerr.ErrorForCode(p.ErrorCode); left.err != nil {
				continue
			}
			if len(p.RecordBatches) == 0 {
				// An empty response proves that no records remain only if the high watermark has reached the end of the
				// range. A new leader's high watermark may still be lower.
				if p.HighWatermark >= left.end && (!c.o.readCommitted || resp.Version < 4 || p.LastStableOffset >= left.end) {
					empty = append(empty, key)
				}
				continue
			}
			isFull = true
			options.Topic, options.Partition, options.Offset = key.topic, key.partition, left.next
			read, next := kgo.ProcessFetchPartition(options, p, kgo.DefaultDecompressor(), nil)
			if len(read.Records) > 0 {
				next = read.Records[0].Offset
			}
			if left.err = read.Err; left.err == nil {
				skipped = c.advance(key, next) || skipped
			}
		}
	}
	if !isFull {
		for _, key := range empty {
			delete(c.ends, key)
		}
	}
	return skipped
}
