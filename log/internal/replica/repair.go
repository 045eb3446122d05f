package replica

import (
	"context"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/repair"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Damage returns the known damage at and above the local start offset, in the order of the offsets. It takes no lock.
func (l *Log) Damage() []segment.Damage { return l.files.Damage() }

// AcceptedLosses returns the ranges at and above the local start offset that readers skip, because of [Log.AcceptLoss].
func (l *Log) AcceptedLosses() []segment.OffsetRange { return l.files.AcceptedLosses() }

// IntactEnd returns the offset after the last batch that the log can serve. It is below the log end offset if the log ends with damage.
func (l *Log) IntactEnd() int64 {
	end := l.LogEndOffset()
	for _, d := range slices.Backward(l.Damage()) {
		if d.To >= end {
			end = min(end, d.From)
		}
	}
	return end
}

// IsShort reports whether the log lacks records that it had before this start, or ends with damage that is not repaired yet. Such
// a replica counts as crashed, and should not lead while another one may be complete.
func (l *Log) IsShort() bool { return l.files.WasShort || l.IntactEnd() < l.LogEndOffset() }

// IsEndUnknown reports whether a short log may have gone further than its end offset says.
func (l *Log) IsEndUnknown() bool { return l.files.IsEndUnknown }

// Repair replaces the damaged offsets with the batches that read gets from another replica or from the object store. If it succeeds, they
// are on the disk and are served. For the errors, see [repair.Target.Repair].
func (l *Log) Repair(damaged segment.OffsetRange, read repair.CopyReader) error {
	return RepairTarget(l).Repair(damaged, read)
}

// RepairAsLastResort is [Log.Repair] with fewer demands on the source, for offsets for which that has failed with each source. others are the
// remaining sources. Without it, replicas that are damaged in different places could wait for each other for ever.
func (l *Log) RepairAsLastResort(damaged segment.OffsetRange, read repair.CopyReader, others []repair.CopyReader) error {
	return RepairTarget(l).RepairAsLastResort(damaged, read, others)
}

// Salvage serves those of the damaged offsets again that this log's own disk still has. It may replace unreadable pages with zeros, so it is
// for offsets that no source has. undecided has the offsets that stay listed, because their transaction's marker may be in other damage.
func (l *Log) Salvage(damaged segment.OffsetRange) (undecided []segment.OffsetRange, _ error) {
	return RepairTarget(l).Salvage(damaged)
}

// InspectLosses finds the markers of transactions that damaged ranges may have held, for [Log.AcceptLoss]. The ranges must be in the order of
// their offsets. It changes no batch. If it meets further damage, it lists that, and returns a [segment.DamageError].
func (l *Log) InspectLosses(ranges []segment.OffsetRange) ([]repair.LostRange, error) {
	return RepairTarget(l).InspectLosses(ranges)
}

// AcceptLoss declares damaged offsets lost on this replica, so that readers skip them. It first writes the markers that [Log.InspectLosses]
// has found, here or on another replica. All offsets of the range must be damaged. After an error, the call can be repeated.
func (l *Log) AcceptLoss(lost segment.OffsetRange, markers []repair.LostMarker) error {
	return RepairTarget(l).AcceptLoss(lost, markers)
}

// RepairTarget returns a repair's view of a log.
func RepairTarget(l *Log) *repair.Target {
	return &repair.Target{Files: &l.files, Producers: &l.producers, Disk: &l.disk, Host: repairedLog{l}, Cleaner: l.node.Cleaner,
		RepairMu: &l.repairMu}
}

// repairedLog implements [repair.Host].
type repairedLog struct{ *Log }

func (l repairedLog) RollAtEndLocked() error { return l.rollAtEndLocked() }

func (l repairedLog) OnProducersReplacedLocked() { l.voidAllVerificationsLocked() }

func (l repairedLog) Cleanable() cleaner.Log { return Cleanable(l.Log) }

func (l repairedLog) ClearIntact(intact segment.OffsetRange) error {
	return l.aborts.clearIntact(intact)
}

func (l repairedLog) CollectAborted(segments segment.List, from, to int64) ([]index.AbortedTxn, error) {
	return l.aborts.collect(segments, from, to)
}

func (l repairedLog) Verify(from, to int64) error {
	return l.eachBatch(from, to, func(_ *segment.Region, buf []byte) ([]byte, error) { return buf, nil }, nil)
}

// ReadCopy reads about maxBytes of the wanted offsets for the repair of another replica. The batches may be encrypted or uncommitted,
// so only a broker may get them.
func (l *Log) ReadCopy(wanted segment.OffsetRange, maxBytes int) (repair.Copy, error) {
	for {
		seen, cleanBelow := l.files.CaptureReaderView(), l.CompactionBounds().CleanBelow
		if err := l.Err(); err != nil {
			return repair.Copy{}, err
		}
		end := l.LogEndOffset()
		c := repair.Copy{Has: segment.OffsetRange{From: max(wanted.From, l.LocalStartOffset()), To: min(wanted.To, end)}, HighWatermark: l.HighWatermark()}
		if wanted.From >= end && l.isOnlyInStaleLog(wanted) {
			return repair.Copy{}, errOnlyInStaleLog
		}
		runs := l.files.WithoutHoles([]segment.OffsetRange{c.Has})
		if len(runs) == 0 || runs[0].From >= runs[0].To {
			return repair.Copy{}, nil
		}
		c.Has = runs[0]
		data, err := l.ReadVerified(c.Has.From, maxBytes, segment.UpToLogEnd)
		if errors.Is(err, segment.ErrDamaged) && !slices.Equal(runs, l.files.WithoutHoles(runs)) {
			continue // the read has found new damage, and the replica may still have other offsets
		}
		if later, ok := errors.AsType[*segment.DamageError](err); ok && later.From >= c.Has.To {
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
			return repair.Copy{}, err
		}
		c.Batches = repair.BatchesBelow(c.Batches, c.Next)
		c.AnchorOffset = min(wanted.To, end-1)
		c.AnchorEpoch = l.EpochForOffset(c.AnchorOffset)
		c.LastOffset, c.LastEpoch = end-1, l.EpochForOffset(end-1)
		// Compaction may run during the read. A CleanBelow that is too low is safe, and so is a RemovedBelow that is too high.
		c.Bounds = datadir.CompactionBounds{CleanBelow: cleanBelow, RemovedBelow: min(l.CompactionBounds().RemovedBelow, end)}
		if seen.Truncating || l.files.Truncations.Load() != seen.Truncations {
			return repair.Copy{}, segment.ErrGone // the batches and the anchor may be from different histories
		}
		return c, nil
	}
}

var errOnlyInStaleLog = errors.New("it is being copied again, and only its old log has these offsets")

// isOnlyInStaleLog reports whether some offsets, which the log lacks, are in the old log of a replica that is being copied again. That
// log is not open. But if the replica denied having them, an operator could accept their loss, although a copy exists.
func (l *Log) isOnlyInStaleLog(lacked segment.OffsetRange) bool {
	return slices.ContainsFunc(l.node.OldLogs.Of(datadir.Stale, l.TopicID(), l.files.Partition), func(s datadir.OldLog) bool {
		return !s.IsReplaced() && max(s.StartOffset, lacked.From) < min(s.HighWatermark, lacked.To)
	})
}

// ReadRemoteCopy downloads a part of the wanted offsets for a repair of this log, from its remote segments or its backup. Offsets that the
// object store has lost are left out, as a replica leaves out its damage. After an error, the store may still have them.
func (l *Log) ReadRemoteCopy(ctx context.Context, wanted segment.OffsetRange) (repair.Copy, error) {
	if r := l.node.Remote.Load(); r != nil {
		return (*r).ReadCopy(ctx, l, wanted)
	}
	return repair.Copy{}, nil
}

// MaxDoubtedSegments is how many segments can wait for new indexes. If there are more, later readers ask again.
const MaxDoubtedSegments = 64

// DoubtedSegment is a segment that waits for new indexes.
//
// A reader never relies on the offset index or the time index: if one is wrong, unreadable, empty or missing, the reader scans the
// segment. But each further read would scan again, or wait for the same bad sector. So the reader also asks for new indexes, and one
// goroutine builds them from the batches.
type DoubtedSegment struct {
	log     *Log
	segment *segment.Segment
}

// RunIndexRebuilds rebuilds the indexes that readers have doubted, until ctx is done.
func (n *Shared) RunIndexRebuilds(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-n.DoubtedSegments:
			// After other errors the old indexes stay, and readers go on scanning.
			if err := o.Rebuild(ctx); vfs.IsDiskError(err) {
				_ = o.log.files.Fail("rebuild the indexes", err)
			}
		}
	}
}

