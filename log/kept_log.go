package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// errBeingUndeleted is the error of a log between its entries in the checkpoints and its load.
var errBeingUndeleted = errors.New("it is being undeleted")

// HasRoomForKept reports whether all online data directories have room for the logs of deleted topics.
func (m *Manager) HasRoomForKept() bool {
	return !slices.ContainsFunc(m.onlineDirs(), func(d *dataDir) bool { return !d.hasRoomForKept() })
}

// Keep is [Manager.Delete] for the logs of a topic that may be undeleted: they become [Manager.KeptLogs]. It deletes a log that
// has failed, cannot be synced, or is an incomplete copy. Nothing may append to the logs any more.
func (m *Manager) Keep(partitions ...protocol.TopicPartition) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	whole := map[*dataDir][]*Log{}
	for _, tp := range partitions {
		defer m.node.Cleaner.PauseFor(tp)()
		l := m.Get(tp)
		if l != nil && l.Err() == nil && !l.TopicID().IsZero() && !diskOf(l).EndsBelowBounds() {
			d := m.dirOf(l)
			whole[d] = append(whole[d], l)
		}
	}
	kept := map[*Log]OldLog{}
	for _, d := range m.dirs {
		// The result of each log shows in its recovery point.
		unsynced := slices.DeleteFunc(slices.Clone(whole[d]), func(l *Log) bool { return diskOf(l).IsFlushed() })
		_ = d.FlushInactiveLogs(context.Background(), disksOf(unsynced), durable.SharedCreationSyncFrom, nil)
		for _, l := range whole[d] {
			if !diskOf(l).IsFlushed() {
				m.opts.Logger.Warn("the log of a deleted topic cannot be synced, and is not kept", "partition", l.Partition())
				continue
			}
			k := oldLogOf(l, datadir.Kept)
			k.KeptMs, k.Bounds, k.MayBeShort = m.env.NowMs(), l.CompactionBounds(), !m.wasClean && l.LeaderEpoch() < 0
			kept[l] = k
		}
	}
	err := m.remove(partitions, func(l *Log) string {
		if k, isKept := kept[l]; isKept {
			return k.Suffix()
		}
		return datadir.DeleteSuffix
	})
	hasShortenedName := false
	for l, k := range kept {
		k.Path = l.Dir()
		if strings.HasSuffix(k.Path, datadir.StraySuffix) {
			m.listKept(k)
			hasShortenedName = hasShortenedName || !strings.HasPrefix(filepath.Base(k.Path), l.Partition().String()+".")
		}
	}
	if hasShortenedName {
		m.RunWatermarkCheckpoint() // otherwise a start would take the partition for a lost one
	}
	return err
}

// listKept lists a kept log. Of two for one partition, the one that was kept first is deleted.
func (m *Manager) listKept(k OldLog) {
	m.keptMu.Lock()
	logs := append(m.node.OldLogs.Of(datadir.Kept, k.TopicID, k.TopicPartition), k)
	slices.SortStableFunc(logs, func(a, b OldLog) int { return cmp.Compare(a.KeptMs, b.KeptMs) })
	m.node.OldLogs.Remove(logs[0])
	m.node.OldLogs.Add(logs[len(logs)-1])
	m.keptMu.Unlock()
	if len(logs) > 1 {
		m.dirAt(logs[0].DataDir).removeKeptFiles(logs[:1])
	}
}

// KeptLogs returns the logs of deleted topics in the online data directories, also from before this start. Any goroutine may call it.
func (m *Manager) KeptLogs() []OldLog {
	return slices.DeleteFunc(m.node.OldLogs.List(datadir.Kept), func(k OldLog) bool { return m.dirAt(k.DataDir).Err() != nil })
}

// HoldKept protects the kept logs of a topic against their expiry and against a shortage of space, for a time. The logs that
// [Manager.KeptLogs] lists afterwards can be undeleted until then. A restart ends the hold.
func (m *Manager) HoldKept(topicID protocol.UUID, d time.Duration) {
	m.keptMu.Lock()
	defer m.keptMu.Unlock()
	now := m.opts.Now()
	m.keptHolds = slices.DeleteFunc(m.keptHolds, func(h keptHold) bool { return h.topicID == topicID || !now.Before(h.until) })
	m.keptHolds = append(m.keptHolds, keptHold{topicID: topicID, until: now.Add(d)})
}

type keptHold struct {
	topicID protocol.UUID
	until   time.Time
}

