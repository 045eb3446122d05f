package log

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A follower that may have missed a tombstone or a transaction marker copies its log again. Until the copy is complete, the old
// log stays whole in a directory named
//
//	<topic>-<partition>.<random>stale<start offset>x<high watermark>x<end offset>x<last leader epoch>x<state>-stray
//
// One rename puts it there, so a crash leaves the old log in service or out of it, and never a part of it.

const (
	staleWord   = "stale"
	staleFormat = staleWord + "%dx%dx%dx%dx%d" + straySuffix
)

// staleState says what a stale log is still good for. The numbers are in the names of directories.
type staleState int

const (
	staleOriginal staleState = iota // it returns to service if the replica must lead with an incomplete copy
	staleAttempt                    // it is an incomplete copy that was to replace the original
	staleReplaced                   // the copy has caught up with a leader, so it may have joined the ISR and acknowledged records
)

// StaleLog is the old log of a replica that copies its partition again.
type StaleLog struct {
	Path      string
	Partition protocol.TopicPartition // after a restart, a very long topic name is cut short
	TopicID   protocol.UUID

	start, highWatermark, end int64
	lastEpoch                 int32 // the leader epoch of the last record, or -1
	state                     staleState
	dir                       *dataDir
}

func (s StaleLog) suffix() string {
	return fmt.Sprintf(staleFormat, s.start, s.highWatermark, s.end, s.lastEpoch, s.state)
}

func (s StaleLog) isOriginal() bool { return s.state == staleOriginal }

// IsReplaced reports whether [Manager.MarkCaughtUp] has been called for the copy.
func (s StaleLog) IsReplaced() bool { return s.state == staleReplaced }

// IsCoveredBy reports whether the copy l has each record of the stale log, or a record that cancels it. Offsets alone cannot show
// that, because the newer value of a key may lie anywhere in the leader's log.
func (s StaleLog) IsCoveredBy(l *Log) bool {
	return s.IsReplaced() && !l.endsBelowBounds() && l.DivergingOffset(s.lastEpoch, s.end) >= s.end
}

// IsDurableIn reports whether a copy that covers the stale log would also do so after a power cut.
func (s StaleLog) IsDurableIn(l *Log) bool {
	return l.DurableOffset() >= max(s.end, l.cleanBelow.Load(), l.removedBelow.Load())
}

// endsBelowBounds reports whether the log is known to lack records that its sources had.
func (l *Log) endsBelowBounds() bool {
	return l.IsPartialCopy() || l.LogEndOffset() < l.removedBelow.Load()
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
	if m.Get(l.partition) != l {
		return ErrUnknownLog
	}
	if err := m.deleteFuture(l.partition); err != nil && err != ErrUnknownLog { //nolint:errorlint // only the bare error means that there is no future log
		return err
	}
	defer m.pauseCleaning(l.partition)()
	if err := l.Flush(); err != nil { // restoreStale relies on it
		return err
	}

	// The next log has the same name and topic id, so neither the journal nor the cleaner's checkpoint may outlive this one.
	l.mu.Lock()
	err := l.syncAndVoidJournalLocked()
	l.mu.Unlock()
	if err == nil && m.cleaner != nil {
		err = m.cleaner.RemoveCheckpoint(l.DataDir(), l.partition)
	}
	if err != nil {
		return l.fail("set aside the log", err)
	}
	end := l.LogEndOffset()
	stale := StaleLog{
		Partition: l.partition, TopicID: l.TopicID(), dir: l.location.Load().dir,
		start: l.LocalStartOffset(), highWatermark: l.HighWatermark(), end: end, lastEpoch: l.EpochForOffset(end - 1),
	}
	earlier := slices.DeleteFunc(m.StaleLogsOf(l), StaleLog.IsReplaced)
	if len(earlier) > 0 {
		stale.state = staleAttempt
	}
	m.unregisterLog(m.logs, l.partition)
	if slices.ContainsFunc(earlier, func(s StaleLog) bool { return s.end >= end }) {
		return m.closeAndRenameLogs(deleteSuffix, l)
	}
	if err := m.closeAndRenameLogs(stale.suffix(), l); err != nil {
		return err
	}
	stale.Path = l.Dir()
	m.noteStale(stale)
	for _, shorter := range slices.DeleteFunc(earlier, StaleLog.isOriginal) {
		_ = m.DeleteStale(shorter) // after an error it stays until the copy is complete
	}
	return nil
}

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
	if m.Get(l.partition) != l {
		return ErrUnknownLog
	}
	for _, stale := range m.StaleLogsOf(l) {
		if stale.dir.err() != nil {
			continue // the copy has moved away from a data directory that is offline now
		}
		if !stale.IsReplaced() {
			replaced := stale
			replaced.state = staleReplaced
			replaced.Path = strings.TrimSuffix(stale.Path, stale.suffix()) + replaced.suffix()
			if err := m.renameStale(stale, filepath.Base(replaced.Path)); err != nil {
				return err
			}
			m.noteStale(replaced)
		}
		if err := m.opts.FS.SyncDir(stale.dir.path); err != nil {
			return stale.dir.fail("sync the new name of a stale log", err)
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
	if i := slices.IndexFunc(stales, StaleLog.isOriginal); i >= 0 && (l.endsBelowBounds() || l.LogEndOffset() < stales[i].end) {
		err := m.markStale(l)
		if err == nil {
			l, err = m.restoreStale(stales[i], l.partition, l.Config())
		}
		if err != nil {
			return nil, err
		}
		m.opts.Logger.Warn("replica leads with its old log, because the new copy is incomplete", "partition", l.partition, "logEndOffset", l.LogEndOffset())
	}
	for _, stale := range m.StaleLogsOf(l) {
		if stale.IsCoveredBy(l) || stale.dir.err() != nil {
			continue
		}
		if err := m.SaveStale(stale); err != nil {
			return nil, stale.dir.fail("save a stale log", err)
		}
	}
	return l, nil
}

// restoreStale puts a stale log back in service. The caller holds m.changing, and the partition has no log.
func (m *Manager) restoreStale(stale StaleLog, tp protocol.TopicPartition, cfg *Config) (*Log, error) {
	d := stale.dir
	if err := d.purgeDeletedFromCheckpoints(tp); err != nil {
		return nil, err
	}
	l := m.newLog(tp, d.home)
	l.SetConfig(cfg)
	var err error
	if m.cleaner != nil {
		err = m.cleaner.setCheckpoint(d.path, tp, 0) // so that recovery knows that the gaps in the log are not losses
	}
	if err == nil {
		err = m.opts.FS.Rename(stale.Path, l.Dir())
	}
	if err != nil {
		return nil, d.fail("restore the old log of "+tp.String(), err)
	}
	load := logLoad{
		log: l, dir: l.Dir(), recoveryPoint: stale.end, logStart: stale.start, highWatermark: stale.highWatermark, lostMemory: true, compacted: true,
	}
	err = load.run()
	if err == nil {
		l.loadBounds(CompactionBounds{RemovedBelow: unknownRemoval})
		err = d.flushInactiveLogs(context.Background(), []*Log{l}, sharedSyncFrom, func(_ *Log, err error) error { return err })
	}
	if err == nil {
		m.mu.Lock()
		m.logs[tp] = l
		m.mu.Unlock()
		err = d.writeCheckpoints() // also syncs the name of the directory
	}
	if err != nil {
		m.unregisterLog(m.logs, tp)
		d.noteDeleted(tp)
		l.closeAndAwaitOpens()
		l.mu.Lock()
		l.closeUnloaded()
		l.mu.Unlock()
		undoErr := retryOnShortage(func() error { return m.opts.FS.Rename(l.Dir(), stale.Path) })
		return nil, d.fail("load the old log of "+tp.String(), errors.Join(err, undoErr))
	}
	d.logCount.Add(1)
	m.forgetStale(stale)
	return l, nil
}

// StaleLogsOf returns those of [Manager.StaleLogs] that belong to the partition of l.
func (m *Manager) StaleLogsOf(l *Log) (stales []StaleLog) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	for _, stale := range m.staleLogs {
		if stale.isOf(l) {
			stales = append(stales, stale)
		}
	}
	return stales
}

