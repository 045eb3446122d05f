package recovery

import "github.com/barnabas-broker/barnabas/log/internal/segment"

// This file answers how far a log had reached, and how much of that was synced.

// syncedEnd returns the offset below which the log is known to have been synced.
func (r *logLoad) syncedEnd() int64 { return max(r.RecoveryPoint, r.journalEnd) }

// expectedEnd returns the offset that the log is known to have reached, given its last segment s, whose intact batches end at the
// position intactSize.
//
// After a truncation into a batch, the log ends above its last batch. The recovery point and the journal never pass that batch, but the
// progress note, the high watermark and the snapshot do. So these count only if something else shows that bytes are lost.
func (r *logLoad) expectedEnd(s *segment.Segment, intactSize int64) int64 {
	if !r.keepsEnd {
		return 0
	}
	end := r.syncedEnd()
	if n := r.note; n != nil && (s.BaseOffset < n.Base || (s.BaseOffset == n.Base && intactSize < n.Size)) {
		end = max(end, n.LogEndOffset)
	}
	if r.exit == Clean && !r.HasRecoveryPoint {
		end = max(end, r.HighWatermark)
		for _, offset := range r.snapshots {
			end = max(end, offset)
		}
	}
	return end
}

// takeJournal gives the load what the journal has of its log.
func (r *logLoad) takeJournal() {
	found := r.journal[r.disk.JournalKey()]
	r.journaled, r.journaledEpochs, r.syncNotes = found.Records, found.Epochs(), found.EpochNotes
	if !r.keepsEnd {
		return
	}
	r.journalEnd = found.SyncedEnd()
	// If frames are lost together with the page cache, the log may lack acknowledged records of which nothing else knows. So it must not lead
	// while another replica may be complete. The stored high watermark is seconds old, but makes damage of the lost records below it.
	if r.journalMayLackRecords && r.exit.mayLackWrites() {
		r.journalEnd, r.files.WasShort, r.files.IsEndUnknown = max(r.journalEnd, r.HighWatermark), true, true
	}
	// The journal finds a log by its topic id. Without one, the log may lack acknowledged records that only the journal has.
	if r.files.LostTopicID != nil && r.files.LostTopicID.IsZero() && len(r.journal) > 0 {
		r.journalEnd, r.files.WasShort = r.HighWatermark, true
	}
}
