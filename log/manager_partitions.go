package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// NewLog describes a log for [Manager.CreateAll].
type NewLog struct {
	Partition protocol.TopicPartition
	TopicID   protocol.UUID
	Config    *Config // nil selects the default settings
	Dir       string  // a data directory's path or id; "" selects the one with the fewest logs
}

// ErrUnknownLog says that a partition has no such log on this broker.
var ErrUnknownLog = errors.New("no such log")

// Create returns the log of a partition, and creates it as [Manager.CreateAll] does if it does not exist. The arguments are
// the fields of [NewLog]. If the log exists with another topic id, the error is INCONSISTENT_TOPIC_ID.
func (m *Manager) Create(tp protocol.TopicPartition, topicID protocol.UUID, cfg *Config, dirHint string) (*Log, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	if err := m.createAll([]NewLog{{tp, topicID, cfg, dirHint}}); err != nil {
		return nil, err
	}
	l := m.Get(tp)
	if err := l.SetTopicID(topicID); err != nil {
		return nil, err
	}
	if cfg != nil {
		l.SetConfig(cfg)
	}
	return l, l.Err()
}

// CreateAll creates those of the logs that do not exist, and returns when they are on the disk. The logs share their
// syncs. A log that cannot be created does not stop the others, and the result is the first error.
func (m *Manager) CreateAll(logs []NewLog) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	return m.createAll(logs)
}

func (m *Manager) createAll(specs []NewLog) (first error) {
	created := make(map[*dataDir][]*Log)
	seen := make(map[protocol.TopicPartition]bool)
	for _, spec := range specs {
		if seen[spec.Partition] || m.Get(spec.Partition) != nil {
			continue
		}
		seen[spec.Partition] = true
		l, err := m.beginCreation(spec)
		first = cmp.Or(first, err)
		if err == nil {
			d := m.dirOf(l)
			created[d] = append(created[d], l)
		}
	}
	for _, d := range m.dirs {
		commitErr := d.commitCreation(created[d])
		first = cmp.Or(first, commitErr)
	}
	return first
}

// beginCreation chooses the data directory of a new current log and creates its files.
func (m *Manager) beginCreation(spec NewLog) (*Log, error) {
	m.mu.RLock()
	broken := m.broken[spec.Partition]
	m.mu.RUnlock()
	if broken != nil {
		return nil, broken
	}
	_ = m.deleteFuture(spec.Partition) // a copy of an earlier log, whose checkpoint entries the new log must not inherit
	// A deletion that has failed leaves the old log under its name. The new log goes to the same data directory, which sets
	// the old one aside. Otherwise a start would find both, and could prefer the old one.
	for _, d := range m.onlineDirs() {
		if spec.Dir == "" && len(m.dirs) > 1 {
			if _, err := m.opts.FS.Stat(filepath.Join(d.Path, spec.Partition.String())); err == nil {
				spec.Dir = d.Path
			}
		}
	}
	d, err := m.chooseDirForNewLog(spec.Dir)
	if err != nil {
		return nil, err
	}
	l := d.newLog(spec.Partition, "", spec.Config)
	return l, m.createDir(l, spec.TopicID)
}

// commitCreation makes new logs durable and puts them in service. Their entries in the recovery point checkpoint show a later
// start that gaps in them are losses. Writing that file also syncs the names of their directories.
func (d *dataDir) commitCreation(logs []*Log) error {
	if len(logs) == 0 {
		return nil
	}
	m := d.manager
	err := d.FlushInactiveLogs(context.Background(), disksOf(logs), durable.SharedCreationSyncFrom, nil)
	if err == nil {
		m.mu.Lock()
		for _, l := range logs {
			m.logMapFor(l)[l.Partition()] = l
		}
		m.mu.Unlock()
		err = d.RecoveryPoints.Store()
	}
	if err == nil {
		return nil
	}
	for _, l := range logs {
		m.unregisterLog(m.logMapFor(l), l.Partition())
		m.undoCreation(l)
	}
	return d.Fail("create logs", err)
}

// undoCreation removes a log whose creation has failed after createDir. If that fails too, an empty directory stays.
func (m *Manager) undoCreation(l *Log) {
	d := m.dirOf(l)
	filesOf(l).CloseAndAwaitOpens()
	d.logCount.Add(-1)
	d.markDeleted(l.Partition())
	if filesOf(l).FS.RemoveAll(l.Dir()) == nil {
		_ = filesOf(l).FS.SyncDir(d.Path)
	}
}

