package durable

import (
	"cmp"
	"iter"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
)

// progressNote returns the current note of the log. The note's epochs share memory with the epoch cache and must not be
// modified.
func (st *State) progressNote() datadir.ProgressNote {
	segments, end, size := st.Files.SegmentsAndEnd()
	n := datadir.ProgressNote{
		Partition: st.Files.Partition, TopicID: st.Files.TopicID(), LogEndOffset: end,
		Base: segments.Active().BaseOffset, Size: size, NoProducers: !st.Producers.Seen.Load(),
	}
	for i := 0; i < len(segments) && !n.NoProducers; i++ {
		if x := segments[i].TxnIndex.Load(); x != nil {
			n.AbortCount += x.Count()
		}
	}
	if st.Producers.HasPendingTxns.Load() {
		n.Base = -1 // a start that believed the note would not rebuild the transaction index
	}
	if c := st.Files.Epochs.Load(); c != nil {
		entries := c.Entries()
		n.Epochs = entries[max(0, len(entries)-datadir.ProgressEpochs):]
	}
	return n
}

// QueueForProgressNote makes the next [Shared.WriteProgress] record how far the log has been written.
func (st *State) QueueForProgressNote() {
	if st.dirty.Load() || st.dirty.Swap(true) {
		return
	}
	st.Dir.dirtyMu.Lock()
	defer st.Dir.dirtyMu.Unlock()
	st.Dir.dirty = append(st.Dir.dirty, st)
}

// WriteProgress writes a progress note for each log that has changed, and returns how many those are.
func (d *Shared) WriteProgress() (changed int) {
	dirty := d.takeProgressNoteQueue()
	if d.Err() != nil || len(dirty) == 0 {
		return 0
	}
	var err error
	for _, l := range dirty {
		if l.Producers.SnapshotDue() {
			l.Producers.TakeSnapshot()
		}
		epochsErr := l.writeEpochsIfLagging()
		err = cmp.Or(err, epochsErr)
	}
	switch {
	case err != nil:
	case d.Progress.NeedsRewrite():
		err = d.Progress.Rewrite(progressNotesOf(slices.DeleteFunc(d.owner.States(), (*State).IsFlushed)))
	default:
		err = d.Progress.AddNotes(progressNotesOf(dirty))
	}
	if err != nil {
		for _, l := range dirty {
			l.QueueForProgressNote()
		}
		_ = d.Fail("note progress", err)
	}
	return len(dirty)
}

// RestartProgress replaces the progress notes of the last process. All logs must have been checked and synced.
func (d *Shared) RestartProgress() error {
	return d.Progress.Restart(progressNotesOf(slices.DeleteFunc(d.owner.States(), func(l *State) bool { return l.Files.IsEmpty() })))
}

// progressNotesOf leaves out the logs whose files are in an unknown state. One that is being truncated gets its note later.
func progressNotesOf(logs []*State) iter.Seq[datadir.ProgressNote] {
	return func(yield func(datadir.ProgressNote) bool) {
		for _, l := range logs {
			switch {
			case l.Files.Failure.Load() != nil:
			case !l.Files.Truncating.Load():
				if !yield(l.progressNote()) {
					return
				}
			case !l.Files.Closed.Load():
				l.QueueForProgressNote()
			}
		}
	}
}

// takeProgressNoteQueue returns the logs that QueueForProgressNote has queued, and empties the queue.
func (d *Shared) takeProgressNoteQueue() []*State {
	d.dirtyMu.Lock()
	defer d.dirtyMu.Unlock()
	dirty := d.dirty
	d.dirty = nil
	for _, l := range dirty {
		l.dirty.Store(false)
	}
	return dirty
}

// writeEpochsIfLagging writes the leader epoch file if too many epochs are missing from it. Recovery needs every epoch to be
// either in that file or in the log's progress note, and a note holds only the newest datadir.ProgressEpochs epochs. So the file is
// written once it lacks more than half that number.
func (st *State) writeEpochsIfLagging() error {
	c := st.Files.Epochs.Load()
	if c == nil || st.Files.Failure.Load() != nil || c.UnwrittenCount() <= datadir.ProgressEpochs/2 {
		return nil
	}
	return c.Write(st.Files.FS, st.Files.Dir(), true)
}
