package cleaner

import (
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

type cleanerDir struct {
	file    *checkpoint.File
	offsets map[protocol.TopicPartition]int64 // first offset of each partition that has not been compacted yet
	writing sync.Mutex                        // locked before Cleaner.mu, so older contents never overwrite newer ones

	unwritten bool // the last write of the file has failed; guarded by writing
}

// UpdateCheckpoints calls change with the first dirty offsets of a data directory. If change reports that it modified
// them, or if the last write has failed, the checkpoint file is rewritten.
func (c *Cleaner) UpdateCheckpoints(dir string, change func(offsets map[protocol.TopicPartition]int64) bool) error {
	d := c.dirAt(dir)
	if d == nil {
		return nil
	}
	d.writing.Lock()
	defer d.writing.Unlock()
	c.mu.Lock()
	changed := change(d.offsets) || d.unwritten
	var entries []checkpoint.PartitionOffset
	if changed {
		entries = make([]checkpoint.PartitionOffset, 0, len(d.offsets))
		for tp, offset := range d.offsets {
			entries = append(entries, checkpoint.PartitionOffset{Partition: tp, Offset: offset})
		}
	}
	c.mu.Unlock()
	if !changed {
		return nil
	}
	err := d.file.Write(entries)
	d.unwritten = err != nil
	return err
}

// dirAt returns the checkpoint of a data directory, or nil if the directory has failed or compaction is off.
func (c *Cleaner) dirAt(path string) *cleanerDir {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dirs[path]
}

// RetryCheckpoint writes the checkpoint of a data directory if the last write has failed. This is urgent because the
// outdated file may have an offset that is too high, which would mark records as compacted that are not.
func (c *Cleaner) RetryCheckpoint(dir string) error {
	return c.UpdateCheckpoints(dir, func(map[protocol.TopicPartition]int64) bool { return false })
}

// SetCheckpoint sets the first offset of a partition that has not been compacted.
func (c *Cleaner) SetCheckpoint(dir string, tp protocol.TopicPartition, offset int64) error {
	return c.UpdateCheckpoints(dir, func(offsets map[protocol.TopicPartition]int64) bool {
		offsets[tp] = offset
		return true
	})
}

// setCheckpointUnlessStopped sets the checkpoint at the end of a pass. If the pass was asked to stop, the checkpoint stays
// unchanged, as in Apache Kafka. That is safe, because compacting the same records again does no harm.
func (c *Cleaner) setCheckpointUnlessStopped(dir string, tp protocol.TopicPartition, offset int64) error {
	return c.UpdateCheckpoints(dir, func(offsets map[protocol.TopicPartition]int64) bool {
		if c.partitions[tp].stop {
			return false
		}
		offsets[tp] = offset
		return true
	})
}

// Checkpoint returns the first offset of a partition that has not been compacted. The boolean is false if the partition
// has no checkpoint.
func (c *Cleaner) Checkpoint(dir string, tp protocol.TopicPartition) (int64, bool) {
	d := c.dirAt(dir)
	if d == nil {
		return 0, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	offset, ok := d.offsets[tp]
	return offset, ok
}

// TruncateCheckpoint lowers the partition's checkpoint to offset if it is above, as must
// be done when the log is truncated.
func (c *Cleaner) TruncateCheckpoint(dir string, tp protocol.TopicPartition, offset int64) error {
	return c.UpdateCheckpoints(dir, func(offsets map[protocol.TopicPartition]int64) bool {
		if offsets[tp] <= offset {
			return false
		}
		offsets[tp] = offset
		return true
	})
}

// RemoveCheckpoint removes the checkpoint entry of a deleted partition.
func (c *Cleaner) RemoveCheckpoint(dir string, tp protocol.TopicPartition) error {
	return c.UpdateCheckpoints(dir, func(offsets map[protocol.TopicPartition]int64) bool {
		delete(c.uncleanable, tp)
		delete(c.holds, tp)
		delete(c.wanted, tp)
		_, there := offsets[tp]
		delete(offsets, tp)
		return there
	})
}

// MoveCheckpoint moves a partition's checkpoint entry to another data directory.
func (c *Cleaner) MoveCheckpoint(tp protocol.TopicPartition, fromDir, toDir string) error {
	offset, ok := c.Checkpoint(fromDir, tp)
	if !ok {
		return nil
	}
	if err := c.SetCheckpoint(toDir, tp, offset); err != nil {
		return err
	}
	return c.UpdateCheckpoints(fromDir, func(offsets map[protocol.TopicPartition]int64) bool {
		delete(offsets, tp)
		return true
	})
}

// DropDir stops using a data directory that has failed.
func (c *Cleaner) DropDir(dir string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.dirs, dir)
}
