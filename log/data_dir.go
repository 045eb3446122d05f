package log

import (
	"cmp"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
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
