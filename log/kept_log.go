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

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The log of a deleted topic stays whole, so that the topic can be undeleted. It is synced, and renamed to
//
//	<topic>-<partition>.<random>kept<time>x<start>x<high watermark>x<end>x<last leader epoch + 1>x<clean below>x<removed below>x<doubt>-stray
//
// The name has what the checkpoints of the data directory had, in hexadecimal. So a deletion needs no room on the disk.

const (
	keptWord   = "kept"
	keptFormat = keptWord + "%xx%xx%xx%xx%xx%xx%xx%x" + straySuffix
)

// errBeingUndeleted is the error of a log between its entries in the checkpoints and its load.
var errBeingUndeleted = errors.New("it is being undeleted")

// KeptLog is the log of a deleted topic. It is immutable.
type KeptLog struct {
	Path      string
	TopicID   protocol.UUID
	Partition int32

	StartOffset, EndOffset int64
	LastEpoch              int32 // the leader epoch of the last record, or -1
	// MayBeShort is true if the log was kept after an unclean stop, before the controller could take it out of the ISR.
	MayBeShort bool

	keptMs        int64
	highWatermark int64
	bounds        CompactionBounds
	dir           *dataDir
}

type keptKey struct {
	topicID   protocol.UUID
	partition int32
}

func (k *KeptLog) key() keptKey { return keptKey{topicID: k.TopicID, partition: k.Partition} }

func (k *KeptLog) suffix() string {
	doubt := 0
	if k.MayBeShort {
		doubt = 1
	}
	return fmt.Sprintf(keptFormat, k.keptMs, k.StartOffset, k.highWatermark, k.EndOffset, k.LastEpoch+1, k.bounds.CleanBelow, k.bounds.RemovedBelow, doubt)
}

// HasRoomForKept reports whether all online data directories have room for the logs of deleted topics.
func (m *Manager) HasRoomForKept() bool {
	return !slices.ContainsFunc(m.onlineDirs(), func(d *dataDir) bool { return !d.hasRoomForKept() })
}

// HasFiles reports whether the directory still exists. An operator may have deleted it.
func (k *KeptLog) HasFiles() bool {
	_, err := k.dir.manager.opts.FS.Stat(k.Path)
	return err == nil
}

// isKeptName reports whether the name of a stray directory is that of a kept log.
func isKeptName(name string) bool {
	return strings.LastIndex(name, keptWord) > strings.LastIndexByte(name, '.')
}

// loadKept describes a stray directory, or returns nil if it is no kept log.
func (d *dataDir) loadKept(name string, partition int32) *KeptLog {
	if !isKeptName(name) {
		return nil
	}
	k := &KeptLog{Path: filepath.Join(d.path, name), Partition: partition, dir: d}
	var doubt int
	_, err := fmt.Sscanf(name[strings.LastIndex(name, keptWord):], keptFormat,
		&k.keptMs, &k.StartOffset, &k.highWatermark, &k.EndOffset, &k.LastEpoch, &k.bounds.CleanBelow, &k.bounds.RemovedBelow, &doubt)
	if err != nil {
		return nil
	}
	k.LastEpoch--
	k.MayBeShort = doubt != 0
	if k.TopicID, err = checkpoint.ReadPartitionMetadata(d.manager.opts.FS, k.Path); err != nil {
		return nil
	}
	return k
}

