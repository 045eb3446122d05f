package log

import (
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/protocol"
)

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
		if m.absent == nil {
			m.absent = make(map[protocol.TopicPartition]*brokenLog)
		}
		m.absent[tp] = &brokenLog{StorageError: StorageError{Dir: r.dir.Path, Op: "load " + tp.String(), Err: errAbsent},
			entries: datadir.Entries{HighWatermark: e.HighWatermark}}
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
