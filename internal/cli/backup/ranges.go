package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

// transactionPause is the time between two looks at an open transaction.
const transactionPause = 100 * time.Millisecond

// offsetLister is a method of [ops.Admin], such as ListEndOffsets.
type offsetLister = func(context.Context, ...string) (kadm.ListedOffsets, error)

// listing is the offsets of the partitions of some topics.
type listing struct {
	listed kadm.ListedOffsets
	err    error // of all topics
}

func (c *Cluster) listTopics(ctx context.Context, topics []string, list offsetLister) (l listing) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	l.listed, l.err = list(ctx, topics...)
	return l
}

// of returns an offset or an error for each partition of a topic. The index is the partition.
func (l listing) of(topic string) ([]kadm.ListedOffset, error) {
	listed, err := l.listed, l.err
	if whole, hasFailed := listed.Lookup(topic, -1); err == nil && hasFailed {
		err = whole.Err
	}
	if err != nil {
		return nil, wrapError(err, "cannot list the offsets of %s", topic)
	}
	offsets := make([]kadm.ListedOffset, max(len(listed[topic]), 1))
	for p := range offsets {
		o, ok := listed.Lookup(topic, int32(p))
		if !ok {
			o.Err = kerr.UnknownTopicOrPartition
		}
		offsets[p] = o
	}
	return offsets, nil
}

// listPartitionOffsets returns the offsets of one topic, for a caller that needs all its partitions. The index is the partition.
func (c *Cluster) listPartitionOffsets(ctx context.Context, topic string, list offsetLister) (offsets []int64, _ error) {
	listed, err := c.listTopics(ctx, []string{topic}, list).of(topic)
	for p, o := range listed {
		if o.Err != nil {
			return nil, wrapError(o.Err, "cannot read %s-%d", topic, p)
		}
		offsets = append(offsets, o.Offset)
	}
	return offsets, err
}

// topicRanges is what can be read of one topic; see committedRangesOf.
type topicRanges struct {
	ranges []records.Range // the index is the partition
	gaps   []records.Gap
	err    error
}

// committedRanges is committedRangesOf for one topic.
func (c *Cluster) committedRanges(ctx context.Context, topic string, since time.Time, patience time.Duration) ([]records.Range, []records.Gap, error) {
	found := c.committedRangesOf(ctx, []string{topic}, since, patience)[0]
	return found.ranges, found.gaps, found.err
}

// committedRangesOf returns for each partition of some topics the offsets from a time, or from the start if the time is zero, up to the
// last stable offset. The result is in the order of topics.
//
// The records behind an open transaction have been acknowledged, but cannot be read yet. So the function waits, for at most patience,
// until the transactions that are open now have ended. The gaps have the offsets behind those that have not. They also have the
// partitions whose offsets are not known; the ranges of these are empty.
func (c *Cluster) committedRangesOf(ctx context.Context, topics []string, since time.Time, patience time.Duration) []topicRanges {
	first := c.admin().ListStartOffsets
	if !since.IsZero() {
		first = func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return c.admin().ListOffsetsAfterMilli(ctx, since.UnixMilli(), topics...)
		}
	}
	var stable, starts listing
	ends := c.listTopics(ctx, topics, c.admin().ListEndOffsets)
	if ends.err == nil {
		stable = c.awaitStableOffsets(ctx, topics, ends.listed, patience)
	}
	if ends.err == nil && stable.err == nil {
		starts = c.listTopics(ctx, topics, first)
	}
	all := make([]topicRanges, len(topics))
	for i, topic := range topics {
		topicEnds, endsErr := ends.of(topic)
		topicStable, stableErr := stable.of(topic)
		topicStarts, startsErr := starts.of(topic)
		all[i].err = cmp.Or(endsErr, stableErr, startsErr)
		if all[i].err == nil {
			all[i].ranges, all[i].gaps = rangesBetween(topic, topicStarts, topicStable, topicEnds)
		}
	}
	return all
}

