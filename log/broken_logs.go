package log

import (
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// brokenLog is a log that could not be loaded, or is absent.
type brokenLog struct {
	StorageError
	log     *Log            // kept so that it can be deleted with its topic; nil if absent
	entries datadir.Entries // what the checkpoints keep of it
}

func (d *dataDir) loadError(tp protocol.TopicPartition, err error) StorageError {
	return StorageError{Dir: d.Path, Op: "load " + tp.String(), Err: err}
}

// handleLoadFailure handles a log that could not be loaded. It takes the log out of service or, after a disk error, the whole data
// directory.
func (r *dirLoad) handleLoadFailure(l *Log, err error) {
	m := r.manager
	diskErr := err
	if vfs.IsUnreadable(err) || vfs.IsUnreadableName(err) {
		diskErr = r.dir.CheckDisk()
	}
	if vfs.IsDiskError(diskErr) {
		_ = r.dir.Fail("load "+l.Partition().String(), diskErr)
		return
	}
	failure := &brokenLog{StorageError: r.dir.loadError(l.Partition(), err), log: l, entries: r.Entries.Of(l.Partition())}
	// The checkpoint that keeps these entries will have our checksum. If it is unknown which gaps are losses, it must therefore allow all.
	failure.entries.HasRecoveryPoint, failure.entries.TopicID = true, l.ProbableTopicID()
	if failure.entries.GapsBelow < 0 {
		failure.entries.GapsBelow = math.MaxInt64
	}
	r.dir.logCount.Add(1)
	m.opts.Logger.Error("partition is offline, its log could not be loaded", "partition", l.Partition(), "dir", r.dir.Path, "err", err)
	m.mu.Lock()
	other := m.broken[l.Partition()]
	if other == nil || other.log.IsFuture() {
		m.broken[l.Partition()] = failure
	}
	m.mu.Unlock()
	// The entry protects the log's journal records and checkpoint entries, and a partition has only one. A future log does not
	// need it. A second current log is protected by taking its directory offline.
	if other != nil && !other.log.IsFuture() && !l.IsFuture() {
		_ = r.dir.Fail(failure.Op, err)
	}
}

// UnloadedLogs returns the topic ids of the logs that could not be loaded for lack of disk space or another resource. Their records
// are still there. No stop counts as clean until a start has loaded them.
func (m *Manager) UnloadedLogs() map[protocol.TopicPartition]protocol.UUID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	ids := map[protocol.TopicPartition]protocol.UUID{}
	for tp, failure := range m.broken {
		isShortage := vfs.IsDiskFull(failure.Err) || vfs.IsDescriptorOrMemoryShortage(failure.Err)
		if isShortage && failure.log != nil && !failure.log.IsFuture() {
			ids[tp] = failure.log.TopicID()
		}
	}
	return ids
}

// UnloadedLogError returns the load error of a log that could not be loaded and may be in the given set, or nil if there is no such
// log. A journal file with records of such a log must be kept, because the next startup may be able to load the log and will
// need them. A damaged journal may have had records of any log, and the next start has to find that damage again.
func (d *dataDir) UnloadedLogError(named map[journal.Key]bool) error {
	d.manager.mu.RLock()
	defer d.manager.mu.RUnlock()
	for tp, failure := range d.manager.broken {
		if failure.Dir != d.Path || failure.log == nil {
			continue
		}
		if d.Journal.MayLackRecords {
			return failure
		}
		for key := range named { // compare only partition numbers, because the log's topic id may be unreadable
			if key.Partition == tp.Partition {
				return failure
			}
		}
	}
	return nil
}

// hasBrokenLog reports whether a log in the directory could not be loaded.
func (m *Manager) hasBrokenLog(d *dataDir) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, failure := range m.broken {
		if failure.Dir == d.Path && !errors.Is(failure.Err, errAbsent) {
			return true
		}
	}
	return false
}

// lostLogAdvice follows the advice to bring a log back. This broker cannot know whether another replica has the records, so the
// deletion of the topic comes last.
const lostLogAdvice = "if it is lost, let another replica lead with `barnabas cluster elect --unclean`, and restart this broker; " +
	"delete the topic only if there is no other replica"

// errAbsent is the error of a partition that had records and whose log directory is missing.
var errAbsent = errors.New("its directory is missing although it had records: put it back; " + lostLogAdvice)

// findMissingLogs finds the partitions that had records according to the high watermark checkpoint, and that have no log in
// any directory.
func (r *dirLoad) findMissingLogs() {
	m := r.manager
	// After a kill, the checkpoint may still list partitions that were deleted. They do not count as absent.
	deleted := map[protocol.TopicPartition]bool{}
	for _, x := range r.dir.Deletions.Waiting {
		deleted[x.Log.Files.Partition] = x.Name == "" || deleted[x.Log.Files.Partition]
	}
	for _, name := range r.Names {
		tp, suffix, _ := datadir.ParseLogDirName(name)
		if suffix != datadir.StraySuffix || r.Entries.Of(tp).HighWatermark == 0 || m.logs[tp] != nil {
			continue
		}
		if kept, isOld := r.dir.ReadOldLog(name, tp); isOld && kept.Kind == datadir.Kept && r.Entries.Of(tp).HighWatermark <= kept.EndOffset {
			deleted[tp] = true
		}
	}
	for tp, e := range r.Entries {
		if e.HighWatermark == 0 || m.logs[tp] != nil || m.broken[tp] != nil || deleted[tp] {
			continue
		}
		m.absent[tp] = &brokenLog{StorageError: r.dir.loadError(tp, errAbsent), entries: datadir.Entries{HighWatermark: e.HighWatermark}}
		r.dir.markDeleted(tp)
	}
}

// SetAbsentDirs records the ids of data directories that this broker had before and that are not in use now, because a
// disk is not mounted or log.dirs has changed.
func (m *Manager) SetAbsentDirs(ids []protocol.UUID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.absentDirs = ids
}

// HasNoTrace reports whether a partition has no log, and nothing shows that it had one. [Manager.CheckAbsent] lets such a partition begin
// with an empty log.
func (m *Manager) HasNoTrace(tp protocol.TopicPartition) bool {
	isAnyDirOffline := len(m.onlineDirs()) < len(m.dirs)
	m.mu.RLock()
	defer m.mu.RUnlock()
	return !isAnyDirOffline && m.logs[tp] == nil && m.broken[tp] == nil && m.absent[tp] == nil
}

// CheckAbsent returns an error if a partition that has no log must not be given an empty one, because its records may be
// in a directory that is now missing or offline. Call it for partitions that existed before this broker started. A nil
// result means that the partition had no records on this broker.
func (m *Manager) CheckAbsent(tp protocol.TopicPartition) error {
	for _, d := range m.dirs {
		if err := d.Err(); err != nil {
			return fmt.Errorf("the log of %v is not in any online data directory; it may be in an offline one: %w", tp, err)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if broken := m.broken[tp]; broken != nil {
		return broken
	}
	if len(m.absentDirs) > 0 {
		return protocol.Errorf(protocol.ErrKafkaStorageError,
			"the log of %v is not in any data directory, and %d of this broker's data directories (directory.id %v) cannot be found: "+
				"mount its disk, or name it in log.dirs again; %s", tp, len(m.absentDirs), m.absentDirs, lostLogAdvice)
	}
	if absent := m.absent[tp]; absent != nil {
		m.broken[tp] = absent // keeps its checkpoint entry, so the next start also finds it absent
		return absent
	}
	return nil
}
