package log

import (
	"cmp"
	"sync/atomic"
)

// RunCheckpoint writes the recovery point checkpoint of each directory in which a recovery point has changed.
func (m *Manager) RunCheckpoint() {
	m.checkpoint(func(d *dataDir) *atomic.Bool { return &d.recoveryPointsChanged },
		func(d *dataDir) *CheckpointFile { return d.recoveryPoints },
		recoveryPointOf)
}

// RunStartCheckpoint writes the log start offset checkpoints. They have entries only for logs whose start offset is
// above the base offset of their first segment.
func (m *Manager) RunStartCheckpoint() {
	m.checkpoint(func(d *dataDir) *atomic.Bool { return &d.logStartsChanged },
		func(d *dataDir) *CheckpointFile { return d.logStarts },
		logStartOf)
}

// RunWatermarkCheckpoint writes the high watermark checkpoint of each directory in which a high watermark has changed.
func (m *Manager) RunWatermarkCheckpoint() {
	m.checkpoint(func(d *dataDir) *atomic.Bool { return &d.watermarksChanged },
		func(d *dataDir) *CheckpointFile { return d.highWatermarks },
		highWatermarkOf)
}

func (m *Manager) checkpoint(changed func(*dataDir) *atomic.Bool, file func(*dataDir) *CheckpointFile, offset func(*Log) (int64, bool)) {
	for _, d := range m.dirs {
		if d.err() != nil || !changed(d).Swap(false) {
			continue
		}
		if err := m.writeCheckpoint(d, file(d), offset); err != nil {
			changed(d).Store(true)
			d.fail("write a checkpoint", err)
		}
	}
}

// writeCheckpoint writes a checkpoint of all current logs in a directory.
func (m *Manager) writeCheckpoint(d *dataDir, file *CheckpointFile, offset func(*Log) (int64, bool)) error {
	d.checkpointMu.Lock()
	defer d.checkpointMu.Unlock()
	var entries []PartitionOffset
	if file == d.recoveryPoints {
		entries = m.gapEntries(d)
	}
	for _, l := range m.snapshot() {
		if l.location.Load().dir != d {
			continue
		}
		if o, ok := offset(l); ok {
			entries = append(entries, PartitionOffset{Partition: l.partition, Offset: o})
			if file == d.recoveryPoints {
				l.listed.Store(true)
			}
		}
	}
	entries = append(entries, m.brokenOffsets(d, file)...)
	if file == d.recoveryPoints {
		entries = withChecksum(entries)
	}
	err := file.Write(entries)
	if file == d.recoveryPoints && err == nil {
		d.claimed.Store(true)
	}
	return err
}

// brokenOffsets returns the entries that the checkpoint file held at startup for logs that could not be loaded. The
// entries are preserved because a later startup that can load those logs will need them.
func (m *Manager) brokenOffsets(d *dataDir, file *CheckpointFile) (entries []PartitionOffset) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for tp, failure := range m.broken {
		if failure.Dir != d.path || m.logs[tp] != nil {
			continue
		}
		if offset, ok := failure.offsets[file]; ok {
			entries = append(entries, PartitionOffset{Partition: tp, Offset: offset})
		}
	}
	return entries
}

func recoveryPointOf(l *Log) (int64, bool) { return l.recoveryPoint.Load(), true }

func highWatermarkOf(l *Log) (int64, bool) { return l.highWatermark.Load(), true }

// logStartOf returns the log start offset, and whether it is above the base offset of the first segment.
func logStartOf(l *Log) (int64, bool) {
	start := l.logStartOffset.Load()
	return start, start > (*l.segments.Load())[0].baseOffset
}

func (m *Manager) checkpointRecoveryPoints(d *dataDir) error {
	return m.writeCheckpoint(d, d.recoveryPoints, recoveryPointOf)
}

// checkpointAll writes all checkpoints of a directory.
func (m *Manager) checkpointAll(d *dataDir) error {
	return cmp.Or(
		m.checkpointRecoveryPoints(d),
		m.writeCheckpoint(d, d.logStarts, logStartOf),
		m.writeCheckpoint(d, d.highWatermarks, highWatermarkOf),
	)
}