// createDir creates the directory of a new log and its partition.metadata. The segment files are created with the first
// batch. The caller continues with [dataDir.commitCreation].
func (m *Manager) createDir(l *Log, topicID protocol.UUID) error {
	d, dir := m.dirOf(l), l.Dir()
	if err := d.purgeDeletedFromCheckpoints(l.Partition()); err != nil {
		return err
	}
	err := m.opts.FS.Mkdir(dir, 0o755)
	s := filesOf(l).EmptySegment(0, d.NowMs())
	s.InNewDir = err == nil
	if err != nil {
		if info, statErr := m.opts.FS.Stat(dir); statErr == nil && info.IsDir() {
			err = m.setAsideLeftover(l)
		}
	}
	if err != nil {
		return d.Fail("create the directory of "+l.Partition().String(), err)
	}
	filesOf(l).SetSegmentsLocked(segment.List{s})
	filesOf(l).StoreTopicID(topicID)
	d.logCount.Add(1)
	if topicID.IsZero() {
		return nil
	}
	if err := vfs.WriteFile(m.opts.FS, filepath.Join(dir, PartitionMetadataName), checkpoint.AppendPartitionMetadata(nil, topicID), false); err != nil {
		m.undoCreation(l)
		return d.Fail("write partition.metadata of "+l.Partition().String(), err)
	}
	return nil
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
		if _, _, ok := segment.ParseFileName(f.Name()); !ok && f.Name() != checkpoint.LeaderEpochsName {
			continue
		}
		name := filepath.Join(l.DataDir(), datadir.SuffixedName(l.Partition(), datadir.StraySuffix))
		m.opts.Logger.Warn("found existing files in the place of a new log, setting them aside", "partition", l.Partition(), "dir", l.Dir(), "renamedTo", name)
		if err := m.opts.FS.Rename(l.Dir(), name); err != nil {
			return err
		}
		return m.opts.FS.Mkdir(l.Dir(), 0o755)
	}
	return nil
}

// Delete closes the logs of partitions, with their future logs, and returns when no crash can bring them back. The logs share
// their syncs. The files are removed after file.delete.delay.ms. The error is [ErrUnknownLog] if a partition has no log.
func (m *Manager) Delete(partitions ...protocol.TopicPartition) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	return m.remove(partitions, func(*Log) string { return datadir.DeleteSuffix })
}

// remove takes the logs of partitions out of service, and renames each to end in its suffix. The caller holds m.changing.
func (m *Manager) remove(partitions []protocol.TopicPartition, suffixOf func(*Log) string) error {
	var logs []*Log
	var unknown error
	for _, tp := range partitions {
		l := m.unregisterLog(m.logs, tp)
		m.mu.Lock()
		if broken := m.broken[tp]; l == nil && broken != nil {
			l = broken.log // delete it too, or every start would find it again
		}
		delete(m.broken, tp)
		m.mu.Unlock()
		if err := m.deleteFuture(tp); err != nil {
			// The future log's data directory may have failed. Delete the current log anyway.
			m.opts.Logger.Error("cannot delete the future log of a deleted partition", "partition", tp, "err", err)
		}
		if l == nil {
			for _, d := range m.onlineDirs() {
				d.markDeleted(tp) // a checkpoint may have an entry for it
			}
			unknown = ErrUnknownLog
			continue
		}
		defer m.node.Cleaner.PauseFor(tp)()
		logs = append(logs, l)
	}
	err := m.closeAndRenameEach(logs, suffixOf)
	for _, l := range logs {
		err = errors.Join(err, m.node.Cleaner.RemoveCheckpoint(l.DataDir(), l.Partition()))
	}
	for _, l := range logs {
		for _, stale := range m.StaleLogsOf(l) {
			err = errors.Join(err, m.DeleteStale(stale))
		}
	}
	return cmp.Or(err, unknown)
}

// DeleteFuture deletes a partition's future log, which cancels its move to another data directory.
func (m *Manager) DeleteFuture(tp protocol.TopicPartition) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.Future(tp) == nil {
		return ErrUnknownLog
	}
	return m.deleteFuture(tp)
}

// deleteFuture deletes a partition's future log, if it has one. The caller holds m.changing.
func (m *Manager) deleteFuture(tp protocol.TopicPartition) error {
	future := m.unregisterLog(m.futures, tp)
	if future == nil {
		return nil
	}
	defer m.node.Cleaner.Resume(tp)
	return m.closeAndRenameLog(datadir.DeleteSuffix, future)
}