func (s StaleLog) isOf(l *Log) bool {
	hasSameTopic := s.TopicID == l.TopicID() && (!s.TopicID.IsZero() || s.Partition.Topic == l.partition.Topic)
	return hasSameTopic && s.Partition.Partition == l.partition.Partition
}

// loadStale describes a stray directory, and reports whether it is a stale log.
func (d *dataDir) loadStale(name string, tp protocol.TopicPartition) (stale StaleLog, isStale bool) {
	stale = StaleLog{Path: filepath.Join(d.path, name), Partition: tp, dir: d}
	at := strings.LastIndex(name, staleWord)
	if at < strings.LastIndexByte(name, '.') {
		return stale, false
	}
	if _, err := fmt.Sscanf(name[at:], staleFormat, &stale.start, &stale.highWatermark, &stale.end, &stale.lastEpoch, &stale.state); err != nil {
		return stale, false
	}
	var err error
	stale.TopicID, err = checkpoint.ReadPartitionMetadata(d.manager.opts.FS, stale.Path)
	return stale, err == nil || isNotExist(err)
}

func (m *Manager) noteStale(stale StaleLog) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	m.staleLogs = append(m.staleLogs, stale)
}

// StaleLogs returns the logs that wait for [Manager.DeleteStale] or [Manager.SaveStale], also from before this start. Any
// goroutine may call it.
func (m *Manager) StaleLogs() []StaleLog {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	return slices.Clone(m.staleLogs)
}

// DeleteStale deletes a stale log in the background. After an error it may be called again.
func (m *Manager) DeleteStale(stale StaleLog) error {
	name := suffixedName(stale.Partition, deleteSuffix)
	if err := m.renameStale(stale, name); err != nil {
		return err
	}
	stale.dir.scheduleRemoval(stale.Partition, name)
	m.wakeBackground()
	return nil
}

// SaveStale makes a stale log one of [Manager.SavedTails]. After an error it may be called again.
func (m *Manager) SaveStale(stale StaleLog) error {
	name := filepath.Base(stale.Path)
	id := strings.LastIndexByte(name, '.') + 1
	name = name[:id] + savedTailPrefix + name[id:strings.LastIndex(name, staleWord)] + straySuffix
	if err := m.renameStale(stale, name); err != nil {
		return err
	}
	path := filepath.Join(stale.dir.path, name)
	m.noteSavedTail(path)
	m.opts.Logger.Error("saved another log of a partition, because the log in service may lack its records", "partition", stale.Partition, "savedTo", path)
	return nil
}

// renameStale renames a stale log and takes it off the list. It needs no sync: if a crash undoes the rename, the log is listed again.
func (m *Manager) renameStale(stale StaleLog, name string) error {
	err := m.opts.FS.Rename(stale.Path, filepath.Join(stale.dir.path, name))
	if err != nil && !isNotExist(err) {
		stale.dir.warnRateLimited("rename a stale log", err)
		return err
	}
	m.forgetStale(stale)
	return nil
}

func (m *Manager) forgetStale(stale StaleLog) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	m.staleLogs = slices.DeleteFunc(m.staleLogs, func(other StaleLog) bool { return other == stale })
}
