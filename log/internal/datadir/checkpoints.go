package datadir

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
)

// Checkpoint is a file with one offset for each log of a data directory, future logs included.
//
// Invariant: an offset in the file is never above the log's own. Appends raise recovery points and high watermarks, and
// the file follows later. An operation that lowers an offset, or raises a log start offset, writes the file before it
// returns.
type Checkpoint struct {
	*checkpoint.File
	dir         *Dir
	entries     func() []checkpoint.PartitionOffset
	BeforeWrite func([]checkpoint.PartitionOffset) error // may be nil

	changed atomic.Bool // the file is out of date
	writing sync.Mutex  // held from collecting the offsets to the end of the write, so older ones never replace newer ones
}

func newDirCheckpoint(d *Dir, name string, entries func() []checkpoint.PartitionOffset) *Checkpoint {
	return &Checkpoint{File: checkpoint.NewFile(d.FS, filepath.Join(d.Path, name)), dir: d, entries: entries}
}

// MarkStale says that the file is out of date. Each rise of a high watermark calls it, so it writes the flag only if that changes it.
func (c *Checkpoint) MarkStale() {
	if !c.changed.Load() {
		c.changed.Store(true)
	}
}

// Store makes the present offsets durable.
func (c *Checkpoint) Store() error {
	c.changed.Store(true)
	return c.StoreIfStale()
}

// StoreIfStale writes the file if it is out of date. Calls that wait for a write in progress share the next one.
func (c *Checkpoint) StoreIfStale() (err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if !c.changed.Swap(false) {
		return nil
	}
	entries := c.entries()
	if c.BeforeWrite != nil {
		err = c.BeforeWrite(entries)
	}
	if err == nil {
		err = c.Write(entries)
	}
	if err != nil {
		c.changed.Store(true)
	}
	return err
}

// StoreIfStaleOrFail is StoreIfStale with the error handling of [Dir.Fail].
func (c *Checkpoint) StoreIfStaleOrFail() error {
	if err := c.StoreIfStale(); err != nil {
		return c.dir.Fail("write a checkpoint", err)
	}
	return nil
}

// StoreCheckpoints writes all checkpoints of the directory.
func (d *Dir) StoreCheckpoints() error {
	for _, c := range []*Checkpoint{d.RecoveryPoints, d.LogStarts, d.HighWatermarks} {
		if err := c.Store(); err != nil {
			return d.Fail("write a checkpoint", err)
		}
	}
	return nil
}

// ReplaceCheckpoints replaces the checkpoints that the start has found. They may have entries of deleted logs, or offsets above the end
// of a log, which would be wrong for new batches. The start calls it, but it must also succeed on a full disk. So appends
// and creations call it too, and fail until it has succeeded once.
func (d *Dir) ReplaceCheckpoints() error {
	if d.Claimed.Load() {
		return nil
	}
	err := d.StoreCheckpoints()
	if err == nil {
		d.Claimed.Store(true)
	}
	return err
}
