package journal

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/protocol"
)

// After a power cut, a start cuts a log at a bad batch that is not known to have been synced. The recovery point can be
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

// SyncNote is a note that has yet to be written.
type SyncNote struct {
	Partition protocol.TopicPartition
	Offset    int64                 // the log's own files are synced up to it
	Epoch     checkpoint.EpochEntry // of the last batch below that offset; the epoch is -1 if it is unknown
	// IsOutdated reports whether the log may have been truncated or closed since. It is called with the journal's lock held.
	IsOutdated func() bool
}

// OnOwnSync is called after a log has synced its own files. A broker with only bulk writes adds nothing but notes to the journal, so this
// also empties the full files.
func (j *Journal) OnOwnSync(l Member) {
	j.AddSyncNotes(l)
	j.StartEmptying()
}

// AddSyncNotes writes sync notes for logs in the background. The caller holds no log's lock.
func (j *Journal) AddSyncNotes(logs ...Member) {
	j.queueSyncNotes(logs)
	j.mu.Lock()
	starts := !j.isWritingNotes && len(j.unwrittenNotes) > 0
	j.isWritingNotes, j.isNoteDue = j.isWritingNotes || starts, true
	j.mu.Unlock()
	if starts {
		j.dir.GoUnlessNoBackground(j.writeSyncNotes)
	}
}

func (j *Journal) queueSyncNotes(logs []Member) {
	for _, l := range logs {
		if note, ok := l.SyncNote(); ok {
			j.mu.Lock()
			j.unwrittenNotes[l] = note
			j.mu.Unlock()
		}
	}
}

// carryOverSyncNotes writes notes for the logs of a full file, before that file is emptied. If they came afterwards, nothing would show in
// between that these logs were ever synced, and a busy journal might not have room for them for a long time. So like a truncation, they
// ignore the limits on the journal's size.
func (j *Journal) carryOverSyncNotes(logs []Member) error {
	j.queueSyncNotes(logs)
	frame, err := j.reserve(func() (*Frame, error) { return j.reserveSyncNotesLocked(j.anyWritableFileLocked) })
	if frame == nil {
		return err
	}
	return j.Commit(frame)
}

// writeSyncNotes makes one attempt after each call of AddSyncNotes. If the journal has no room, the notes wait for the next call, and the
// emptying of files ends with one.
func (j *Journal) writeSyncNotes() {
	for isDone := false; !isDone; {
		frame, err := j.reserve(func() (*Frame, error) { return j.reserveSyncNotesLocked(j.writableFileLocked) })
		if frame != nil {
			err = j.Commit(frame)
		}
		if err != nil {
			j.dir.WarnRateLimited("write the journal", err)
		}
		if !j.dir.NoBackground {
			_ = pace.SleepUnlessWoken(context.Background(), syncNotePause, j.dir.Stopped) // that context never ends
		}
		j.mu.Lock()
		isDone = !j.isNoteDue
		j.isWritingNotes = !isDone
		j.mu.Unlock()
	}
}

// reserveSyncNotesLocked returns a frame with the unwritten notes, or nil if there are none or chooseFile finds no room.
func (j *Journal) reserveSyncNotesLocked(chooseFile func() (*journalFile, error)) (*Frame, error) {
	j.isNoteDue = false
	maps.DeleteFunc(j.unwrittenNotes, func(_ Member, note SyncNote) bool { return note.IsOutdated() })
	if len(j.unwrittenNotes) == 0 {
		return nil, nil
	}
	f, err := chooseFile()
	if f == nil {
		return nil, err
	}
	buf := j.NewFrameBuffer(int64(len(j.unwrittenNotes)) * (RecordSize + journalNoteEpochSize))
	byPartition := func(a, b Member) int {
		return datadir.ComparePartitions(j.unwrittenNotes[a].Partition, j.unwrittenNotes[b].Partition)
	}
	for _, l := range slices.SortedFunc(maps.Keys(j.unwrittenNotes), byPartition) {
		f.logs[l.JournalKey()] = true
		buf = appendSyncNote(buf, l.JournalKey(), j.unwrittenNotes[l].Offset, j.unwrittenNotes[l].Epoch)
	}
	clear(j.unwrittenNotes)
	return j.reserveLocked(f, buf)
}

// RenewSyncNotes is called after records of the logs have been dropped or voided. It writes notes for the logs of which the journal has nothing left.
func (j *Journal) RenewSyncNotes(logs []Member) {
	j.AddSyncNotes(slices.DeleteFunc(logs, func(l Member) bool { return j.HasLiveRecords(l.JournalKey()) })...)
}
