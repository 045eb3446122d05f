package log

import (
	"fmt"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/platform"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DiskFullError reports that a data directory rejects appends because its disk is full. Reads still work, and appends
// resume once space is available. It unwraps to KAFKA_STORAGE_ERROR, which clients retry.
type DiskFullError struct {
	Dir    string
	Usable int64 // bytes free
	Needed int64 // bytes that must be free for appends to be accepted
	Err    error // the error of the failed write; nil if no write failed but less than Needed is free
}

func (e *DiskFullError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("data directory %s is full, records are refused until a write succeeds: %v", e.Dir, e.Err)
	}
	return fmt.Sprintf("data directory %s is full, records are refused while less than %d MiB are free (free now: %d MiB)", e.Dir, e.Needed>>20, e.Usable>>20)
}

// Unwrap returns KAFKA_STORAGE_ERROR.
func (e *DiskFullError) Unwrap() error { return protocol.ErrKafkaStorageError }

// minFreeBytes returns how many bytes must be free in a file system for records to be accepted: 1% of its size, but between
// 16 MiB and 1 GiB. This reserve is for indexes, checkpoints, the metadata store and committed group offsets.
func minFreeBytes(total int64) int64 { return min(max(total/100, 16<<20), 1<<30) }

// diskSpace records whether a data directory has room for records.
type diskSpace struct {
	refusal atomic.Pointer[DiskFullError] // why records are refused, or nil
	tryAtMs atomic.Int64                  // after a failed write: when the next attempt is allowed
}

const fullRetryMs = 1000

// checkRoomForAppend returns an error if an append must be refused now. The batches of coordinators are small, so they are
// accepted as long as there is any room.
func (d *dataDir) checkRoomForAppend(origin AppendOrigin) error {
	r := d.space.refusal.Load()
	switch {
	case r == nil, r.Err == nil && origin == OriginCoordinator:
		return d.replaceCheckpoints()
	case r.Err == nil:
		return r
	}
	now := d.manager.nowMs()
	if at := d.space.tryAtMs.Load(); now >= at && d.space.tryAtMs.CompareAndSwap(at, now+fullRetryMs) {
		return d.replaceCheckpoints() // let this append through to test whether there is space again
	}
	return r
}

// noteFull records that a write failed for lack of space, so that further appends are refused.
func (d *dataDir) noteFull(err error) {
	d.space.tryAtMs.Store(d.manager.nowMs() + fullRetryMs)
	_, usable := d.totalAndFreeBytes()
	r := &DiskFullError{Dir: d.path, Usable: usable, Err: err}
	if before := d.space.refusal.Swap(r); before == nil {
		d.manager.opts.Logger.Error("Data directory is full, records are refused until space is freed", "dir", d.path, "usable", usable, "err", err)
	}
}

// recheckSpaceIfFull is called after a successful write. If appends are being refused because an earlier write failed, it checks
// whether they can be accepted again.
func (d *dataDir) recheckSpaceIfFull() {
	if r := d.space.refusal.Load(); r != nil && r.Err != nil {
		d.updateSpace(r)
	}
}

// checkSpace measures the free space and updates whether records are refused.
func (d *dataDir) checkSpace() {
	if r := d.space.refusal.Load(); r == nil || r.Err == nil {
		d.updateSpace(r)
	}
}

func (d *dataDir) updateSpace(before *DiskFullError) {
	total, usable := d.totalAndFreeBytes()
	needed := minFreeBytes(total)
	if before != nil && before.Err == nil {
		needed += needed / 4 // hysteresis, so that the state does not flap
	}
	if total <= 0 || usable >= needed {
		if before != nil && d.space.refusal.CompareAndSwap(before, nil) {
			d.manager.opts.Logger.Info("Data directory has free space again, records are accepted", "dir", d.path, "usable", usable)
		}
		return
	}
	if d.space.refusal.CompareAndSwap(before, &DiskFullError{Dir: d.path, Usable: usable, Needed: needed}) && before == nil {
		d.manager.opts.Logger.Error("Data directory is full, records are refused until space is freed", "dir", d.path, "usable", usable, "needed", needed)
	}
}

// totalAndFreeBytes returns the size and the free space of the directory's file system in bytes, or -1 for both if unknown.
func (d *dataDir) totalAndFreeBytes() (total, usable int64) {
	if s, ok := d.manager.opts.FS.(interface {
		Usage(string) (int64, int64, error)
	}); ok {
		if total, usable, err := s.Usage(d.path); err == nil {
			return total, usable
		}
	}
	return -1, -1
}

// Usage returns the size of the file system that contains name, and the space available to this process, in bytes.
func (OS) Usage(name string) (total, usable int64, err error) {
	return platform.DiskSpace(name)
}

// RunSpaceCheck checks the free space of the data directories. The background loop calls it every second.
func (m *Manager) RunSpaceCheck() {
	for _, d := range m.onlineDirs() {
		d.checkSpace()
	}
}