// takeKept takes a kept log off the list, and reports whether it has done so. Only that caller may touch the files.
func (m *Manager) takeKept(k OldLog, evenIfHeld bool) bool {
	m.keptMu.Lock()
	defer m.keptMu.Unlock()
	isHeld := slices.ContainsFunc(m.keptHolds, func(h keptHold) bool { return h.topicID == k.TopicID && m.opts.Now().Before(h.until) })
	return (evenIfHeld || !isHeld) && m.node.OldLogs.Remove(k)
}

// DeleteKept removes the files of kept logs, except those that have been undeleted, and returns how many it has taken. They share
// their syncs. One that cannot be renamed is listed again. Any goroutine may call it.
func (m *Manager) DeleteKept(logs []OldLog, evenIfHeld bool) (count int) {
	taken := map[*dataDir][]OldLog{}
	for _, k := range logs {
		if m.takeKept(k, evenIfHeld) {
			d := m.dirAt(k.DataDir)
			taken[d] = append(taken[d], k)
			count++
		}
	}
	for _, d := range m.dirs {
		if len(taken[d]) == 0 {
			continue
		}
		// After a kill, a partition that the checkpoint still lists would count as lost, and stay offline after an undelete.
		err := d.HighWatermarks.StoreIfStale()
		for _, k := range d.removeKeptFiles(taken[d]) {
			m.listKept(k)
			count--
		}
		if err != nil {
			_ = d.HighWatermarks.StoreIfStale() // a full disk has room now; RunWatermarkCheckpoint handles other errors
		}
	}
	return count
}

// removeKeptFiles first renames the directories durably, so that a crash cannot leave a part of a log under a name that promises all.
// It returns the logs that it could not rename.
func (d *dataDir) removeKeptFiles(logs []OldLog) (left []OldLog) {
	const operation = "remove the log of a deleted topic"
	fsys := d.FS
	var doomed []string
	for _, k := range logs {
		path := strings.TrimSuffix(k.Path, k.Suffix()) + datadir.DeleteSuffix
		if err := fsys.Rename(k.Path, path); err == nil {
			doomed = append(doomed, path)
		} else if !vfs.IsNotExist(err) {
			d.WarnRateLimited(operation, err)
			left = append(left, k)
		}
	}
	if err := fsys.SyncDir(d.Path); err != nil {
		d.WarnRateLimited(operation, err) // the next start removes them
		return left
	}
	for _, path := range doomed {
		if fsys.RemoveAll(path) != nil {
			tp, _, _ := datadir.ParseLogDirName(filepath.Base(path))
			d.scheduleRemoval(tp, filepath.Base(path))
		}
	}
	d.Journal.Erase(d.Journal.Sequence.Load())
	return left
}

// ReleaseKept lets a shortage of space evict the kept logs that the start has found. Until then only a failed write does, because
// their topics may have been undeleted. The broker calls it when it has started its replicas.
func (m *Manager) ReleaseKept() { m.holdsFoundLogs.Store(false) }

// roomBesideKept returns how many bytes or inodes must be free while logs are kept: 15% of all, but between 4 and 20 times the
// amount at which records are rejected.
func roomBesideKept(total, least int64) int64 { return min(max(total/100*15, 4*least), 20*least) }

func (d *dataDir) hasRoomForKept() bool {
	total, usable := d.TotalAndFreeBytes()
	inodes, freeInodes := d.TotalAndFreeInodes()
	lacksBytes := total > 0 && usable < roomBesideKept(total, datadir.MinFreeBytes(total))
	lacksInodes := inodes > 0 && freeInodes < roomBesideKept(inodes, datadir.MinFreeInodes(inodes))
	return !lacksBytes && !lacksInodes
}

const (
	// evictionInterval is so short that writes cannot use up the room beside kept logs between two checks.
	evictionInterval = 50 * time.Millisecond
	// evictionSteps bounds the syncs of one eviction.
	evictionSteps = 32
)

// EvictKept deletes kept logs while a disk runs short. The manager does that by itself within a moment. Any goroutine may call it.
func (m *Manager) EvictKept() {
	for _, d := range m.onlineDirs() {
		d.evictKeptLogs()
	}
}

