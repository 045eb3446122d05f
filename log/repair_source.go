package log

import (
	"cmp"
	"errors"
	"slices"
)

// Copy is what another replica has of the offsets that a repair has asked for. See [Log.Repair].
type Copy struct {
	// Has is the first run of the wanted offsets that the replica can serve, as far as it knows. It is empty if there is none.
	Has OffsetRange
	// Batches are stored batches from Has.From on. The replica has no other batch below Next. The first batch may begin before Has.From,
	// and the last may end after Has.To.
	Batches []byte
	Next    int64
	// The replica's record at AnchorOffset is from the leader epoch AnchorEpoch. Two logs that have the same epoch at one offset have the same
	// history up to there. AnchorOffset is at least Next-1.
	AnchorOffset int64
	AnchorEpoch  int32
	// LastOffset and LastEpoch are a second anchor, as late in the log as possible. A copy of a compacted log learns of an epoch only at its
	// first surviving batch, so two logs of one history can differ at an offset that one of them lacks.
	LastOffset    int64
	LastEpoch     int32
	HighWatermark int64
	Bounds        CompactionBounds
	// MayHideLoss says that the replica does not check its files for losses, so that a missing segment looks like a gap.
	MayHideLoss bool
}

// ReadCopy reads about maxBytes of the wanted offsets for the repair of another replica. The batches may be encrypted or uncommitted,
// so only a broker may get them.
func (l *Log) ReadCopy(wanted OffsetRange, maxBytes int) (Copy, error) {
	for {
		seen, cleanBelow := l.captureReaderView(), l.CompactionBounds().CleanBelow
		if err := l.Err(); err != nil {
			return Copy{}, err
		}
		end := l.LogEndOffset()
		c := Copy{Has: OffsetRange{max(wanted.From, l.LocalStartOffset()), min(wanted.To, end)}, HighWatermark: l.HighWatermark()}
		if wanted.From >= end && l.isOnlyInStaleLog(wanted) {
			return Copy{}, errOnlyInStaleLog
		}
		runs := l.withoutHoles([]OffsetRange{c.Has})
		if len(runs) == 0 || runs[0].From >= runs[0].To {
			return Copy{}, nil
		}
		c.Has = runs[0]
		data, err := l.ReadVerified(c.Has.From, maxBytes, UpToLogEnd)
		if errors.Is(err, ErrDamaged) && !slices.Equal(runs, l.withoutHoles(runs)) {
			continue // the read has found new damage, and the replica may still have other offsets
		}
		if later, ok := errors.AsType[*DamageError](err); ok && later.From >= c.Has.To {
			err = nil // there is no batch before it
		}
		if err == nil {
			c.Batches, err = data.Region.AppendStored(nil)
			c.Next = min(data.NextOffset, c.Has.To)
			if data.Region.Size() == 0 {
				c.Next = c.Has.To // compaction has removed all that follows
			}
			data.Region.Release()
		}
		if err != nil {
			return Copy{}, err
		}
		c.Batches = batchesBelow(c.Batches, c.Next)
		c.AnchorOffset = min(wanted.To, end-1)
		c.AnchorEpoch = l.EpochForOffset(c.AnchorOffset)
		c.LastOffset, c.LastEpoch = end-1, l.EpochForOffset(end-1)
		// Compaction may run during the read. A CleanBelow that is too low is safe, and so is a RemovedBelow that is too high.
		c.Bounds = CompactionBounds{CleanBelow: cleanBelow, RemovedBelow: min(l.CompactionBounds().RemovedBelow, end)}
		if seen.truncating || l.truncations.Load() != seen.truncations {
			return Copy{}, errSegmentGone // the batches and the anchor may be from different histories
		}
		return c, nil
	}
}

var errOnlyInStaleLog = errors.New("it is being copied again, and only its old log has these offsets")

// isOnlyInStaleLog reports whether some offsets, which the log lacks, are in the old log of a replica that is being copied again. That
// log is not open. But if the replica denied having them, an operator could give up their last copy.
func (l *Log) isOnlyInStaleLog(lacked OffsetRange) bool {
	return slices.ContainsFunc(l.manager.StaleLogsOf(l), func(s StaleLog) bool {
		return !s.IsReplaced() && max(s.start, lacked.From) < min(s.highWatermark, lacked.To)
	})
}

// holes returns the ranges that are damaged or given up, in the order of their offsets.
func (l *Log) holes() []OffsetRange {
	holes := l.AcceptedLosses()
	for _, d := range l.Damage() {
		holes = append(holes, OffsetRange{d.From, d.To})
	}
	slices.SortFunc(holes, func(a, b OffsetRange) int { return cmp.Compare(a.From, b.From) })
	return holes
}

func (l *Log) withoutHoles(ranges []OffsetRange) []OffsetRange {
	for _, hole := range l.holes() {
		ranges = withoutRange(ranges, hole)
	}
	return ranges
}

// batchesBelow returns batches without those that begin at or above offset. It keeps what it cannot parse, for the receiver to reject.
func batchesBelow(batches []byte, offset int64) []byte {
	for pos := int64(0); pos < int64(len(batches)); {
		h, err := parseBatchHeader(batches[pos:], pos)
		if err != nil {
			break
		}
		if h.baseOffset >= offset {
			return batches[:pos]
		}
		pos = h.end()
	}
	return batches
}

// CopyOfFetch returns the Copy for the response to a Fetch from wanted.From. It is for a replica that has no [Log.ReadCopy], such as
// one of Apache Kafka. Such a replica sends only committed records, and does not say what its compaction has removed.
func CopyOfFetch(wanted OffsetRange, batches []byte, highWatermark int64) Copy {
	c := Copy{HighWatermark: highWatermark, Bounds: CompactionBounds{RemovedBelow: highWatermark}, MayHideLoss: true}
	whole := int64(0)
	for {
		h, err := parseBatchHeader(batches[whole:], whole)
		if err != nil || h.end() > int64(len(batches)) {
			break
		}
		if c.Next <= wanted.To {
			c.Next, c.AnchorOffset, c.AnchorEpoch = h.lastOffset+1, h.lastOffset, h.epoch
		}
		whole, c.LastOffset, c.LastEpoch = h.end(), h.lastOffset, h.epoch
	}
	if whole == 0 {
		return Copy{}
	}
	c.Has, c.Next = OffsetRange{wanted.From, min(wanted.To, highWatermark)}, min(c.Next, wanted.To)
	c.Batches = batchesBelow(batches[:whole], c.Next)
	return c
}
