package recovery

import (
	"bytes"

	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// isFirstSegmentInJournal reports whether the journal has the batches with which the log began. The file of a log's first segment is
// created by the first append, so a power cut can take the whole file.
func (r *logLoad) isFirstSegmentInJournal() bool {
	return len(r.journaled) > 0 && r.journaled[0].Offset == 0 && r.RecoveryPoint <= 0
}

// mayRestoreAt reports whether the journal's batches may be used from an offset on. Compaction may have removed batches that the
// journal still has, and they must not come back.
func (r *logLoad) mayRestoreAt(offset int64) bool {
	return offset >= r.RecoveryPoint || (r.GapsBelow >= 0 && offset >= r.gapsAllowedBelow())
}

// nextRestorable returns the first offset above from at which a record of the journal begins, or limit if that is lower.
func (r *logLoad) nextRestorable(from, limit int64) int64 {
	for _, record := range r.journaled {
		if record.Offset > from && len(record.Batches) > 0 && r.mayRestoreAt(record.Offset) {
			return min(record.Offset, limit)
		}
	}
	return limit
}

// restoreFromJournal writes the journal's batches from the offset next on to the position pos of a segment, where its intact batches
// end. limit is the base offset of the following segment. The batches get the places that they had, so intact batches
// behind them stay.
func (r *logLoad) restoreFromJournal(o *segment.Handle, pos, next, limit int64) error {
	if !r.mayRestoreAt(next) {
		return nil
	}
	lost := journal.FindLostBatches(r.journaled, next, limit)
	if len(lost.Batches) == 0 {
		return nil
	}
	if continues, err := r.continuesSegment(&lost, o, pos); err != nil {
		return err
	} else if !continues {
		r.files.Logger.Warn("another program has written to the log after the journal, so the journal's records are not restored",
			"partition", r.files.Partition, "dir", r.dir, "logEndOffset", next, "journalEndOffset", lost.End)
		r.journaled, r.journalEnd, r.journaledEpochs = nil, 0, nil
		return nil
	}
	return r.writeRestored(o, pos, next, &lost)
}

// restoreBefore is for bad bytes between the positions start and end, whose first batch, at the offset from, is not in the journal.
// The journal may have the last ones, which end at the offset to. restoreBefore writes those, and returns the position at which they begin.
func (r *logLoad) restoreBefore(o *segment.Handle, start, end, from, to int64) (pos int64, err error) {
	for from < to {
		from = r.nextRestorable(from, to)
		lost := journal.FindLostBatches(r.journaled, from, to)
		pos = end
		for _, batch := range lost.Batches {
			pos -= int64(len(batch))
		}
		if lost.End == to && start < pos && pos < end {
			return pos, r.writeRestored(o, pos, from, &lost)
		}
		from = lost.End
	}
	return end, nil
}

func (r *logLoad) writeRestored(o *segment.Handle, pos, from int64, lost *journal.LostBatches) error {
	if err := r.markDamagedIfMarkersRestored(o.Segment, from, lost.Batches); err != nil {
		return err
	}
	for _, batch := range lost.Batches {
		if err := vfs.WriteOver(o.File.Raw, batch, pos); err != nil {
			return err
		}
		pos += int64(len(batch))
	}
	o.Segment.Size.Store(max(o.Segment.Size.Load(), pos))
	r.disk.Dir.Journal.RestoredRecords.Add(lost.End - from)
	r.files.Logger.Info("restored records from the journal", "partition", r.files.Partition, "firstOffset", from, "lastOffset", lost.End-1)
	if r.files.KnownDamage() == nil {
		return nil
	}
	defer o.Cache.Reset() // ClearDamage reads the index, which is not complete yet
	return r.files.ClearDamage(from, lost.End)
}

// continuesSegment reports whether the lost batches belong to the same history as those in the segment, which end at the position size.
//
// Apache Kafka does not notice a journal of version 1, and can write other records at the same offsets. If it is killed before it has written
// its checkpoints, only the log itself shows that. The journal's batches would then follow records that they never followed.
func (r *logLoad) continuesSegment(lost *journal.LostBatches, o *segment.Handle, size int64) (bool, error) {
	// A later leader has begun at or before these offsets. Our own file of epochs proves nothing, because it may lag behind a truncation.
	if lost.IsV1 && r.foreignEpochs.EpochForOffset(lost.First.BaseOffset) > lost.First.Epoch && lost.First.Magic >= 2 {
		return false, nil
	}
	want := int64(len(lost.Previous))
	if size == 0 || want == 0 {
		return true, nil
	}
	if size < want {
		return false, nil
	}
	last, err := o.File.AppendRange(nil, size-want, want)
	if vfs.IsUnreadable(err) {
		return true, nil // that is damage too
	} else if err != nil {
		return false, err
	}
	// Damage must not count as the work of another program, which would have changed both the checksum and what it covers.
	const checksumPos, checksumEnd = protocol.BatchMagicPos + 1, protocol.BatchMagicPos + 5
	hasSameChecksum := lost.Previous[protocol.BatchMagicPos] >= 2 && bytes.Equal(last[checksumPos:checksumEnd], lost.Previous[checksumPos:checksumEnd])
	return hasSameChecksum || bytes.Equal(last[checksumEnd:], lost.Previous[checksumEnd:]), nil
}
