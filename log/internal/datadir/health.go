package datadir

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/stall"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DiskFullError reports that a data directory rejects appends because its disk is full. Reads still work, and appends
// resume once space is available. It unwraps to KAFKA_STORAGE_ERROR, which clients retry.
type DiskFullError struct {
	Dir    string
	Usable int64 // bytes free
	Needed int64 // bytes that must be free for appends to be accepted
	Err    error // the error of the failed write; nil if no write failed but too little is free

	// FreeInodes inodes are free, and NeededInodes must be free for appends to be accepted. Both are 0 unless the disk has enough
	// free bytes but too few inodes.
	FreeInodes, NeededInodes int64
}

func (e *DiskFullError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("data directory %s is full, records are rejected until a write succeeds: %v", e.Dir, e.Err)
	}
	if e.NeededInodes > 0 {
		return fmt.Sprintf("data directory %s is full, records are rejected while fewer than %d inodes are free (free now: %d)",
			e.Dir, e.NeededInodes, e.FreeInodes)
	}
	return fmt.Sprintf("data directory %s is full, records are rejected while less than %d MiB are free (free now: %d MiB)", e.Dir, e.Needed>>20, e.Usable>>20)
}

// Unwrap returns KAFKA_STORAGE_ERROR.
func (e *DiskFullError) Unwrap() error { return protocol.ErrKafkaStorageError }

// MinFreeBytes returns how many bytes must be free in a file system for records to be accepted: 1% of its size, but between
// 16 MiB and 1 GiB. This reserve is for indexes, checkpoints, the metadata store and committed group offsets.
func MinFreeBytes(total int64) int64 { return min(max(total/100, 16<<20), 1<<30) }

// MinFreeInodes is like MinFreeBytes for inodes: 1% of all, but between 64 and 65,536.
func MinFreeInodes(total int64) int64 { return min(max(total/100, 64), 1<<16) }

// Space records whether a data directory has room for records.
type Space struct {
	FullErr atomic.Pointer[DiskFullError] // why records are rejected, or nil
	tryAtMs atomic.Int64                  // after a failed write: when the next attempt is allowed

	hadFreeInodes atomic.Bool // the file system has reported a free inode since the start
}

// FullRetryMs is the time between two trial appends after a write has failed for lack of space.
const FullRetryMs = 1000

// CheckRoomForAppend returns an error if an append must be rejected because the disk is full. There are two cases. If free space
// is merely below the reserve, only the batches of coordinators are accepted, because they are small. If a write has failed for
// lack of space, one append per second is let through, to find out whether there is space again.
func (d *Dir) CheckRoomForAppend(origin producer.Origin) error {
	r := d.Space.FullErr.Load()
	switch {
	case r == nil, r.Err == nil && origin == producer.OriginCoordinator:
		return d.ReplaceCheckpoints()
	case r.Err == nil:
		return r
	}
	now := d.NowMs()
	if at := d.Space.tryAtMs.Load(); now >= at && d.Space.tryAtMs.CompareAndSwap(at, now+FullRetryMs) {
		return d.ReplaceCheckpoints() // let this append through to test whether there is space again
	}
	return r
}

// MarkFull records that a write failed for lack of space, so that further appends are rejected.
func (d *Dir) MarkFull(err error) {
	d.Space.tryAtMs.Store(d.NowMs() + FullRetryMs)
	_, usable := d.TotalAndFreeBytes()
	r := &DiskFullError{Dir: d.Path, Usable: usable, Err: err}
	if before := d.Space.FullErr.Swap(r); before == nil {
		d.Logger.Error("data directory is full, records are rejected until space is freed", "dir", d.Path, "usable", usable, "err", err)
	}
}

// RecheckSpaceIfFull is called after a successful write. If appends are being rejected because an earlier write failed, it checks
// whether they can be accepted again.
func (d *Dir) RecheckSpaceIfFull() {
	if r := d.Space.FullErr.Load(); r != nil && r.Err != nil {
		d.updateSpace(r)
	}
}

// CheckSpace measures the free space and updates whether records are rejected. It does nothing if records are rejected because a write
// has failed, since the free space does not show whether writes work again.
func (d *Dir) CheckSpace() {
	if r := d.Space.FullErr.Load(); r == nil || r.Err == nil {
		d.updateSpace(r)
	}
}

func (d *Dir) updateSpace(before *DiskFullError) {
	fullErr := d.findShortage(before != nil && before.Err == nil)
	if fullErr == nil {
		if before != nil && d.Space.FullErr.CompareAndSwap(before, nil) {
			_, usable := d.TotalAndFreeBytes()
			d.Logger.Info("data directory has free space again, records are accepted", "dir", d.Path, "usable", usable)
		}
		return
	}
	if d.Space.FullErr.CompareAndSwap(before, fullErr) && before == nil {
		figures := []any{"dir", d.Path, "usable", fullErr.Usable, "needed", fullErr.Needed}
		if fullErr.NeededInodes > 0 {
			figures = append(figures, "freeInodes", fullErr.FreeInodes, "neededInodes", fullErr.NeededInodes)
		}
		d.Logger.Error("data directory is full, records are rejected until space is freed", figures...)
	}
}

// findShortage returns an error if too few bytes or inodes are free, and otherwise nil. If they were short at the last check, the
// thresholds are a quarter higher. Otherwise a disk near a threshold would keep switching between full and not full.
func (d *Dir) findShortage(wasShort bool) *DiskFullError {
	total, usable := d.TotalAndFreeBytes()
	inodes, freeInodes := d.TotalAndFreeInodes()
	needed, neededInodes := MinFreeBytes(total), MinFreeInodes(inodes)
	if wasShort {
		needed += needed / 4
		neededInodes += neededInodes / 4
	}
	switch {
	case total > 0 && usable < needed:
		return &DiskFullError{Dir: d.Path, Usable: usable, Needed: needed}
	case inodes > 0 && freeInodes < neededInodes:
		return &DiskFullError{Dir: d.Path, Usable: usable, Needed: needed, FreeInodes: freeInodes, NeededInodes: neededInodes}
	}
	return nil
}

