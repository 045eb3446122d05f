package log

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// After a power cut, a start cuts a log at a bad batch that is not known to have been synced (load_damage.go). The recovery point can be
// days behind, and the journal lacks the batches that a log has synced in its own files. One flipped bit would then cost all the acknowledged
// records behind it. So the journal also gets a sync note: a record without batches, whose offset says how far the log's files are synced.
// A log gets one after such a sync, and before the journal drops its records.
//
// A note also has the leader epoch of the last synced batch. No checksum covers that field of a header, and the epoch file is written
// lazily. A leader that believed a flipped epoch would make its followers truncate their good copies.
//
// An acknowledgement does not wait for its note. A truncation voids it like any other record.

// syncNotePause is the time between two frames of notes. Bulk writes would otherwise cause a second sync each, which costs a fifth of
// their CPU time.
const syncNotePause = time.Second

// noteOwnSync is called after a log has synced its own files. A broker with only bulk writes adds nothing but notes to the journal, so this
// also empties the full files.
func (j *journal) noteOwnSync(l *Log) {
	j.noteSyncs(l)
	j.startEmptying()
}

// noteSyncs writes sync notes for logs in the background. The caller holds no log's mu.
func (j *journal) noteSyncs(logs ...*Log) {
	j.queueSyncNotes(logs)
	j.mu.Lock()
	starts := !j.isNoting && len(j.unwrittenNotes) > 0
	j.isNoting, j.isNoteDue = j.isNoting || starts, true
	j.mu.Unlock()
	if starts {
		j.dir.manager.goUnlessNoBackground(j.writeSyncNotes)
	}
}

func (j *journal) queueSyncNotes(logs []*Log) {
	for _, l := range logs {
		if note, ok := l.syncNote(); ok {
			j.mu.Lock()
			j.unwrittenNotes[l] = note
			j.mu.Unlock()
		}
	}
}

// carryOverSyncNotes writes notes for the logs of a full file, before that file is emptied. If they came afterwards, nothing would show in
// between that these logs were ever synced, and a busy journal might not have room for them for a long time. So like a truncation, they
// ignore the limits on the journal's size.
func (j *journal) carryOverSyncNotes(logs []*Log) error {
	j.queueSyncNotes(logs)
	frame, err := j.reserve(func() (*journalFrame, error) { return j.reserveSyncNotesLocked(j.anyWritableFileLocked) })
	if frame == nil {
		return err
	}
	return j.commit(frame)
}

// syncNote is a note that has yet to be written.
type syncNote struct {
	journalTail            // empty, at the log's synced offset
	epoch       EpochEntry // of the last batch below that offset; the epoch is -1 if it is unknown
}

// syncNote returns the log's present note. ok is false if a start would have no use for it.
func (l *Log) syncNote() (note syncNote, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// After a truncation into a batch, the log ends above its last batch. A start would take the offsets in between for lost.
	synced := journalCursor{offset: min(l.syncedOffset.Load(), l.logEndOffset.Load()-max(l.missing, 0))}
	ok = synced.offset > 0 && !l.TopicID().IsZero() && !l.IsFuture() && l.Err() == nil
	note = syncNote{journalTail{log: l, truncations: l.truncations.Load(), from: synced, to: synced}, EpochEntry{Epoch: -1}}
	if epochs := l.epochs.Load(); epochs != nil {
		for _, e := range slices.Backward(epochs.Entries()) {
			if e.StartOffset < synced.offset {
				note.epoch = e
				break
			}
		}
	}
	return note, ok
}

// writeSyncNotes makes one attempt after each call of noteSyncs. If the journal has no room, the notes wait for the next call, and the
// emptying of files ends with one.
func (j *journal) writeSyncNotes() {
	m := j.dir.manager
	for isDone := false; !isDone; {
		frame, err := j.reserve(func() (*journalFrame, error) { return j.reserveSyncNotesLocked(j.writableFileLocked) })
		if frame != nil {
			err = j.commit(frame)
		}
		if err != nil {
			j.dir.warnRateLimited("write the journal", err)
		}
		if !m.opts.NoBackground {
			_ = pace.SleepUnlessWoken(context.Background(), syncNotePause, m.stopped) // that context never ends
		}
		j.mu.Lock()
		isDone = !j.isNoteDue
		j.isNoting = !isDone
		j.mu.Unlock()
	}
}

// reserveSyncNotesLocked returns a frame with the unwritten notes, or nil if there are none or chooseFile finds no room.
func (j *journal) reserveSyncNotesLocked(chooseFile func() (*journalFile, error)) (*journalFrame, error) {
	j.isNoteDue = false
	maps.DeleteFunc(j.unwrittenNotes, func(l *Log, note syncNote) bool { return note.isOutdated() || l.Err() != nil })
	if len(j.unwrittenNotes) == 0 {
		return nil, nil
	}
	f, err := chooseFile()
	if f == nil {
		return nil, err
	}
	buf := j.newFrameBuffer(int64(len(j.unwrittenNotes)) * (journalRecordSize + journalNoteEpochSize))
	for _, l := range slices.SortedFunc(maps.Keys(j.unwrittenNotes), compareLogs) {
		f.logs[journalKeyOf(l)] = true
		buf = appendSyncNote(buf, journalKeyOf(l), j.unwrittenNotes[l].to.offset, j.unwrittenNotes[l].epoch)
	}
	clear(j.unwrittenNotes)
	return j.reserveLocked(f, buf)
}

func compareLogs(a, b *Log) int {
	return cmp.Or(cmp.Compare(a.partition.Topic, b.partition.Topic), cmp.Compare(a.partition.Partition, b.partition.Partition))
}

// renewSyncNotes is called after records of the logs have been dropped or voided. It notes the logs of which the journal has nothing left.
func (j *journal) renewSyncNotes(logs []*Log) {
	j.noteSyncs(slices.DeleteFunc(logs, j.hasLiveRecords)...)
}

func (r *journalRecord) isSyncNote() bool { return !r.voids && len(r.batches) == 0 && r.lostEnd == 0 }
