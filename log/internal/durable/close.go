package durable

import (
	"errors"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// NeedsNoShutdownWrite reports whether a shutdown has nothing to write for the log. Every change of batches loads the producers.
func (st *State) NeedsNoShutdownWrite() bool {
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	c := st.Files.Epochs.Load()
	return st.Producers.Live == nil && !st.Producers.IsLost && st.IsFlushed() && (st.Files.IsEmpty() || c == nil || c.UnwrittenCount() == 0)
}

// PrepareCleanShutdown completes the log's files for a clean shutdown: the largest timestamp of the active segment gets its
// index entry, and the log gets a producer snapshot at its end. The caller flushes the log.
func (st *State) PrepareCleanShutdown() error {
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	return st.Files.Fail("close", st.prepareCleanShutdownLocked())
}

func (st *State) prepareCleanShutdownLocked() error {
	if err := st.Files.Err(); err != nil {
		return err
	}
	active := st.Files.Segments().Active()
	if active.TimeDirty {
		_, x, err := st.Files.OpenForAppendLocked(active)
		if err != nil {
			return err
		}
		x.MaybeAppendTimeEntry(active)
	}
	if st.Producers.IsLost {
		if _, err := st.Producers.StateLocked(); err != nil {
			return err
		}
	}
	if st.Producers.Live == nil || st.Files.LogEndOffset() == 0 {
		return nil
	}
	st.Producers.Seen.Store(!st.Producers.Live.IsEmpty())
	if err := st.Producers.FlushPendingTxnsLocked(); err != nil {
		return err
	}
	if err := st.Producers.Live.TakeSnapshot(); err != nil {
		return err
	}
	return replay.RemoveStraySnapshots(st.Producers.Live, st.Files.Segments())
}

// RetireLocked voids what the data directory has recorded of a closed log, and renames its directory to end in suffix.
func (st *State) RetireLocked(suffix string) error {
	st.Files.CloseUnloaded()
	if err := st.Files.DataDir.Err(); err != nil {
		return err
	}
	if err := datadir.RetryOnShortage(func() error { return st.Files.DataDir.Progress.InvalidateNote(st.Files.Partition, st.Files.TopicID()) }); err != nil {
		return st.Files.DataDir.Fail("note progress", err)
	}
	// Delete the log even if there is no space to record that in the journal. The stale journal records could be applied
	// to another log only if the replica returns, with the same topic id, before the journal file is emptied.
	if err := st.Dir.Journal.Void(st.JournalKey()); err != nil && !vfs.IsResourceShortage(err) {
		return st.Files.DataDir.Fail("write the journal", err)
	}
	name := datadir.SuffixedName(st.Files.Partition, suffix)
	if err := datadir.RetryOnShortage(func() error { return st.Files.FS.Rename(st.Files.Dir(), filepath.Join(st.Files.DataDir.Path, name)) }); err != nil {
		return st.Files.DataDir.Fail("rename the directory of "+st.Files.Partition.String(), err)
	}
	st.Files.SetDirName(name)
	return nil
}

// RenameFutureToCurrent renames a future log's directory to the plain topic-partition name.
func (st *State) RenameFutureToCurrent() error {
	st.flushMu.Lock() // a flush opens files by their names
	defer st.flushMu.Unlock()
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	st.Files.OpenMu.Lock()
	defer st.Files.OpenMu.Unlock()
	own := filepath.Join(st.Files.DataDir.Path, st.Files.Partition.String())
	if err := st.Files.FS.Rename(st.Files.Dir(), own); err != nil {
		return st.Files.Fail("rename the directory", err)
	}
	if err := st.Files.FS.SyncDir(st.Files.DataDir.Path); err != nil {
		// Undo the rename. The log remains a future log, and must not occupy the name that a later swap needs.
		return st.Files.Fail("rename the directory", errors.Join(err, st.Files.FS.Rename(own, st.Files.Dir())))
	}
	st.Files.SetDirName("")
	if st.Producers.Live != nil {
		st.Producers.Live.SetDir(st.Files.Dir())
	}
	for _, s := range st.Files.Segments() {
		if o := s.Open.Load(); o != nil {
			if x := o.Indexes.Load(); x != nil {
				x.Offsets.SetPath(s.Path(st.Files.Dir(), segment.IndexSuffix))
				x.Times.SetPath(s.Path(st.Files.Dir(), segment.TimeIndexSuffix))
			}
		}
		if x := s.TxnIndex.Load(); x != nil {
			x.SetPath(s.Path(st.Files.Dir(), segment.TxnIndexSuffix))
		}
	}
	return nil
}

// SetSuccessor names the log that is about to replace this one, or nil if the replacement has failed. A log with a
// successor rejects appends and truncations.
func (st *State) SetSuccessor(next *State) {
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	st.Successor = next
}

// ReleaseWaiters is for a log whose batches are all durable in its successor.
func (st *State) ReleaseWaiters() {
	st.Files.Mu.Lock()
	st.raiseSyncedOffsetLocked(st.Files.LogEndOffset())
	st.Files.Mu.Unlock()
	st.NotifyWaiters(nil)
}