// minCredibleInodes is the least number of inodes that a real file system has.
const minCredibleInodes = 1024

// TotalAndFreeInodes returns how many inodes the directory's file system has and how many are free, or -1 for both if that is
// unknown. A file system without a fixed number of inodes reports 0, and some network or virtual machine file systems report
// made-up constants. Such numbers count as unknown, because otherwise the broker would reject all records.
func (d *Dir) TotalAndFreeInodes() (total, free int64) {
	s, ok := d.FS.(interface {
		Inodes(string) (int64, int64, error)
	})
	if !ok {
		return -1, -1
	}
	total, free, err := s.Inodes(d.Path)
	isCredible := total >= minCredibleInodes && free >= 0 && free <= total
	if err != nil || !isCredible {
		return -1, -1
	}
	if free > 0 {
		d.Space.hadFreeInodes.Store(true)
	}
	if !d.Space.hadFreeInodes.Load() {
		return -1, -1
	}
	return total, free
}

// TotalAndFreeBytes returns the size and the free space of the directory's file system in bytes, or -1 for both if unknown.
func (d *Dir) TotalAndFreeBytes() (total, usable int64) {
	if s, ok := d.FS.(interface {
		Usage(string) (int64, int64, error)
	}); ok {
		if total, usable, err := s.Usage(d.Path); err == nil {
			return total, usable
		}
	}
	return -1, -1
}

const (
	// ProbeName is the file that the probe of a data directory writes. Its content means nothing, and a clean shutdown removes it.
	ProbeName = ".barnabas-probe"
	// ProbeInterval is about the time from the start of one probe to the start of the next, unless the probe itself takes longer.
	ProbeInterval = time.Second
)

// Probe detects a slow or hanging disk. About once a second it times a small write and a sync in a data directory.
//
// Timing the writes of records would not be enough. An append only reaches the page cache, so it can succeed while the disk
// hangs. The sync of a segment can take many seconds on a healthy disk. And an idle directory has neither appends nor syncs.
type Probe struct {
	Writes    stall.Operations
	Delays    stall.Delays
	IsOverdue atomic.Bool
	Appends   atomic.Int32 // running appends that began while the probe was overdue (see log.ManagerOptions.Overdue)

	Count, Nanos atomic.Int64 // number and total duration of the finished probes
}

// RunProbe probes the directory until ctx ends or the directory goes offline. It ignores errors, because it only looks for a disk
// that hangs. If the disk fails, the operations on logs get errors too, and decide what they mean.
func (d *Dir) RunProbe(ctx context.Context) {
	fsys, path := d.FS, filepath.Join(d.Path, ProbeName)
	var file vfs.File
	defer func() {
		if file != nil {
			_ = file.Close()
			_ = fsys.Remove(path)
		}
	}()
	write := func() {
		if file == nil {
			file, _ = fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
		}
		if file != nil {
			_, err := file.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixMilli())), 0)
			// A write to a part of a page reads the page first. If that page is unreadable, we drop it. Otherwise no later probe would
			// reach the disk, and no trial write would end the rejections of a full disk.
			if err != nil && !vfs.IsDiskFull(err) {
				_ = file.Truncate(0)
			}
			_ = file.Sync()
			d.probeSpace(file)
		}
	}
	next := time.NewTimer(pace.Coarse(ProbeInterval))
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		if d.Err() != nil {
			return
		}
		// The interval runs while the probe does. If it began only afterwards, a slow disk would be probed less often, and its probes would
		// take too small a share of the time for the controller to notice; see log.DiskProgress.Delay.
		next.Reset(pace.Coarse(ProbeInterval))
		d.Probe.time(d.Overdue, write)
	}
}

// probeSpace finds out whether a full disk has space again. It acts only while appends are being rejected because a write has failed for
// lack of space. It then makes a trial write, and if that succeeds, appends can be accepted again.
//
// It is not enough to check the number of free bytes, because writes can fail although bytes are free, for example under a quota. Nor can
// we rely on the next append as the trial, because it may not come for a long time.
func (d *Dir) probeSpace(file vfs.File) {
	const stampBytes, trialBytes = 8, 64 << 10
	if full := d.Space.FullErr.Load(); full == nil || full.Err == nil {
		return
	}
	_, err := file.WriteAt(make([]byte, trialBytes), stampBytes)
	if err == nil {
		err = file.Sync()
	}
	_ = file.Truncate(stampBytes)
	if err == nil {
		d.RecheckSpaceIfFull()
	}
}

// time runs one write and records how long it takes. If the write takes longer than overdue, IsOverdue is set until it ends.
func (p *Probe) time(overdue time.Duration, write func()) {
	began, end := time.Now(), p.Writes.Begin()
	marked := make(chan struct{})
	timer := time.AfterFunc(overdue, func() {
		p.IsOverdue.Store(true)
		close(marked)
	})
	write()
	if !timer.Stop() {
		// The timer has fired. Wait until it has set the flag; otherwise it could set the flag after we have cleared it.
		<-marked
		p.IsOverdue.Store(false)
	}
	end()
	p.Delays.Add(began, time.Now())
	p.Nanos.Add(int64(time.Since(began)))
	p.Count.Add(1)
}
