package log

import (
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/recovery"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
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
