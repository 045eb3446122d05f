package log

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// dirCheckpoint is a file with one offset for each log of a data directory, future logs included.
//
// Invariant: an offset in the file is never above the log's own. Appends raise recovery points and high watermarks, and
// the file follows later. An operation that lowers an offset, or raises a log start offset, writes the file before it
// returns.
type dirCheckpoint struct {
	*checkpoint.File
	dir      *dataDir
	offsetOf func(*Log) (offset int64, needed bool)

	changed atomic.Bool // the file is out of date
	writing sync.Mutex  // held from collecting the offsets to the end of the write, so older ones never replace newer ones
}

func newDirCheckpoint(d *dataDir, name string, offsetOf func(*Log) (int64, bool)) *dirCheckpoint {
	return &dirCheckpoint{File: checkpoint.NewFile(d.manager.opts.FS, filepath.Join(d.path, name)), dir: d, offsetOf: offsetOf}
}

// RunCheckpoint writes the recovery point checkpoint of each directory in which a recovery point has changed.
func (m *Manager) RunCheckpoint() {
	for _, d := range m.onlineDirs() {
		_ = d.recoveryPoints.writeIfStaleOrFail()
	}
}

// RunStartCheckpoint writes the log start offset checkpoints that are out of date: their last write has failed, or
// retention has made entries unnecessary.
func (m *Manager) RunStartCheckpoint() {
	for _, d := range m.onlineDirs() {
		_ = d.logStarts.writeIfStaleOrFail()
	}
}

// RunWatermarkCheckpoint writes the high watermark checkpoint of each directory in which a high watermark has changed.
func (m *Manager) RunWatermarkCheckpoint() {
	for _, d := range m.onlineDirs() {
		_ = d.highWatermarks.writeIfStaleOrFail()
	}
}

// write makes the present offsets durable.
func (c *dirCheckpoint) write() error {
	c.changed.Store(true)
	return c.writeIfStale()
}

// writeIfStale writes the file if it is out of date. Calls that wait for a write in progress share the next one.
func (c *dirCheckpoint) writeIfStale() error {
	c.writing.Lock()
	defer c.writing.Unlock()
	if !c.changed.Swap(false) {
		return nil
	}
	err := c.writeEntries(c.entries())
	if err != nil {
		c.changed.Store(true)
	}
	return err
}

func (c *dirCheckpoint) writeEntries(entries []checkpoint.PartitionOffset) error {
	if c == c.dir.logStarts {
		if err := c.dir.journal.copyLogStarts(entries); err != nil {
			return err
		}
	}
	return c.Write(entries)
}

// writeIfStaleOrFail is writeIfStale with the error handling of [dataDir.fail].
func (c *dirCheckpoint) writeIfStaleOrFail() error {
	if err := c.writeIfStale(); err != nil {
		return c.dir.fail("write a checkpoint", err)
	}
	return nil
}

// entries returns what the file must hold. A log that could not be loaded keeps the entries that it had at the start,
// because a later start may be able to load it. An absent log keeps its entry until the start is complete: only then can the
// broker ask for the log, see [Manager.CheckAbsent].
func (c *dirCheckpoint) entries() (entries []checkpoint.PartitionOffset) {
	d, m := c.dir, c.dir.manager
	add := func(tp protocol.TopicPartition, offset, gapsBelow int64) {
		entries = append(entries, checkpoint.PartitionOffset{Partition: tp, Offset: offset})
		if c == d.recoveryPoints && gapsBelow > offset {
			tp.Topic = gapsPrefix + tp.Topic
			entries = append(entries, checkpoint.PartitionOffset{Partition: tp, Offset: gapsBelow})
		}
	}
	isHere := func(l *Log) bool { return l != nil && l.location.Load().dir == d }
	topicIDs := topicIDsByName{}
	m.mu.RLock()
	entries = make([]checkpoint.PartitionOffset, 0, max(0, d.logCount.Load())+1)
	for future, logs := range []map[protocol.TopicPartition]*Log{m.logs, m.futures} {
		for tp, l := range logs {
			if !isHere(l) || (future == 1 && isHere(m.logs[tp])) {
				continue
			}
			offset, needed := c.offsetOf(l)
			if needed {
				add(tp, offset, l.gapsBelow.Load())
			}
			if c == d.highWatermarks && l.hasLeaderAcks.Load() {
				add(withPrefix(leaderAcksPrefix, tp), 0, 0)
			}
			if c == d.recoveryPoints {
				entries = l.storedBounds().appendEntries(entries, tp, (*l.segments.Load())[0].baseOffset)
				entries = l.appendTxnChecksums(l.appendDenseEntry(entries, offset))
				entries = l.appendLogStartEntry(l.appendInventory(entries, offset))
				topicIDs.add(tp.Topic, l.ProbableTopicID())
			}
		}
	}
	for tp, failure := range m.broken {
		offset, hasOffset := failure.offsets[c]
		hasEntry := hasOffset || (c == d.recoveryPoints && failure.gapsBelow > 0)
		if hasEntry && failure.Dir == d.path && m.logs[tp] == nil {
			add(tp, offset, failure.gapsBelow)
			if c == d.recoveryPoints {
				entries = append(failure.bounds.appendEntries(entries, tp, 0), failure.lossEntries...)
				topicIDs.add(tp.Topic, failure.topicID())
			}
		}
	}
	for tp, failure := range m.absent {
		if offset, ok := failure.offsets[c]; ok && !d.claimed.Load() && m.broken[tp] == nil {
			add(tp, offset, 0)
		}
	}
	m.mu.RUnlock()
	return topicIDs.appendEntries(entries)
}

func recoveryPointOf(l *Log) (int64, bool) { return l.recoveryPoint.Load(), true }

func highWatermarkOf(l *Log) (int64, bool) { return l.highWatermark.Load(), true }

// logStartOf returns the log start offset, and whether it is above the base offset of the first segment.
func logStartOf(l *Log) (int64, bool) {
	start := l.logStartOffset.Load()
	return start, start > (*l.segments.Load())[0].baseOffset
}

// writeCheckpoints writes all checkpoints of the directory.
func (d *dataDir) writeCheckpoints() error {
	for _, c := range []*dirCheckpoint{d.recoveryPoints, d.logStarts, d.highWatermarks} {
		if err := c.write(); err != nil {
			return d.fail("write a checkpoint", err)
		}
	}
	return nil
}

// replaceCheckpoints replaces the checkpoints that the start has found. They may have entries of deleted logs, or offsets above the end
// of a log, which would be wrong for new batches. The start calls it, but it must also succeed on a full disk. So appends
// and creations call it too, and fail until it has succeeded once.
func (d *dataDir) replaceCheckpoints() error {
	if d.claimed.Load() {
		return nil
	}
	err := d.writeCheckpoints()
	if err == nil {
		d.claimed.Store(true)
	}
	return err
}