// Keep is [Manager.Delete] for the logs of a topic that may be undeleted: they become [Manager.KeptLogs]. It deletes a log that
// has failed, cannot be synced, or is an incomplete copy. Nothing may append to the logs any more.
func (m *Manager) Keep(partitions ...protocol.TopicPartition) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	whole := map[*dataDir][]*Log{}
	for _, tp := range partitions {
		defer m.pauseCleaning(tp)()
		l := m.Get(tp)
		if l != nil && l.Err() == nil && !l.TopicID().IsZero() && !l.endsBelowBounds() {
			d := l.location.Load().dir
			whole[d] = append(whole[d], l)
		}
	}
	kept := map[*Log]*KeptLog{}
	for _, d := range m.dirs {
		// The result of each log shows in its recovery point.
		unsynced := slices.DeleteFunc(slices.Clone(whole[d]), func(l *Log) bool { return l.recoveryPoint.Load() >= l.LogEndOffset() })
		_ = d.flushInactiveLogs(context.Background(), unsynced, sharedCreationSyncFrom, func(_ *Log, err error) error { return err })
		for _, l := range whole[d] {
			end := l.LogEndOffset()
			if l.recoveryPoint.Load() < end {
				m.opts.Logger.Warn("the log of a deleted topic cannot be synced, and is not kept", "partition", l.partition)
				continue
			}
			kept[l] = &KeptLog{TopicID: l.TopicID(), Partition: l.partition.Partition, StartOffset: l.LocalStartOffset(), EndOffset: end,
				LastEpoch: l.EpochForOffset(end - 1), MayBeShort: !m.wasClean && l.LeaderEpoch() < 0,
				keptMs: m.nowMs(), highWatermark: l.HighWatermark(), bounds: l.CompactionBounds(), dir: d}
		}
	}
	err := m.remove(partitions, func(l *Log) string {
		if k := kept[l]; k != nil {
			return k.suffix()
		}
		return deleteSuffix
	})
	hasShortenedName := false
	for l, k := range kept {
		k.Path = l.Dir()
		if strings.HasSuffix(k.Path, straySuffix) {
			m.noteKept(k)
			hasShortenedName = hasShortenedName || !strings.HasPrefix(filepath.Base(k.Path), l.partition.String()+".")
		}
	}
	if hasShortenedName {
		m.RunWatermarkCheckpoint() // otherwise a start would take the partition for a lost one
	}
	return err
}

// noteKept lists a kept log. Of two for one partition, the one that was kept first is deleted.
func (m *Manager) noteKept(k *KeptLog) {
	m.savedMu.Lock()
	if m.keptLogs == nil {
		m.keptLogs = map[keptKey]*KeptLog{}
	}
	older := m.keptLogs[k.key()]
	if older != nil && older.keptMs > k.keptMs {
		older, k = k, older
	}
	m.keptLogs[k.key()] = k
	m.savedMu.Unlock()
	if older != nil {
		older.dir.removeKeptFiles([]*KeptLog{older})
	}
}

// KeptLogs returns the logs of deleted topics in the online data directories, also from before this start, in no order. Any
// goroutine may call it.
func (m *Manager) KeptLogs() (all []*KeptLog) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	for _, k := range m.keptLogs {
		if k.dir.err() == nil {
			all = append(all, k)
		}
	}
	return all
}

// HoldKept protects the kept logs of a topic against their expiry and against a shortage of space, for a time. The logs that
// [Manager.KeptLogs] lists afterwards can be undeleted until then. A restart ends the hold.
func (m *Manager) HoldKept(topicID protocol.UUID, d time.Duration) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	now := m.opts.Now()
	m.keptHolds = slices.DeleteFunc(m.keptHolds, func(h keptHold) bool { return h.topicID == topicID || !now.Before(h.until) })
	m.keptHolds = append(m.keptHolds, keptHold{topicID: topicID, until: now.Add(d)})
}

type keptHold struct {
	topicID protocol.UUID
	until   time.Time
}

// takeKept takes a kept log off the list, and reports whether it has done so. Only that caller may touch the files.
func (m *Manager) takeKept(k *KeptLog, evenIfHeld bool) bool {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	isHeld := slices.ContainsFunc(m.keptHolds, func(h keptHold) bool { return h.topicID == k.TopicID && m.opts.Now().Before(h.until) })
	if m.keptLogs[k.key()] != k || (isHeld && !evenIfHeld) {
		return false
	}
	delete(m.keptLogs, k.key())
	return true
}

// DeleteKept removes the files of kept logs, except those that have been undeleted, and returns how many it has taken. They share
// their syncs. One that cannot be renamed is listed again. Any goroutine may call it.
func (m *Manager) DeleteKept(logs []*KeptLog, evenIfHeld bool) (count int) {
	taken := map[*dataDir][]*KeptLog{}
	for _, k := range logs {
		if m.takeKept(k, evenIfHeld) {
			taken[k.dir] = append(taken[k.dir], k)
			count++
		}
	}
	for _, d := range m.dirs {
		if len(taken[d]) == 0 {
			continue
		}
		// After a kill, a partition that the checkpoint still lists would count as lost, and stay offline after an undelete.
		err := d.highWatermarks.writeIfStale()
		for _, k := range d.removeKeptFiles(taken[d]) {
			m.noteKept(k)
			count--
		}
		if err != nil {
			_ = d.highWatermarks.writeIfStale() // a full disk has room now; RunWatermarkCheckpoint handles other errors
		}
	}
	return count
}