// unregisterLog removes a partition's log from the current or the future logs. It returns the log, or nil.
func (m *Manager) unregisterLog(list map[protocol.TopicPartition]*Log, tp protocol.TopicPartition) *Log {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := list[tp]
	delete(list, tp)
	return l
}

// MarkStray takes a log that is not in the cluster metadata out of service. Its files are kept, in a directory that is
// renamed to end in -stray.
func (m *Manager) MarkStray(tp protocol.TopicPartition) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	defer m.node.Cleaner.PauseFor(tp)()
	l := m.unregisterLog(m.logs, tp)
	if l == nil {
		return ErrUnknownLog
	}
	// The cleaner's checkpoint would be wrong for a new log of the same partition, which is not compacted yet.
	if err := m.node.Cleaner.RemoveCheckpoint(l.DataDir(), tp); err != nil {
		m.opts.Logger.Warn("cleaner checkpoint of a stray log was not removed", "partition", tp, "err", err)
	}
	return m.closeAndRenameLog(datadir.StraySuffix, l)
}

// closeAndRenameLog is closeAndRenameEach for one log.
func (m *Manager) closeAndRenameLog(suffix string, l *Log) error {
	return m.closeAndRenameEach([]*Log{l}, func(*Log) string { return suffix })
}

// closeAndRenameEach closes logs that have been removed from all lists, and durably renames their directories. Only then it schedules the
// removal of deleted logs: otherwise a power cut could leave a part of their files under the old name.
func (m *Manager) closeAndRenameEach(logs []*Log, suffixOf func(*Log) string) (first error) {
	m.closeAndVoidTogether(logs)
	renamed := make(map[*dataDir][]*Log)
	for _, l := range logs {
		d := m.dirOf(l)
		d.logCount.Add(-1)
		d.markDeleted(l.Partition())
		filesOf(l).Mu.Lock()
		err := diskOf(l).RetireLocked(suffixOf(l))
		filesOf(l).Mu.Unlock()
		diskOf(l).NotifyWaiters(ErrClosed)
		first = cmp.Or(first, err)
		if err == nil {
			renamed[d] = append(renamed[d], l)
		} else {
			d.hasAbandonedLog.Store(true)
		}
	}
	for _, d := range m.dirs {
		if len(renamed[d]) == 0 {
			continue
		}
		if err := datadir.RetryOnShortage(func() error { return m.opts.FS.SyncDir(d.Path) }); err != nil {
			failure := d.Fail("sync the new names of logs", err)
			first = cmp.Or(first, failure)
			continue
		}
		for _, l := range renamed[d] {
			if suffixOf(l) == datadir.DeleteSuffix {
				d.ScheduleDeletion(diskOf(l), "", l.Config().FileDeleteDelay)
			}
		}
	}
	wake(m.kick)
	return first
}

// closeAndVoidTogether closes logs that are about to be retired, and voids their records in the journals. Otherwise the deletion of a topic
// would wait for one sync after the other, one for each partition.
func (m *Manager) closeAndVoidTogether(logs []*Log) {
	byDir := make(map[*dataDir][]*Log)
	for _, l := range logs {
		filesOf(l).CloseAndAwaitOpens()
		filesOf(l).Truncating.Store(true) // prevents further progress notes and journal records
		d := m.dirOf(l)
		byDir[d] = append(byDir[d], l)
	}
	for _, d := range m.onlineDirs() {
		_ = d.VoidRecords(disksOf(byDir[d])) // if this fails, RetireLocked tries again for each log, and handles the error
	}
}

// scheduleRemoval queues a directory whose name ends in datadir.DeleteSuffix, and that belongs to no open log.
func (d *dataDir) scheduleRemoval(tp protocol.TopicPartition, name string) {
	l := d.newLog(tp, name, nil)
	filesOf(l).Closed.Store(true)
	d.ScheduleDeletion(diskOf(l), "", 0)
}

// logMapFor returns the map that the log belongs in: the current logs or the future logs.
func (m *Manager) logMapFor(l *Log) map[protocol.TopicPartition]*Log {
	if l.IsFuture() {
		return m.futures
	}
	return m.logs
}

