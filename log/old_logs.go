package log

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/recovery"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// oldLogOf describes the old log that l is about to become.
func oldLogOf(l *Log, kind datadir.OldLogKind) OldLog {
	end := l.LogEndOffset()
	return OldLog{Kind: kind, DataDir: l.DataDir(), TopicPartition: l.Partition(), TopicID: l.TopicID(),
		StartOffset: l.LocalStartOffset(), HighWatermark: l.HighWatermark(), EndOffset: end, LastEpoch: l.EpochForOffset(end - 1)}
}

// entriesOf returns the checkpoint entries with which a kept or a stale log returns to service.
func entriesOf(old OldLog) datadir.Entries {
	e := datadir.Entries{RecoveryPoint: old.EndOffset, HasRecoveryPoint: true, LogStart: old.StartOffset, HighWatermark: old.HighWatermark, Bounds: old.Bounds}
	if old.Kind == datadir.Stale {
		e.Bounds.RemovedBelow = datadir.UnknownRemoval
	}
	return e
}

// loadOldLog loads a kept or a stale log that has got its name back.
func loadOldLog(l *Log, old OldLog) error {
	_, err := recovery.Load(diskOf(l), recovery.FactsOfOldLog(entriesOf(old)))
	return err
}

// HasFiles reports whether the directory of an old log still exists. An operator may have deleted it.
func (m *Manager) HasFiles(old OldLog) bool {
	_, err := m.opts.FS.Stat(old.Path)
	return err == nil
}

// Asides returns the directories that wait for [Manager.DeleteAside] or [Manager.SaveAside], also from before this start. Any
// goroutine may call it.
func (m *Manager) Asides() []OldLog { return m.node.OldLogs.List(datadir.Aside) }

// DeleteAside deletes a directory whose records the caller has just seen in the object store. After an error it may be called
// again.
func (m *Manager) DeleteAside(aside OldLog) error {
	if err := m.opts.FS.RemoveAll(aside.Path); err != nil {
		return err
	}
	m.node.OldLogs.Remove(aside)
	return nil
}

// SaveAside makes a directory one of [Manager.SavedTails], and returns its new path. After an error it may be called again.
func (m *Manager) SaveAside(aside OldLog) (path string, _ error) {
	saved := aside.AsSaved()
	if err := m.opts.FS.Rename(aside.Path, saved.Path); err != nil && !vfs.IsNotExist(err) {
		return "", err
	}
	if err := m.opts.FS.SyncDir(aside.DataDir); err != nil {
		return "", err
	}
	m.node.OldLogs.Add(saved)
	m.node.OldLogs.Remove(aside)
	return saved.Path, nil
}