// removeKeptFiles first renames the directories durably, so that a crash cannot leave a part of a log under a name that promises all.
// It returns the logs that it could not rename.
func (d *dataDir) removeKeptFiles(logs []*KeptLog) (left []*KeptLog) {
	const operation = "remove the log of a deleted topic"
	fsys := d.manager.opts.FS
	var doomed []string
	for _, k := range logs {
		path := strings.TrimSuffix(k.Path, k.suffix()) + deleteSuffix
		if err := fsys.Rename(k.Path, path); err == nil {
			doomed = append(doomed, path)
		} else if !isNotExist(err) {
			d.warnRateLimited(operation, err)
			left = append(left, k)
		}
	}
	if err := fsys.SyncDir(d.path); err != nil {
		d.warnRateLimited(operation, err) // the next start removes them
		return left
	}
	for _, path := range doomed {
		if fsys.RemoveAll(path) != nil {
			tp, _, _ := parseLogDirName(filepath.Base(path))
			d.scheduleRemoval(tp, filepath.Base(path))
		}
	}
	d.journal.erase(d.journal.sequence.Load())
	return left
}

// ReleaseKept lets a shortage of space evict the kept logs that the start has found. Until then only a failed write does, because
// their topics may have been undeleted. The broker calls it when it has started its replicas.
func (m *Manager) ReleaseKept() { m.holdsFoundLogs.Store(false) }

// roomBesideKept returns how many bytes or inodes must be free while logs are kept: 15% of all, but between 4 and 20 times the
// amount at which records are rejected.
func roomBesideKept(total, least int64) int64 { return min(max(total/100*15, 4*least), 20*least) }

func (d *dataDir) hasRoomForKept() bool {
	total, usable := d.totalAndFreeBytes()
	inodes, freeInodes := d.totalAndFreeInodes()
	lacksBytes := total > 0 && usable < roomBesideKept(total, minFreeBytes(total))
	lacksInodes := inodes > 0 && freeInodes < roomBesideKept(inodes, minFreeInodes(inodes))
	return !lacksBytes && !lacksInodes
}

const (
	// evictionInterval is so short that writes cannot use up the room beside kept logs between two checks.
	evictionInterval = 50 * time.Millisecond
	// evictionSteps bounds the syncs of one eviction.
	evictionSteps = 32
)

func (m *Manager) hasKeptLogs() bool {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	return len(m.keptLogs) > 0
}

// EvictKept deletes kept logs while a disk runs short. The manager does that by itself within a moment. Any goroutine may call it.
func (m *Manager) EvictKept() {
	for _, d := range m.onlineDirs() {
		d.evictKeptLogs()
	}
}

// evictKeptLogs deletes kept logs while the disk runs short, those of the oldest deletion first. After a write has failed for
// lack of space it deletes all: a quota does not show in the free space.
func (d *dataDir) evictKeptLogs() {
	m, full := d.manager, d.space.fullErr.Load()
	hasFailedWrite := full != nil && full.Err != nil
	isShort := func() bool { return hasFailedWrite || (!m.holdsFoundLogs.Load() && !d.hasRoomForKept()) }
	if !isShort() {
		return
	}
	logs := slices.DeleteFunc(m.KeptLogs(), func(k *KeptLog) bool { return k.dir != d })
	slices.SortFunc(logs, func(a, b *KeptLog) int {
		return cmp.Or(cmp.Compare(a.keptMs, b.keptMs), strings.Compare(a.Path, b.Path))
	})
	count := 0
	for some := range slices.Chunk(logs, max(1, len(logs)/evictionSteps)) {
		if isShort() {
			count += m.DeleteKept(some, false)
		}
	}
	if count > 0 {
		m.opts.Logger.Warn("removed logs of deleted topics early, because the disk runs short", "dir", d.path, "count", count)
	}
}

