package durable

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// journalCursor is the place in a log at which its next record in the [journal] begins. The zero value means that the place is unknown, so
// the log has to sync its own files.
//
// Invariant: each batch below offset is durable, or is in a frame that is under way.
type journalCursor struct {
	segment     *segment.Segment
	offset, pos int64
}

// pendingRecord describes the batches at the end of a log that go into one record of the journal.
type pendingRecord struct {
	log         *State
	truncations uint32
	from, to    journalCursor
}

func (t pendingRecord) size() int64 { return t.to.pos - t.from.pos }

// MaxJournaledSize limits a record of the journal. If a log has more unsynced bytes, to sync its own file is cheaper than to write them twice.
const MaxJournaledSize = 256 << 10

// takeRecordLocked returns the batches of the log that no frame has yet, and moves the log's cursor behind them. ok is false if the
// journal cannot be used for them.
func (st *State) takeRecordLocked() (t pendingRecord, ok bool) {
	if st.DurableOffset() >= st.Files.LogEndOffset() {
		return t, false // another sync has made the batches durable, so syncOwnFiles only notifies the waiters
	}
	s := st.Files.Segments().Active()
	t = pendingRecord{log: st, truncations: st.Files.Truncations.Load(), from: st.journaled, to: journalCursor{s, st.Files.LogEndOffset(), s.Size.Load()}}
	// A start finds the log by its topic id, and restores batches only into segments whose files it finds.
	isRestorable := !st.Files.TopicID().IsZero() && !st.Files.IsFuture() && !st.Files.NeedsDirSync()
	if !isRestorable || t.from.segment != s || t.size() > MaxJournaledSize || st.Files.Err() != nil {
		return t, false
	}
	st.journaled = t.to
	return t, true
}

// PlaceJournalCursorLocked is called before an append to s. If the log's own files hold all earlier batches durably, it puts the cursor at the
// new batches. Otherwise the first write to each log after a start or a creation would need a sync of its own.
func (st *State) PlaceJournalCursorLocked(s *segment.Segment) {
	end, pos := st.Files.LogEndOffset(), s.Size.Load()
	// A start restores a record only if the segment ends at the record's offset. That is not so if there is a gap before the new batches.
	endsThere := st.Files.Missing == 0 && (pos > 0 || s.BaseOffset == end)
	if endsThere && st.syncedOffset.Load() == end {
		st.journaled = journalCursor{s, end, pos}
	}
}

// endJournaling raises the log's durable offset if the pending record has been written and synced. If it has not, the log syncs its own files next.
// The records of a log end in the order in which they were taken.
func (st *State) endJournaling(t *pendingRecord, isWritten bool) {
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	// If the frame with the log's previous record has failed, a start could not restore this one, because it would lack the batches before.
	followsDurable := t.from.offset <= st.DurableOffset()
	if isWritten && followsDurable && !t.isOutdated() {
		st.durableOffset.Store(max(st.DurableOffset(), t.to.offset))
	} else {
		st.journaled = journalCursor{}
	}
}

// isOutdated reports whether the log may have been truncated or retired since the record was taken.
func (t pendingRecord) isOutdated() bool {
	return t.log.Files.Truncating.Load() || t.log.Files.Truncations.Load() != t.truncations
}

// reserveFrame copies the records into a frame, and reserves its place. It returns nil if the journal cannot take them now. The logs then sync
// their own files, which reports any error.
func reserveFrame(j *journal.Journal, records []pendingRecord) *journal.Frame {
	size := int64(0)
	for _, t := range records {
		size += journal.RecordSize + t.size()
	}
	buf := j.NewFrameBuffer(size)
	for _, t := range records {
		var ok bool
		if buf, ok = t.appendRecord(buf); !ok {
			return nil
		}
	}
	return j.ReserveBatches(buf, func() bool { return slices.ContainsFunc(records, pendingRecord.isOutdated) })
}

func (t pendingRecord) appendRecord(buf []byte) ([]byte, bool) {
	o, err := t.log.Files.Acquire(t.from.segment, false)
	if err != nil {
		return buf, false
	}
	defer o.File.Release()
	buf = journal.AppendRecordHeader(buf, journal.Record{Key: t.log.JournalKey(), Offset: t.from.offset}, t.size())
	buf, err = o.File.AppendRange(buf, t.from.pos, t.size())
	return buf, err == nil
}