// CreateFuture begins to move a partition to the data directory dir, which is a path or a directory id. It creates a future log there: a
// copy that will replace the current log once it has caught up. The new log is empty and begins at the start offset of the current log; the
// caller fills it with [Log.AppendAsFollower]. The partition may have a future log already, even from before a restart. That log is reused
// if it is in dir and is a copy of the current log.
//
// A partition is not compacted while it has a future log. Otherwise compaction could remove a record from the current log after the record
// was copied. The future log would keep that record, but would take over the cleaner's checkpoint, which says that this part is already
// compacted. The record's tombstone would then expire, and the deleted key would come back.
func (m *Manager) CreateFuture(tp protocol.TopicPartition, dir string) (*Log, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	current := m.Get(tp)
	if current == nil {
		return nil, ErrUnknownLog
	}
	d, err := m.chooseDirForNewLog(dir)
	if err != nil {
		return nil, err
	}
	if future := m.Future(tp); future != nil {
		isCopy := future.TopicID() == current.TopicID() && future.LogEndOffset() <= current.LogEndOffset()
		if future.Err() == nil && m.dirOf(future) == d && isCopy {
			return future, nil
		}
		if err := m.deleteFuture(tp); err != nil {
			return nil, err
		}
	}
	if d == m.dirOf(current) {
		return nil, fmt.Errorf("%v is in %s already", tp, d.Path)
	}
	future := d.newLog(tp, datadir.SuffixedName(tp, datadir.FutureSuffix), current.Config())
	if err := m.createDir(future, current.TopicID()); err != nil {
		return nil, err
	}
	if err := replica.BeginCopy(future, current); err != nil {
		m.undoCreation(future) // otherwise the next start would resume a move that has been rejected
		return nil, err
	}
	if err := d.commitCreation([]*Log{future}); err != nil {
		return nil, err
	}
	m.node.Cleaner.PauseFor(tp) // until deleteFuture or SwapFuture
	return future, nil
}

// Futures iterates over the logs that are to replace current ones, in no particular order.
func (m *Manager) Futures() iter.Seq[*Log] { return slices.Values(m.listLogs(m.futures)) }

// SwapFuture completes a move between data directories: it makes the future log the current one, and deletes the old one. The caller must
// have let the future log catch up, and must prevent appends until SwapFuture returns. The caller should flush the future log before it
// stops appends, so that little is left to sync here.
//
// SwapFuture calls the function taken with the new log, before it closes the old log. So the caller can switch its readers to the new log,
// and they always find an open log. If SwapFuture returns both a log and an error, the swap succeeded but the old log could not be removed.
//
// The order is such that a crash always leaves a complete log under the partition's name:
//
//  1. The future log gets the offsets and the leader epoch of the current one. Then the whole future log is flushed, and its
//     checkpoints are written. The flush is needed even if the current log was never synced: the operating system has written
//     most of the current log to its disk long ago, so the move would otherwise make those records less safe.
//  2. The future log is durably renamed. After a crash at this point, the broker finds two equal logs, and keeps one; see
//     duplicateLogs.
//  3. The old log is durably renamed for deletion, before an append or a truncation can make the two logs differ.
func (m *Manager) SwapFuture(tp protocol.TopicPartition, taken func(*Log)) (*Log, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	current, future := m.Get(tp), m.Future(tp)
	if current == nil || future == nil {
		return nil, ErrUnknownLog
	}
	if current.TopicID() != future.TopicID() {
		return nil, fmt.Errorf("swap the logs of %v: the future log has topic id %v, the current log has %v", tp, future.TopicID(), current.TopicID())
	}
	from, to := filesOf(current).DataDir, filesOf(future).DataDir
	diskOf(current).SetSuccessor(diskOf(future))
	swapped := false
	defer func() {
		if !swapped {
			diskOf(current).SetSuccessor(nil)
		}
	}()
	if err := replica.PrepareSwap(future, current); err != nil {
		return nil, err
	}
	if err := diskOf(future).RenameFutureToCurrent(); err != nil {
		return nil, err
	}
	replica.TakeOver(future, current)
	m.mu.Lock()
	m.logs[tp] = future
	delete(m.futures, tp)
	m.mu.Unlock()
	swapped = true
	defer m.node.Cleaner.Resume(tp)
	taken(future)
	if err := m.node.Cleaner.MoveCheckpoint(tp, from.Path, to.Path); err != nil {
		m.opts.Logger.Warn("cleaner checkpoint was not moved, compaction of the log starts over", "partition", tp, "err", err)
	}
	diskOf(current).ReleaseWaiters()
	return future, m.closeAndRenameLog(datadir.DeleteSuffix, current)
}