// Undelete puts the kept logs of partitions back in service, under the names in logs. It skips a partition that has a log, or no
// kept one. A log that cannot be brought back keeps its files and its partition offline until the next start. The result is the first error.
func (m *Manager) Undelete(logs []NewLog) (first error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	byDir := map[*dataDir][]undeletion{}
	for _, spec := range logs {
		m.savedMu.Lock()
		k := m.keptLogs[keptKey{topicID: spec.TopicID, partition: spec.Partition.Partition}]
		m.savedMu.Unlock()
		if k == nil || m.Get(spec.Partition) != nil || !m.takeKept(k, true) {
			continue
		}
		l := m.newLog(spec.Partition, k.dir.home)
		if spec.Config != nil {
			l.SetConfig(spec.Config)
		}
		byDir[k.dir] = append(byDir[k.dir], undeletion{kept: k, log: l})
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
	kept *KeptLog
	log  *Log
}

// undelete writes the offsets into the checkpoints before it renames the directories. So after a crash, a log is either still
// kept, or is loaded like any other with its own start offset.
func (d *dataDir) undelete(all []undeletion) error {
	m := d.manager
	m.mu.Lock()
	for _, u := range all {
		k := u.kept
		delete(m.absent, u.log.partition)
		m.broken[u.log.partition] = &brokenLog{
			StorageError: StorageError{Dir: d.path, Op: "load " + u.log.partition.String(), Err: errBeingUndeleted},
			offsets:      map[*dirCheckpoint]int64{d.recoveryPoints: k.EndOffset, d.logStarts: k.StartOffset, d.highWatermarks: k.highWatermark},
			bounds:       k.bounds,
		}
	}
	m.mu.Unlock()
	err := d.err()
	if err == nil {
		err = retryOnShortage(d.writeCheckpoints)
	}
	if err != nil {
		for _, u := range all {
			m.noteUndeleteFailure(u.log, err)
		}
		return err
	}

	var loaded []*Log
	for _, u := range all {
		if loadErr := d.loadUndeleted(u); loadErr != nil {
			m.noteUndeleteFailure(u.log, loadErr)
			err = cmp.Or(err, loadErr)
			continue
		}
		loaded = append(loaded, u.log)
	}
	syncErr := d.flushInactiveLogs(context.Background(), loaded, sharedCreationSyncFrom, func(_ *Log, err error) error { return err })
	if syncErr == nil {
		syncErr = retryOnShortage(func() error { return m.opts.FS.SyncDir(d.path) })
	}
	for _, l := range loaded {
		if syncErr != nil {
			l.closeUnloaded()
			m.noteUndeleteFailure(l, syncErr)
			continue
		}
		m.mu.Lock()
		delete(m.broken, l.partition)
		m.logs[l.partition] = l
		m.mu.Unlock()
		d.logCount.Add(1)
	}
	return cmp.Or(err, syncErr)
}

// loadUndeleted renames a kept log and loads it.
func (d *dataDir) loadUndeleted(u undeletion) error {
	k, l := u.kept, u.log
	if err := retryOnShortage(func() error { return l.fs().Rename(k.Path, l.Dir()) }); err != nil {
		return err
	}
	load := logLoad{log: l, dir: l.Dir(), recoveryPoint: k.EndOffset, logStart: k.StartOffset, highWatermark: k.highWatermark,
		lostMemory: true, compacted: true}
	err := load.run()
	if err == nil && l.LogEndOffset() < k.EndOffset {
		err = fmt.Errorf("the log ends at offset %d, and was kept with %d", l.LogEndOffset(), k.EndOffset)
	}
	if err != nil {
		l.closeUnloaded()
		return err
	}
	l.loadBounds(k.bounds)
	return nil
}

// noteUndeleteFailure leaves the partition among the broken ones, so that no empty log takes its place.
func (m *Manager) noteUndeleteFailure(l *Log, err error) {
	m.opts.Logger.Error("partition is offline, its log could not be undeleted", "partition", l.partition, "dir", l.DataDir(), "err", err)
	m.mu.Lock()
	defer m.mu.Unlock()
	failure := *m.broken[l.partition]
	failure.Err = err
	m.broken[l.partition] = &failure
}
