package datadir

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/stall"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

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
