package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/records"
)

// findResumePoint sets t.present, if the partitions of the target, which have the given end offsets, begin with the source's records.
// It drops the offsets that groups have committed in the target since.
//
// An interrupted restore leaves no note: the topic itself says how far it came. A restore writes the n-th record of a
// partition at offset n, so the target is compared with the source, record by record.
func (t *transfer) findResumePoint(ctx context.Context, target *Cluster, ends []int64) error {
	ranges, err := target.stableOffsetRanges(ctx, t.Name)
	if err != nil {
		return err
	}
	differs := func(p int, how string) error {
		return t.cannotWriteError(fmt.Sprintf("records have been written to it in the target cluster, and partition %d %s", p, how))
	}
	if len(ranges) != int(t.Partitions) || len(ends) != len(ranges) {
		return t.cannotWriteError("its number of partitions has just changed")
	}
	t.present = map[int32]int64{}
	prefixes := make([]*prefixCheck, len(ranges))
	for p := range ranges {
		r := &ranges[p]
		length := min(ends[p], t.summary.byPartition[r.Partition])
		switch {
		case length > 0 && r.Start > 0:
			return differs(p, "has lost its first records")
		case r.End < length:
			return differs(p, "has an open transaction")
		}
		r.End = length
		t.present[r.Partition] = length
		prefixes[p] = newPrefixCheck(length, !t.targetReplacesTimestamps())
	}
	err = target.readRecords(ctx, ranges, records.ReadOptions{Committed: true, FixedEnd: true}, func(r *kgo.Record) error {
		prefixes[r.Partition].addTarget(r)
		return nil
	})
	if err != nil {
		return err
	}
	err = t.source(ctx, func(r *kgo.Record) error {
		prefixes[r.Partition].addSource(r)
		return nil
	})
	if err != nil {
		return err
	}
	for p, prefix := range prefixes {
		if !prefix.matches(t.isCompacted()) {
			return differs(p, "does not begin with those of the backup")
		}
	}
	committed, err := target.presentOffsets(ctx, t.Name, t.Partitions, t.Offsets)
	hasOffset := map[Offset]bool{}
	for _, o := range committed {
		hasOffset[Offset{Group: o.Group, Partition: o.Partition}] = true
	}
	t.Offsets = slices.DeleteFunc(t.Offsets, func(o Offset) bool { return hasOffset[Offset{Group: o.Group, Partition: o.Partition}] })
	return err
}

// prefixCheck decides whether the first offsets of a partition in the target hold the first records of the source. It takes
// all records of the target first, then those of the source, and keeps a digest of each side.
//
// Compaction may have removed records from the target. Such a gap is accepted only where the source explains it: the record
// there is a tombstone, or a later one of the prefix has its key.
type prefixCheck struct {
	length         int64 // number of offsets to compare
	withTimestamps bool

	target     hash.Hash
	targetNext int64      // the offset after the last record of the target
	gaps       [][2]int64 // first and end offset of each gap that the source has not passed yet
	hasGaps    bool

	source      hash.Hash
	sourceNext  int64           // number of records of the source so far
	unexplained map[string]bool // keys whose newest record so far is in a gap
}

func newPrefixCheck(length int64, withTimestamps bool) *prefixCheck {
	return &prefixCheck{length: length, withTimestamps: withTimestamps, target: sha256.New(), source: sha256.New(), unexplained: map[string]bool{}}
}

func (c *prefixCheck) addTarget(r *kgo.Record) {
	if r.Offset > c.targetNext {
		c.gaps = append(c.gaps, [2]int64{c.targetNext, r.Offset})
		c.hasGaps = true
	}
	c.targetNext = r.Offset + 1
	c.hashRecord(c.target, r)
}

func (c *prefixCheck) addSource(r *kgo.Record) {
	offset := c.sourceNext
	c.sourceNext++
	if offset >= c.length {
		return
	}
	if len(c.gaps) > 0 && offset >= c.gaps[0][1] {
		c.gaps = c.gaps[1:]
	}
	delete(c.unexplained, string(r.Key))
	switch {
	case len(c.gaps) == 0 || offset < c.gaps[0][0]:
		c.hashRecord(c.source, r)
	case r.Value != nil:
		c.unexplained[string(r.Key)] = true
	}
}

func (c *prefixCheck) matches(isCompacted bool) bool {
	return (isCompacted || !c.hasGaps) && len(c.unexplained) == 0 && bytes.Equal(c.target.Sum(nil), c.source.Sum(nil))
}

// hashRecord adds a record to a hash, in a form that no other sequence of records has.
func (c *prefixCheck) hashRecord(h hash.Hash, r *kgo.Record) {
	number := func(n int64) { h.Write(binary.AppendVarint(nil, n)) }
	field := func(b []byte) {
		if b == nil {
			number(-1)
			return
		}
		number(int64(len(b)))
		h.Write(b)
	}
	if c.withTimestamps {
		number(r.Timestamp.UnixMilli())
	}
	field(r.Key)
	field(r.Value)
	number(int64(len(r.Headers)))
	for _, header := range r.Headers {
		field(append([]byte{}, header.Key...))
		field(header.Value)
	}
}