// SavedTails returns the directories that [Log.SaveTail] has written, also before this start, and that are still there. They
// are sorted. Any goroutine may call it.
func (m *Manager) SavedTails() (paths []string) {
	for _, saved := range m.node.OldLogs.List(datadir.Saved) {
		if _, err := m.opts.FS.Stat(saved.Path); !vfs.IsNotExist(err) {
			paths = append(paths, saved.Path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// MarkStale takes a follower's log out of service, so that the caller can create an empty one. It cancels a move to another data
// directory, whose copy has the same records. The files become one of [Manager.StaleLogs]. Of incomplete copies only the longest
// stays, and only if it ends above the original log. After an error the log may be closed or still in service.
func (m *Manager) MarkStale(l *Log) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	return m.markStale(l)
}

// markStale is MarkStale for callers that hold m.changing.
func (m *Manager) markStale(l *Log) error {
	if m.Get(l.Partition()) != l {
		return ErrUnknownLog
	}
	if err := m.deleteFuture(l.Partition()); err != nil {
		return err
	}
	defer m.node.Cleaner.PauseFor(l.Partition())()
	if err := l.Flush(); err != nil { // restoreStale relies on it
		return err
	}

	// The next log has the same name and topic id, so neither the journal nor the cleaner's checkpoint may outlive this one.
	filesOf(l).Mu.Lock()
	err := diskOf(l).SyncAndVoidJournalLocked()
	filesOf(l).Mu.Unlock()
	if err == nil {
		err = m.node.Cleaner.RemoveCheckpoint(l.DataDir(), l.Partition())
	}
	if err != nil {
		return filesOf(l).Fail("set aside the log", err)
	}
	stale := oldLogOf(l, datadir.Stale)
	earlier := slices.DeleteFunc(m.StaleLogsOf(l), OldLog.IsReplaced)
	if len(earlier) > 0 {
		stale.State = datadir.StaleAttempt
	}
	m.unregisterLog(m.logs, l.Partition())
	if slices.ContainsFunc(earlier, func(s OldLog) bool { return s.EndOffset >= stale.EndOffset }) {
		return m.closeAndRenameLog(datadir.DeleteSuffix, l)
	}
	if err := m.closeAndRenameLog(stale.Suffix(), l); err != nil {
		return err
	}
	stale.Path = l.Dir()
	m.node.OldLogs.Add(stale)
	for _, shorter := range slices.DeleteFunc(earlier, isOriginal) {
		_ = m.DeleteStale(shorter) // after an error it stays until the copy is complete
	}
	return nil
}

func isOriginal(stale OldLog) bool { return stale.State == datadir.StaleOriginal }

// MarkCaughtUp records durably that a follower's log has reached its leader's high watermark. Its stale logs never return to
// service afterwards. After an error it must be called again.
func (m *Manager) MarkCaughtUp(l *Log) error {
	if len(m.StaleLogsOf(l)) == 0 {
		return nil
	}
	if err := l.Flush(); err != nil {
		return err
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.Get(l.Partition()) != l {
		return ErrUnknownLog
	}
	for _, stale := range m.StaleLogsOf(l) {
		d := m.dirAt(stale.DataDir)
		if d.Err() != nil {
			continue // the copy has moved away from a data directory that is offline now
		}
		if !stale.IsReplaced() {
			replaced := stale
			replaced.State = datadir.StaleReplaced
			replaced.Path = strings.TrimSuffix(stale.Path, stale.Suffix()) + replaced.Suffix()
			if err := m.renameStale(stale, filepath.Base(replaced.Path)); err != nil {
				return err
			}
			m.node.OldLogs.Add(replaced)
		}
		if err := m.opts.FS.SyncDir(d.Path); err != nil {
			return d.Fail("sync the new name of a stale log", err)
		}
	}
	return nil
}

// LogForLeader returns the log with which a replica begins to lead. That is l, unless l is an incomplete copy: then the original
// log takes its place. Stale logs that the result does not cover are saved. After an error l may be closed or still in service.
func (m *Manager) LogForLeader(l *Log) (*Log, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	stales := m.StaleLogsOf(l)
	// The state alone does not show that the copy is incomplete. A crash can come between its last append and MarkCaughtUp, and
	// the first fetch after the restart lets it join the ISR.
	if i := slices.IndexFunc(stales, isOriginal); i >= 0 && (diskOf(l).EndsBelowBounds() || l.LogEndOffset() < stales[i].EndOffset) {
		err := m.markStale(l)
		if err == nil {
			l, err = m.restoreStale(stales[i], l.Partition(), l.Config())
		}
		if err != nil {
			return nil, err
		}
		m.opts.Logger.Warn("replica leads with its old log, because the new copy is incomplete", "partition", l.Partition(), "logEndOffset", l.LogEndOffset())
	}
	for _, stale := range m.StaleLogsOf(l) {
		d := m.dirAt(stale.DataDir)
		if isCovered, _ := l.Covers(stale); isCovered || d.Err() != nil {
			continue
		}
		if err := m.SaveStale(stale); err != nil {
			return nil, d.Fail("save a stale log", err)
		}
	}
	return l, nil
}

// restoreStale puts a stale log back in service. The caller holds m.changing, and the partition has no log.
func (m *Manager) restoreStale(stale OldLog, tp protocol.TopicPartition, cfg *Config) (*Log, error) {
	d := m.dirAt(stale.DataDir)
	if err := d.purgeDeletedFromCheckpoints(tp); err != nil {
		return nil, err
	}
	l := d.newLog(tp, "", cfg)
	err := m.node.Cleaner.SetCheckpoint(d.Path, tp, 0) // so that recovery knows that the gaps in the log are not losses
	if err == nil {
		err = m.opts.FS.Rename(stale.Path, l.Dir())
	}
	if err != nil {
		return nil, d.Fail("restore the old log of "+tp.String(), err)
	}
	err = loadOldLog(l, stale)
	if err == nil {
		err = d.FlushInactiveLogs(context.Background(), []*durable.State{diskOf(l)}, durable.SharedSyncFrom, nil)
	}
	if err == nil {
		m.mu.Lock()
		m.logs[tp] = l
		m.mu.Unlock()
		err = d.StoreCheckpoints() // also syncs the name of the directory
	}
	if err != nil {
		m.unregisterLog(m.logs, tp)
		d.markDeleted(tp)
		filesOf(l).CloseAndAwaitOpens()
		filesOf(l).Mu.Lock()
		filesOf(l).CloseUnloaded()
		filesOf(l).Mu.Unlock()
		undoErr := datadir.RetryOnShortage(func() error { return m.opts.FS.Rename(l.Dir(), stale.Path) })
		return nil, d.Fail("load the old log of "+tp.String(), errors.Join(err, undoErr))
	}
	d.logCount.Add(1)
	m.node.OldLogs.Remove(stale)
	return l, nil
}

// StaleLogsOf returns those of [Manager.StaleLogs] that belong to the partition of l.
func (m *Manager) StaleLogsOf(l *Log) []OldLog {
	return m.node.OldLogs.Of(datadir.Stale, l.TopicID(), l.Partition())
}

// StaleLogs returns the logs that wait for [Manager.DeleteStale] or [Manager.SaveStale], also from before this start. Any
// goroutine may call it.
func (m *Manager) StaleLogs() []OldLog { return m.node.OldLogs.List(datadir.Stale) }

// DeleteStale deletes a stale log in the background. After an error it may be called again.
func (m *Manager) DeleteStale(stale OldLog) error {
	name := datadir.SuffixedName(stale.TopicPartition, datadir.DeleteSuffix)
	if err := m.renameStale(stale, name); err != nil {
		return err
	}
	m.dirAt(stale.DataDir).scheduleRemoval(stale.TopicPartition, name)
	wake(m.kick)
	return nil
}

// SaveStale makes a stale log one of [Manager.SavedTails]. After an error it may be called again.
func (m *Manager) SaveStale(stale OldLog) error {
	saved := stale.AsSaved()
	if err := m.renameStale(stale, filepath.Base(saved.Path)); err != nil {
		return err
	}
	m.node.OldLogs.Add(saved)
	m.opts.Logger.Error("saved another log of a partition, because the log in service may lack its records", "partition", stale.TopicPartition,
		"savedTo", saved.Path)
	return nil
}

// renameStale renames a stale log and takes it off the list. It needs no sync: if a crash undoes the rename, the log is listed again.
func (m *Manager) renameStale(stale OldLog, name string) error {
	err := m.opts.FS.Rename(stale.Path, filepath.Join(stale.DataDir, name))
	if err != nil && !vfs.IsNotExist(err) {
		m.dirAt(stale.DataDir).WarnRateLimited("rename a stale log", err)
		return err
	}
	m.node.OldLogs.Remove(stale)
	return nil
}
