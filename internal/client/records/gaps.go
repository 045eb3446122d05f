package records

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Gap is offsets that a read has left out, with the reason.
type Gap struct {
	Range
	Err error
}

// Reasons of a [Gap] or a [ReadError], beside the errors of requests.
var (
	ErrDeleted         = errors.New("they have been deleted (OFFSET_OUT_OF_RANGE)")
	ErrOpenTransaction = errors.New("a transaction is still open there")
	// ErrHeldBack says that a leader has responded without records, offsets or an error. Barnabas does so while it waits for a repair or a
	// download.
	ErrHeldBack = errors.New("its leader holds the records back, because they are damaged or have not come from the object store")
)

// IsStall reports whether err means that a leader runs, but holds records back or cannot read its disk.
func IsStall(err error) bool {
	return errors.Is(err, ErrHeldBack) || errors.Is(err, kerr.KafkaStorageError)
}

// ReadAvailable is like [Read], but goes on after offsets that have been deleted, and with the other partitions if one cannot be
// read. It returns what it has left out, in the order of partitions and offsets. The error is that of each or of ctx.
func ReadAvailable(ctx context.Context, client *kgo.Client, ranges []Range, options ReadOptions, each func([]*kgo.Record) error) ([]Gap, error) {
	options.PassDeleted = true
	r, decompressor := newReader(kgoCluster{client}, ranges, options), kgo.DefaultDecompressor()
	var gaps []Gap
	var stopped error // by each, whose error could be a ReadError too
	handle := func(chunks []Chunk) error {
		for _, c := range chunks {
			read, unread := c.decodeOrGap(decompressor)
			gaps = append(gaps, unread...)
			if len(read) > 0 {
				stopped = each(read)
			}
			if stopped != nil {
				return stopped
			}
		}
		return nil
	}
	for len(r.unread) > 0 {
		err := r.run(ctx, handle)
		switch {
		case stopped != nil || ctx.Err() != nil:
			return nil, cmp.Or(stopped, ctx.Err())
		case errors.Is(err, errNoProgress):
			for _, c := range r.unread {
				gaps = append(gaps, Gap{Range: c.Range, Err: cmp.Or(c.err, context.DeadlineExceeded)})
			}
			r.unread = nil
		case err != nil:
			gaps = append(gaps, r.giveUp(err)...)
		}
	}
	return joinGaps(gaps), nil
}

// Probe fetches once from the start of each range, without waiting. It reports whether it has got a record, and which offsets it
// could not read.
func Probe(ctx context.Context, cluster Cluster, ranges []Range, options ReadOptions) (hasRecords bool, gaps []Gap) {
	options.FixedEnd, options.PassDeleted = true, true
	r, decompressor := newReader(cluster, ranges, options), kgo.DefaultDecompressor()
	r.maxWait = 0
	if _, err := r.fetchOnce(ctx); err != nil {
		gaps = r.giveUp(err)
	}
	for _, c := range r.unread {
		if c.err != nil {
			gaps = append(gaps, Gap{Range: c.Range, Err: c.err})
		}
	}
	for _, c := range r.chunks {
		if c.IsDeleted || !hasRecords {
			read, unread := c.decodeOrGap(decompressor)
			hasRecords, gaps = hasRecords || len(read) > 0, append(gaps, unread...)
		}
	}
	return hasRecords, joinGaps(gaps)
}

// decodeOrGap returns either the records of a chunk, or the one gap that says why it has none.
func (c *Chunk) decodeOrGap(decompressor kgo.Decompressor) ([]*kgo.Record, []Gap) {
	if c.IsDeleted {
		return nil, []Gap{{Range: c.Range, Err: ErrDeleted}}
	}
	read, err := c.decode(decompressor)
	if err != nil {
		return nil, []Gap{{Range: c.Range, Err: errors.Unwrap(err)}}
	}
	return read, nil
}

// giveUp stops reading the partitions that have failed, or all if an error of fetchOnce names none. It returns their unread offsets.
func (r *reader) giveUp(err error) (gaps []Gap) {
	_, namesPartition := errors.AsType[*ReadError](err)
	r.unread = slices.DeleteFunc(takeTurns(r.unread), func(c *cursor) bool {
		hasFailed := !namesPartition || c.fatal != nil
		if hasFailed {
			gaps = append(gaps, Gap{Range: c.Range, Err: cmp.Or(c.fatal, err)})
		}
		return hasFailed
	})
	return gaps
}

// joinGaps sorts gaps, and joins neighbours with the same reason. Retention can overtake a read several times in a row.
func joinGaps(gaps []Gap) (joined []Gap) {
	slices.SortFunc(gaps, func(a, b Gap) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Start, b.Start))
	})
	for _, g := range gaps {
		if n := len(joined); n > 0 {
			last := &joined[n-1]
			follows := last.Topic == g.Topic && last.Partition == g.Partition && last.End == g.Start
			if follows && errors.Is(g.Err, last.Err) {
				last.End = g.End
				continue
			}
		}
		joined = append(joined, g)
	}
	return joined
}
