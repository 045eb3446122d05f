package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/protocol"
)

// dirFor chooses the directory of a new log: the one that hint names by path or id, or
// the one with the fewest logs among those that have room.
func (m *Manager) dirFor(hint string) (*dataDir, error) {
	live := m.live()
	if len(live) == 0 {
		return nil, m.dirs[0].err()
	}
	if hint == "" {
		return slices.MinFunc(live, func(a, b *dataDir) int {
			if aFull, bFull := a.space.refusal.Load() != nil, b.space.refusal.Load() != nil; aFull != bFull {
				if aFull {
					return 1
				}
				return -1
			}
			return compareInt64(a.logCount.Load(), b.logCount.Load())
		}), nil
	}
	for _, d := range m.dirs {
		if d.path == hint || !d.id.IsZero() && d.id.String() == hint {
			return d, d.err()
		}
	}
	return nil, protocol.Errorf(protocol.ErrLogDirNotFound, "there is no data directory %s", hint)
}

func (m *Manager) creatingLock(tp protocol.TopicPartition) *sync.Mutex {
	h := uint32(tp.Partition)
	for i := range len(tp.Topic) {
		h = h*31 + uint32(tp.Topic[i])
	}
	return &m.creating[h%uint32(len(m.creating))]
}

// Create returns the log of a partition and creates it if it does not exist. A new log goes into the data directory
// dirHint (a path or a directory id) or, if dirHint is empty, into the one with the fewest logs. A nil cfg selects the
// default settings. If the log exists with another topic id, the error is INCONSISTENT_TOPIC_ID.
func (m *Manager) Create(tp protocol.TopicPartition, topicID protocol.UUID, cfg *Config, dirHint string) (*Log, error) {
	lock := m.creatingLock(tp)
	lock.Lock()
	defer lock.Unlock()
	if l := m.Get(tp); l != nil {
		if err := l.SetTopicID(topicID); err != nil {
			return nil, err
		}
		if cfg != nil {
			l.SetConfig(cfg)
		}
		return l, l.Err()
	}
	m.mu.RLock()
	broken := m.broken[tp]
	m.mu.RUnlock()
	if broken != nil {
		return nil, broken
	}
	d, err := m.dirFor(dirHint)
	if err != nil {
		return nil, err
	}
	l := m.newLog(tp, d.home)
	if cfg != nil {
		l.SetConfig(cfg)
	}
	if err := d.forgetDeleted(tp); err != nil {
		return nil, err
	}
	if err := m.createDir(l, topicID); err != nil {
		return nil, err
	}
	d.logCount.Add(1)
	m.mu.Lock()
	m.logs[tp] = l
	m.mu.Unlock()
	return l, nil
}

// createDir creates the directory of a new log and its partition.metadata. The segment files are created with the first
// batch. Nothing is synced: if a power cut loses these files, the broker creates them again.
func (m *Manager) createDir(l *Log, topicID protocol.UUID) error {
	dir := l.Dir()
	err := m.opts.FS.Mkdir(dir, 0o755)
	if err != nil {
		if info, statErr := m.opts.FS.Stat(dir); statErr != nil || !info.IsDir() {
			return l.creationError("create the directory", err)
		}
		if err := m.setAsideLeftover(l); err != nil {
			return l.creationError("create the directory", err)
		}
	}
	if !topicID.IsZero() {
		if err := writeWholeFile(m.opts.FS, filepath.Join(dir, PartitionMetadataName), AppendPartitionMetadata(nil, topicID), false); err != nil {
			return l.creationError("write partition.metadata", err)
		}
		l.storeTopicID(topicID)
	}
	now := m.nowMs()
	s := newSegment(0, now)
	s.jitter, s.inNewDir = m.jitter(l.Config()), err == nil
	l.segments.Store(&segmentList{s})
	l.lastFlushMs.Store(now)
	return nil
}

// creationError returns the error for a log that could not be created. The log is not in use yet, so only its data
// directory can go offline.
func (l *Log) creationError(op string, err error) error {
	return l.location.Load().dir.fail(op+" of "+l.partition.String(), err)
}

// setAsideLeftover handles a directory that already exists where a new log is to be created. A directory without segments
// was left by a power cut or an error, and is reused. A directory with segments belongs to a deleted log that could not be
// renamed at the time, and is renamed as a stray.
func (m *Manager) setAsideLeftover(l *Log) error {
	files, err := m.opts.FS.ReadDir(l.Dir())
	if err != nil {
		return err
	}
	for _, f := range files {
		if _, _, ok := parseSegmentName(f.Name()); !ok && f.Name() != LeaderEpochCheckpointName {
			continue
		}
		name := filepath.Join(l.DataDir(), suffixedName(l.partition, straySuffix))
		m.opts.Logger.Warn("Found existing files in the place of a new log, setting them aside", "partition", l.partition, "dir", l.Dir(), "renamedTo", name)
		if err := m.opts.FS.Rename(l.Dir(), name); err != nil {
			return err
		}
		return m.opts.FS.Mkdir(l.Dir(), 0o755)
	}
	return nil
}