// Rebuild replaces the offset index and the time index of the segment.
//
// It gives up at damage, because the timestamps of those batches are unknown. A search by time would pass them after their repair.
func (d DoubtedSegment) Rebuild(ctx context.Context) error {
	l, s := d.log, d.segment
	if err := l.rollIfActive(s); err != nil {
		return err
	}
	truncations := l.files.Truncations.Load()
	offsets, times, err := l.files.IndexesFromBatches(ctx, s)
	if err != nil {
		return err
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if l.Err() != nil || l.files.IsSegmentGone(s) || l.files.Truncations.Load() != truncations || s == l.files.Segments().Active() {
		return segment.ErrGone
	}
	// The time index goes first, because a start expects it to cover all batches that the offset index covers.
	if err := vfs.ReplaceFile(l.files.FS, s.Path(l.Dir(), segment.TimeIndexSuffix), times); err != nil {
		return err
	}
	if err := vfs.ReplaceFile(l.files.FS, s.Path(l.Dir(), segment.IndexSuffix), offsets); err != nil {
		return err
	}
	if o := s.Open.Load(); o != nil {
		o.Cache.Reset()
	}
	return nil
}

// rollIfActive ends the appends to s, so that its batches can be read without the lock.
func (l *Log) rollIfActive(s *segment.Segment) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.Err(); err != nil || s != l.files.Segments().Active() {
		return err
	}
	return l.rollAtEndLocked()
}
