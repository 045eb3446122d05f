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

// listOffsets returns an offset or an error for each partition of a topic. The index is the partition.
func (c *Cluster) listOffsets(ctx context.Context, topic string, list offsetLister) ([]kadm.ListedOffset, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	listed, err := list(ctx, topic)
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

// listPartitionOffsets is listOffsets for a caller that needs all partitions.
func (c *Cluster) listPartitionOffsets(ctx context.Context, topic string, list offsetLister) (offsets []int64, _ error) {
	listed, err := c.listOffsets(ctx, topic, list)
	for p, o := range listed {
		if o.Err != nil {
			return nil, wrapError(o.Err, "cannot read %s-%d", topic, p)
		}
		offsets = append(offsets, o.Offset)
	}
	return offsets, err
}

// committedRanges returns for each partition of a topic the offsets from a time, or from the start if the time is zero, up to the
// last stable offset. The index is the partition.
//
// The records behind an open transaction have been acknowledged, but cannot be read yet. So the function waits, for at most patience,
// until the transactions that are open now have ended. The gaps have the offsets behind those that have not. They also have the
// partitions whose offsets are not known; the ranges of these are empty.
func (c *Cluster) committedRanges(ctx context.Context, topic string, since time.Time, patience time.Duration) ([]records.Range, []records.Gap, error) {
	ends, err := c.listOffsets(ctx, topic, c.admin().ListEndOffsets)
	if err != nil {
		return nil, nil, err
	}
	stable, err := c.awaitStableOffsets(ctx, topic, ends, patience)
	if err != nil {
		return nil, nil, err
	}
	first := c.admin().ListStartOffsets
	if !since.IsZero() {
		first = func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return c.admin().ListOffsetsAfterMilli(ctx, since.UnixMilli(), topics...)
		}
	}
	starts, err := c.listOffsets(ctx, topic, first)
	if err != nil {
		return nil, nil, err
	}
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
	return ranges, gaps, nil
}

// awaitStableOffsets returns the last stable offsets of a topic, once they have reached the given ends or patience is over.
func (c *Cluster) awaitStableOffsets(ctx context.Context, topic string, ends []kadm.ListedOffset, patience time.Duration) ([]kadm.ListedOffset, error) {
	isBehind := func(o kadm.ListedOffset) bool {
		return o.Err == nil && int(o.Partition) < len(ends) && o.Offset < ends[o.Partition].Offset
	}
	for began := time.Now(); ; {
		stable, err := c.listOffsets(ctx, topic, c.admin().ListCommittedOffsets)
		if err != nil || !slices.ContainsFunc(stable, isBehind) || time.Since(began) >= patience {
			return stable, err
		}
		if err := pace.Sleep(ctx, transactionPause); err != nil {
			return nil, err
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
	options.Timeout = c.Timeout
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