// Delete immediately closes a partition's log and its future log, if any. The files are removed after
// file.delete.delay.ms.
func (m *Manager) Delete(tp protocol.TopicPartition) error {
	lock := m.creatingLock(tp)
	lock.Lock()
	defer lock.Unlock()
	m.mu.Lock()
	l := m.logs[tp]
	if broken := m.broken[tp]; l == nil && broken != nil {
		l = broken.log // delete it too, or every start would find it again
	}
	delete(m.logs, tp)
	delete(m.broken, tp)
	m.mu.Unlock()
	if err := m.deleteFuture(tp); err != nil && err != ErrUnknownLog {
		// The future log's data directory may have failed. Delete the current log anyway.
		m.opts.Logger.Error("Cannot delete the future log of a deleted partition", "partition", tp, "err", err)
	}
	if l == nil {
		for _, d := range m.live() {
			d.noteDeleted(tp) // a checkpoint may have an entry for it
		}
		return ErrUnknownLog
	}
	defer m.pauseCleaning(tp)()
	err := m.retire(l, deleteSuffix)
	if m.cleaner != nil {
		err = errors.Join(err, m.cleaner.RemoveCheckpoint(l.DataDir(), tp))
	}
	return err
}

// DeleteFuture deletes a partition's future log, which cancels its move to another data directory.
func (m *Manager) DeleteFuture(tp protocol.TopicPartition) error {
	lock := m.creatingLock(tp)
	lock.Lock()
	defer lock.Unlock()
	return m.deleteFuture(tp)
}

// deleteFuture is DeleteFuture for callers that hold the partition's creatingLock.
func (m *Manager) deleteFuture(tp protocol.TopicPartition) error {
	if m.Future(tp) != nil {
		defer m.resumeCleaning(tp)
	}
	return m.takeOut(m.futures, tp, deleteSuffix)
}

// takeOut removes a log from list and retires it. The caller holds the partition's creatingLock.
func (m *Manager) takeOut(list map[protocol.TopicPartition]*Log, tp protocol.TopicPartition, suffix string) error {
	m.mu.Lock()
	l := list[tp]
	delete(list, tp)
	m.mu.Unlock()
	if l == nil {
		return ErrUnknownLog
	}
	return m.retire(l, suffix)
}

// MarkStray takes a log that is not in the cluster metadata out of service. Its files are kept, in a directory that is
// renamed to end in -stray.
func (m *Manager) MarkStray(tp protocol.TopicPartition) error {
	lock := m.creatingLock(tp)
	lock.Lock()
	defer lock.Unlock()
	defer m.pauseCleaning(tp)()
	if m.cleaner != nil {
		// Remove the cleaner checkpoint. It would be wrong for a new log of the same partition, which is not compacted
		// yet.
		if l := m.Get(tp); l != nil {
			if err := m.cleaner.RemoveCheckpoint(l.DataDir(), tp); err != nil {
				m.opts.Logger.Warn("Cleaner checkpoint of a stray log was not removed", "partition", tp, "err", err)
			}
		}
	}
	return m.takeOut(m.logs, tp, straySuffix)
}

// suffixedName returns the directory name for a log that is not current: topic-partition, a dot, a unique id and the
// suffix. The topic is shortened if necessary to keep the name within 255 characters.
func suffixedName(tp protocol.TopicPartition, suffix string) string {
	id := protocol.NewUUID()
	end := fmt.Sprintf("-%d.%x%s", tp.Partition, id[:], suffix)
	return tp.Topic[:min(len(tp.Topic), 255-len(end))] + end
}

// retire closes a log that has been removed from all lists and renames its directory. If the log is to be deleted, it
// also schedules the removal of that directory.
func (m *Manager) retire(l *Log, suffix string) error {
	loc := l.location.Load()
	loc.dir.logCount.Add(-1)
	loc.dir.noteDeleted(l.partition)
	l.noMoreFiles()
	l.mu.Lock()
	err := l.retireLocked(suffix)
	next := l.successor
	waiters := l.takeWaitersLocked(func(durableWaiter) bool { return true })
	l.mu.Unlock()
	for _, w := range waiters {
		if next != nil {
			next.WaitDurable(w.offset, w.done)
		} else {
			w.done(ErrClosed)
		}
	}
	if err != nil {
		return err
	}
	if suffix == deleteSuffix {
		loc.dir.deletions.add(deletion{due: m.opts.Now().Add(l.config.Load().FileDeleteDelay), log: l})
		m.wakeBackground()
	} else {
		m.mu.Lock()
		m.strays = append(m.strays, l)
		m.mu.Unlock()
	}
	return nil
}

// noMoreFiles closes the log, and waits until none of its files is being opened or created. After that, another log may
// reuse the directory's name.
func (l *Log) noMoreFiles() {
	l.mu.Lock()
	l.openMu.Lock()
	l.closed.Store(true)
	l.openMu.Unlock()
	l.mu.Unlock()
	if c := l.epochs.Load(); c != nil {
		c.retire()
	}
}

func (l *Log) retireLocked(suffix string) error {
	loc := l.location.Load()
	err := loc.dir.err()
	l.truncating.Store(true) // prevents further progress notes
	for _, s := range *l.segments.Load() {
		if o := s.open.Load(); o != nil {
			o.indexes.Store(nil) // the log is retired, so its indexes need not be completed
		}
		l.closeSegmentLocked(s)
	}
	if err != nil {
		return err
	}
	if err := insist(func() error { return loc.dir.progress.forget(l) }); err != nil {
		return loc.dir.fail("note progress", err)
	}
	// Delete the log even if there is no space to record that in the journal. The stale journal records could be applied
	// to another log only if the replica returns, with the same topic id, before the journal file is emptied.
	if err := loc.dir.journal.forget(l); err != nil && !isShortage(err) {
		return loc.dir.fail("write the journal", err)
	}
	name := suffixedName(l.partition, suffix)
	if err := insist(func() error { return l.fs().Rename(l.Dir(), filepath.Join(loc.dir.path, name)) }); err != nil {
		return loc.dir.fail("rename the directory of "+l.partition.String(), err)
	}
	l.location.Store(&location{dir: loc.dir, name: name})
	loc.dir.renamed.Store(true)
	l.manager.wakeBackground()
	return nil
}
