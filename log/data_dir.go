package log

import (
	"cmp"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// dataDir is one data directory as the manager sees it.
type dataDir struct {
	*durable.Shared
	manager  *Manager
	id       protocol.UUID
	meta     MetaProperties // contents of meta.properties; DirectoryID is zero if the file is missing
	logCount atomic.Int64
	// hasAbandonedLog says that a log was closed without a flush and could not be renamed. The next start loads it again.
	hasAbandonedLog atomic.Bool
	// Partitions deleted from this directory that may still have entries in its checkpoints. Guarded by Manager.changing.
	deleted map[protocol.TopicPartition]bool
}

func newDataDir(m *Manager, path string) *dataDir {
	d := &dataDir{manager: m, deleted: make(map[protocol.TopicPartition]bool)}
	d.Shared = durable.NewShared(datadir.New(m.env, path, d.entries), d, m.opts.journalFileSize)
	return d
}

// newLog returns a log that is neither created nor loaded yet. dirName is "" for the plain name, and cfg is nil for the topic's settings.
func (d *dataDir) newLog(tp protocol.TopicPartition, dirName string, cfg *Config) *Log {
	m := d.manager
	if cfg == nil && m.opts.ConfigOf != nil {
		cfg = m.opts.ConfigOf(tp.Topic)
	}
	return replica.New(m.node, d.Shared, tp, dirName, cmp.Or(cfg, m.opts.Config))
}

// diskOf, filesOf and producersOf return the parts of a log.
func diskOf(l *Log) *durable.State { return replica.DiskOf(l) }

func filesOf(l *Log) *segment.Set { return diskOf(l).Files }

func producersOf(l *Log) *replay.Producers { return diskOf(l).Producers }

func disksOf(logs []*Log) []*durable.State {
	disks := make([]*durable.State, len(logs))
	for i, l := range logs {
		disks[i] = diskOf(l)
	}
	return disks
}

func (d *dataDir) has(l *Log) bool { return l != nil && filesOf(l).DataDir == d.Dir }

// States implements [durable.Owner].
func (d *dataDir) States() []*durable.State { return disksOf(d.logs()) }

// entries lists what the checkpoints must say about each log. A log that could not be loaded keeps the entries that it had at the start,
// because a later start may be able to load it. An absent log keeps its entry until the start is complete: only then can the broker ask for
// the log, see [Manager.CheckAbsent].
func (d *dataDir) entries(withSegments bool) iter.Seq2[protocol.TopicPartition, datadir.Entries] {
	return func(yield func(protocol.TopicPartition, datadir.Entries) bool) {
		m := d.manager
		m.mu.RLock()
		defer m.mu.RUnlock()
		for future, logs := range []map[protocol.TopicPartition]*Log{m.logs, m.futures} {
			for tp, l := range logs {
				if d.has(l) && (future == 0 || !d.has(m.logs[tp])) && !yield(tp, diskOf(l).Entries(withSegments)) {
					return
				}
			}
		}
		for tp, failure := range m.broken {
			if failure.Dir == d.Path && m.logs[tp] == nil && !yield(tp, failure.entries) {
				return
			}
		}
		for tp, failure := range m.absent {
			if failure.Dir == d.Path && !d.Claimed.Load() && m.broken[tp] == nil && !yield(tp, failure.entries) {
				return
			}
		}
	}
}

// markDeleted remembers that the checkpoints may still have entries for a deleted log.
func (d *dataDir) markDeleted(tp protocol.TopicPartition) {
	d.deleted[tp] = true
	d.HighWatermarks.MarkStale() // otherwise the next start would find the stale entry and consider the partition absent
}

// purgeDeletedFromCheckpoints rewrites the checkpoints before a partition is created, if they may have entries for a deleted
// partition of the same name. Those entries would be wrong for the new one.
func (d *dataDir) purgeDeletedFromCheckpoints(tp protocol.TopicPartition) error {
	if err := d.ReplaceCheckpoints(); err != nil || !d.deleted[tp] {
		return err
	}
	err := d.StoreCheckpoints()
	if err == nil {
		clear(d.deleted)
	}
	return err
}

// logs returns the current logs in the directory.
func (d *dataDir) logs() []*Log {
	return slices.DeleteFunc(d.manager.currentLogs(), func(l *Log) bool { return !d.has(l) })
}

func (m *Manager) onlineDirs() []*dataDir {
	return slices.DeleteFunc(slices.Clone(m.dirs), func(d *dataDir) bool { return d.Err() != nil })
}

// dirAt returns the data directory with a path, as it was configured, or nil.
func (m *Manager) dirAt(path string) *dataDir {
	if i := slices.IndexFunc(m.dirs, func(d *dataDir) bool { return d.Path == path }); i >= 0 {
		return m.dirs[i]
	}
	return nil
}

func (m *Manager) dirOf(l *Log) *dataDir { return m.dirAt(l.DataDir()) }

// DirError reports whether path is a data directory, and returns the failure that took it offline, if any.
func (m *Manager) DirError(path string) (known bool, err error) {
	if d := m.dirAt(path); d != nil {
		return true, d.Err()
	}
	return false, nil
}

// FailDir takes a data directory offline, as an I/O error in it does.
func (m *Manager) FailDir(path string, err error) {
	if d := m.dirAt(path); d != nil {
		_ = d.Fail("use", err)
	}
}

func (m *Manager) onDirFailure(d *datadir.Dir) {
	if m.node.Cleaner != nil {
		m.node.Cleaner.DropDir(d.Path)
	}
	if m.opts.OnDirFailure != nil {
		m.opts.OnDirFailure(d.Path, d.Err(), len(m.onlineDirs()))
	}
}

// Cordon sets the data directories that get a new log only if no other is online (KIP-1066). Their logs stay.
func (m *Manager) Cordon(paths []string) { m.cordoned.Store(&paths) }

// IsCordoned reports whether the last call of Cordon has named a data directory.
func (m *Manager) IsCordoned(path string) bool {
	paths := m.cordoned.Load()
	return paths != nil && slices.Contains(*paths, path)
}

// chooseDirForNewLog chooses the directory of a new log: the one that hint names by path or id, or
// the one with the fewest logs among those that are not cordoned and have room.
func (m *Manager) chooseDirForNewLog(hint string) (*dataDir, error) {
	live := m.onlineDirs()
	if len(live) == 0 {
		return nil, m.dirs[0].Err()
	}
	if hint == "" {
		isCordoned := func(d *dataDir) bool { return m.IsCordoned(d.Path) }
		isFull := func(d *dataDir) bool { return d.Space.FullErr.Load() != nil }
		for _, isAvoided := range []func(*dataDir) bool{isCordoned, isFull} {
			if others := slices.DeleteFunc(slices.Clone(live), isAvoided); len(others) > 0 {
				live = others
			}
		}
		return slices.MinFunc(live, func(a, b *dataDir) int { return cmp.Compare(a.logCount.Load(), b.logCount.Load()) }), nil
	}
	for _, d := range m.dirs {
		if d.Path == hint || (!d.id.IsZero() && d.id.String() == hint) {
			return d, d.Err()
		}
	}
	return nil, protocol.Errorf(protocol.ErrLogDirNotFound, "there is no data directory %s", hint)
}

// StartSyncs begins the syncs that [Log.QueueSync] has queued. It costs almost nothing if there are none.
func (m *Manager) StartSyncs() {
	for _, d := range m.dirs {
		d.Syncer.Start()
	}
}