// evictKeptLogs deletes kept logs while the disk runs short, those of the oldest deletion first. After a write has failed for
// lack of space it deletes all: a quota does not show in the free space.
func (d *dataDir) evictKeptLogs() {
	m, full := d.manager, d.Space.FullErr.Load()
	hasFailedWrite := full != nil && full.Err != nil
	isShort := func() bool { return hasFailedWrite || (!m.holdsFoundLogs.Load() && !d.hasRoomForKept()) }
	if !isShort() {
		return
	}
	logs := slices.DeleteFunc(m.KeptLogs(), func(k OldLog) bool { return k.DataDir != d.Path })
	slices.SortFunc(logs, func(a, b OldLog) int {
		return cmp.Or(cmp.Compare(a.KeptMs, b.KeptMs), strings.Compare(a.Path, b.Path))
	})
	count := 0
	for some := range slices.Chunk(logs, max(1, len(logs)/evictionSteps)) {
		if isShort() {
			count += m.DeleteKept(some, false)
		}
	}
	if count > 0 {
		m.opts.Logger.Warn("removed logs of deleted topics early, because the disk runs short", "dir", d.Path, "count", count)
	}
}

// Undelete puts the kept logs of partitions back in service, under the names in logs. It skips a partition that has a log, or no
// kept one. A log that cannot be brought back keeps its files and its partition offline until the next start. The result is the first error.
func (m *Manager) Undelete(logs []NewLog) (first error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	byDir := map[*dataDir][]undeletion{}
	for _, spec := range logs {
		kept := m.node.OldLogs.Of(datadir.Kept, spec.TopicID, spec.Partition)
		if len(kept) == 0 || m.Get(spec.Partition) != nil || !m.takeKept(kept[0], true) {
			continue
		}
		d := m.dirAt(kept[0].DataDir)
		byDir[d] = append(byDir[d], undeletion{kept: kept[0], log: d.newLog(spec.Partition, "", spec.Config)})
	}
	for _, d := range m.dirs {
		if len(byDir[d]) > 0 {
			err := d.undelete(byDir[d])
			first = cmp.Or(first, err)
		}
	}
	return first
}

// undeletion is a kept log, and the log that it becomes.
type undeletion struct {
	kept OldLog
	log  *Log
}

// undelete writes the offsets into the checkpoints before it renames the directories. So after a crash, a log is either still
// kept, or is loaded like any other with its own start offset.
func (d *dataDir) undelete(all []undeletion) error {
	m := d.manager
	m.mu.Lock()
	for _, u := range all {
		delete(m.absent, u.log.Partition())
		m.broken[u.log.Partition()] = &brokenLog{StorageError: d.loadError(u.log.Partition(), errBeingUndeleted), entries: entriesOf(u.kept)}
	}
	m.mu.Unlock()
	err := d.Err()
	if err == nil {
		err = datadir.RetryOnShortage(d.StoreCheckpoints)
	}
	if err != nil {
		for _, u := range all {
			m.keepOffline(u.log, err)
		}
		return err
	}

	var loaded []*Log
	for _, u := range all {
		if loadErr := d.loadUndeleted(u); loadErr != nil {
			m.keepOffline(u.log, loadErr)
			err = cmp.Or(err, loadErr)
			continue
		}
		loaded = append(loaded, u.log)
	}
	syncErr := d.FlushInactiveLogs(context.Background(), disksOf(loaded), durable.SharedCreationSyncFrom, nil)
	if syncErr == nil {
		syncErr = datadir.RetryOnShortage(func() error { return m.opts.FS.SyncDir(d.Path) })
	}
	for _, l := range loaded {
		if syncErr != nil {
			filesOf(l).CloseUnloaded()
			m.keepOffline(l, syncErr)
			continue
		}
		m.mu.Lock()
		delete(m.broken, l.Partition())
		m.logs[l.Partition()] = l
		m.mu.Unlock()
		d.logCount.Add(1)
	}
	return cmp.Or(err, syncErr)
}

// loadUndeleted renames a kept log and loads it.
func (d *dataDir) loadUndeleted(u undeletion) error {
	k, l := u.kept, u.log
	if err := datadir.RetryOnShortage(func() error { return filesOf(l).FS.Rename(k.Path, l.Dir()) }); err != nil {
		return err
	}
	err := loadOldLog(l, k)
	if err == nil && l.LogEndOffset() < k.EndOffset {
		err = fmt.Errorf("the log ends at offset %d, and was kept with %d", l.LogEndOffset(), k.EndOffset)
	}
	if err != nil {
		filesOf(l).CloseUnloaded()
	}
	return err
}

// keepOffline leaves the partition among the broken ones, so that no empty log takes its place.
func (m *Manager) keepOffline(l *Log, err error) {
	m.opts.Logger.Error("partition is offline, its log could not be undeleted", "partition", l.Partition(), "dir", l.DataDir(), "err", err)
	m.mu.Lock()
	defer m.mu.Unlock()
	failure := *m.broken[l.Partition()]
	failure.Err = err
	m.broken[l.Partition()] = &failure
}