// JournalKey returns the key by which the journal finds the log.
func (st *State) JournalKey() journal.Key {
	return journal.Key{TopicID: st.Files.ProbableTopicID(), Partition: st.Files.Partition.Partition}
}

// SyncNote implements [journal.Member].
func (st *State) SyncNote() (note journal.SyncNote, ok bool) {
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	// A start would take the offsets between the last batch and the log end offset for lost.
	offset, taken := min(st.syncedOffset.Load(), st.Files.BatchesEndLocked()), pendingRecord{log: st, truncations: st.Files.Truncations.Load()}
	isOutdated := func() bool { return taken.isOutdated() || st.Files.Err() != nil }
	note = journal.SyncNote{Partition: st.Files.Partition, Offset: offset, Epoch: checkpoint.EpochEntry{Epoch: -1}, IsOutdated: isOutdated}
	if epochs := st.Files.Epochs.Load(); epochs != nil {
		for _, e := range slices.Backward(epochs.Entries()) {
			if e.StartOffset < offset {
				note.Epoch = e
				break
			}
		}
	}
	return note, offset > 0 && !st.Files.TopicID().IsZero() && !st.Files.IsFuture() && st.Files.Err() == nil
}

// syncJournaled syncs the own files of the logs with the given keys, so that the journal can drop their records.
func (d *Shared) syncJournaled(keys map[journal.Key]bool, isOld bool) (members []journal.Member, _ error) {
	if isOld {
		if err := d.owner.UnloadedLogError(keys); err != nil {
			return nil, err
		}
	}
	var unsynced []*State
	for _, l := range d.owner.States() {
		if !keys[l.JournalKey()] {
			continue
		}
		members = append(members, l)
		if l.Files.Err() != nil || l.syncedOffset.Load() < l.Files.LogEndOffset() {
			unsynced = append(unsynced, l)
		}
	}
	if d.maySyncFileSystem(len(unsynced), SharedJournalSyncFrom) {
		return members, d.syncBatchesTogether(unsynced)
	}
	return members, datadir.InParallel(context.Background(), d.Env, unsynced, func(l *State) error {
		return l.Files.Fail("sync", l.SyncBatches())
	})
}

// RemoveOldJournal ends a start: it removes the journal's files that an earlier process has left, and the directory if no file has to stay.
// found is what the start has read from them.
func (d *Shared) RemoveOldJournal(found map[journal.Key]journal.Found) {
	d.Journal.EmptyFullFiles()
	// Old files have to stay if the disk is full, or if another log cannot be loaded. They may have records that this start has dropped, because
	// those follow a torn frame. New batches will take their offsets, and the next start would append the dropped ones behind them.
	logs := slices.DeleteFunc(d.owner.States(), func(l *State) bool { return found[l.JournalKey()].RecordsEnd() <= l.Files.LogEndOffset() })
	slices.SortFunc(logs, func(a, b *State) int { return datadir.ComparePartitions(a.Files.Partition, b.Files.Partition) })
	if err := d.VoidRecords(logs); err != nil {
		for _, l := range logs {
			_ = l.Files.TakeOffline(&datadir.StorageError{Dir: d.Path, Op: "write the journal", Err: err})
		}
	}
	if d.Journal.HasLogStarts() {
		return
	}
	if err := d.Journal.RemoveDirIfNoRecords(); err != nil {
		d.WarnRateLimited("remove the journal", err)
	}
}

// VoidRecords voids the journal's records of logs by one frame.
func (d *Shared) VoidRecords(logs []*State) error {
	keys := make([]journal.Key, len(logs))
	for i, l := range logs {
		keys[i] = l.JournalKey()
	}
	return d.Journal.Void(keys...)
}

// IsJournaled reports whether the journal has records of the log that have not been voided.
func (st *State) IsJournaled() bool { return st.Dir.Journal.HasLiveRecords(st.JournalKey()) }

// RenewSyncNote writes a sync note in the background, unless the journal still has a record of the log.
func (st *State) RenewSyncNote() { st.Dir.Journal.RenewSyncNotes([]journal.Member{st}) }