func rangesBetween(topic string, starts, stable, ends []kadm.ListedOffset) ([]records.Range, []records.Gap) {
	ranges, gaps := make([]records.Range, len(ends)), []records.Gap(nil)
	for p, end := range ends {
		r := &ranges[p]
		r.Topic, r.Partition = topic, int32(p)
		if p >= min(len(starts), len(stable)) { // a broker that does not know the newest partitions has responded
			gaps = append(gaps, records.Gap{Range: *r, Err: kerr.UnknownTopicOrPartition})
			continue
		}
		if err := cmp.Or(end.Err, stable[p].Err, starts[p].Err); err != nil {
			gaps = append(gaps, records.Gap{Range: *r, Err: err})
			continue
		}
		r.Start, r.End = starts[p].Offset, stable[p].Offset
		if behind := (records.Range{Topic: topic, Partition: r.Partition, Start: max(r.Start, r.End), End: end.Offset}); behind.Start < behind.End {
			gaps = append(gaps, records.Gap{Range: behind, Err: records.ErrOpenTransaction})
		}
	}
	return ranges, gaps
}

// awaitStableOffsets returns the last stable offsets of some topics, once they have reached the given ends or patience is over.
func (c *Cluster) awaitStableOffsets(ctx context.Context, topics []string, ends kadm.ListedOffsets, patience time.Duration) listing {
	for began := time.Now(); ; {
		stable, isBehind := c.listTopics(ctx, topics, c.admin().ListCommittedOffsets), false
		stable.listed.Each(func(o kadm.ListedOffset) {
			isBehind = isBehind || (o.Err == nil && o.Offset < ends[o.Topic][o.Partition].Offset)
		})
		if stable.err != nil || !isBehind || time.Since(began) >= patience {
			return stable
		}
		if err := pace.Sleep(ctx, transactionPause); err != nil {
			return listing{err: err}
		}
	}
}

// checkReadable returns an error for the first gap that has another reason than the allowed one.
func checkReadable(gaps []records.Gap, allowed error) error {
	if i := slices.IndexFunc(gaps, func(g records.Gap) bool { return !errors.Is(g.Err, allowed) }); i >= 0 {
		return errorOfGap(gaps[i])
	}
	return nil
}

// stableOffsetRanges returns what a reader of committed records can read of each partition of a topic now. The index is the partition.
func (c *Cluster) stableOffsetRanges(ctx context.Context, topic string) ([]records.Range, error) {
	ranges, gaps, err := c.committedRanges(ctx, topic, time.Time{}, 0)
	return ranges, cmp.Or(err, checkReadable(gaps, records.ErrOpenTransaction))
}

// readRecords passes each record of the ranges to a function; see [records.Read].
func (c *Cluster) readRecords(ctx context.Context, ranges []records.Range, options records.ReadOptions, each func(*kgo.Record) error) error {
	options.Timeout = c.Timeout
	err := records.Read(ctx, c.Client, ranges, options, oneByOne(each))
	if unread, ok := errors.AsType[*records.ReadError](err); ok {
		return wrapError(unread.Err, "cannot read %s", unread.Rest())
	}
	return err
}

// readAvailable is like readRecords, but returns what it cannot read, and goes on; see [records.ReadAvailable].
func (c *Cluster) readAvailable(ctx context.Context, ranges []records.Range, options records.ReadOptions, each func(*kgo.Record) error) ([]records.Gap, error) {
	options.Timeout, options.IsBulk = c.Timeout, true
	return records.ReadAvailable(ctx, c.Client, ranges, options, oneByOne(each))
}

func oneByOne(each func(*kgo.Record) error) func([]*kgo.Record) error {
	return func(batch []*kgo.Record) error {
		for _, r := range batch {
			if err := each(r); err != nil {
				return err
			}
		}
		return nil
	}
}
