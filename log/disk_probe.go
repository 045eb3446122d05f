package log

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
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// probeName is the file that the probe of a data directory writes. Its content means nothing, and a clean shutdown removes
	// it.
	probeName = ".barnabas-probe"
	// probeInterval is about the time from the start of one probe to the start of the next, unless the probe itself takes longer.
	probeInterval = time.Second

	// If a disk hangs, an append blocks in a system call or on the log's mutex, and neither wait can be interrupted. These two limits keep
	// the number of such appends small. They reject nothing if the disk is only busy, because appends then still go into the page cache at
	// once.
	//
	// maxBlockedPerLog is how many appends may wait on the mutex of one log. Further appends wait in awaitTurnToBlock, which can give up.
	maxBlockedPerLog = 4
	// maxBlockedPerDir is how many new appends may run in a data directory while its probe is overdue, that is, has been running for longer
	// than ManagerOptions.Overdue.
	maxBlockedPerDir = 16
	// overdueCheckInterval is how often an append that waits in awaitTurnToBlock checks whether the disk hangs.
	overdueCheckInterval = 250 * time.Millisecond
)

// ErrStalled says that records were not appended because the disk hangs. A client gets KAFKA_STORAGE_ERROR, and then looks up the
// partition's leader again.
var ErrStalled = fmt.Errorf("%w: the disk does not finish its writes", protocol.ErrKafkaStorageError)

// diskProbe detects a slow or hanging disk. About once a second it times a small write and a sync in a data directory.
//
// Timing the writes of records would not be enough. An append only reaches the page cache, so it can succeed while the disk
// hangs. The sync of a segment can take many seconds on a healthy disk. And an idle directory has neither appends nor syncs.
type diskProbe struct {
	writes    stall.Operations
	delays    stall.Delays
	isOverdue atomic.Bool
	appends   atomic.Int32 // running appends that began while the probe was overdue (see ManagerOptions.Overdue)

	count, nanos atomic.Int64 // number and total duration of the finished probes
}

// DiskProgress describes how the disks of the data directories keep up.
type DiskProgress struct {
	// Stall is the age of the oldest probe that has not ended, and StalledDir is its directory.
	Stall      time.Duration
	StalledDir string
	// Delay is the percentage of the last ManagerOptions.DelayWindow that was spent in slow probes. It is measured for each directory.
	// Delay is the highest result, and SlowDir is its directory.
	Delay   int32
	SlowDir string
}

// DiskProgress returns the results of the probes. It does no I/O, and waits for none.
func (m *Manager) DiskProgress() (p DiskProgress) {
	now := time.Now()
	for _, d := range m.onlineDirs() {
		if age := d.probe.writes.Oldest(); age > p.Stall {
			p.Stall, p.StalledDir = age, d.path
		}
		if delay := d.probe.delays.Percent(now); delay > p.Delay {
			p.Delay, p.SlowDir = delay, d.path
		}
	}
	return p
}

// ProbeTimes are the times of the probes of one data directory.
type ProbeTimes struct {
	Count   int64         // probes that have finished since the broker started
	Sum     time.Duration // their total duration
	Pending time.Duration // how long the current probe has been running, or 0
}

// ProbeTimes returns the times of the online directories that have been probed, by path. It does no I/O, and waits for none.
func (m *Manager) ProbeTimes() map[string]ProbeTimes {
	all := map[string]ProbeTimes{}
	for _, d := range m.onlineDirs() {
		times := ProbeTimes{Count: d.probe.count.Load(), Sum: time.Duration(d.probe.nanos.Load()), Pending: d.probe.writes.Oldest()}
		if times != (ProbeTimes{}) {
			all[d.path] = times
		}
	}
	return all
}

// runProbe probes the directory until ctx ends or the directory goes offline. It ignores errors, because it only looks for a disk
// that hangs. If the disk fails, the operations on logs get errors too, and decide what they mean.
func (d *dataDir) runProbe(ctx context.Context) {
	fsys, path := d.manager.opts.FS, filepath.Join(d.path, probeName)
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
	next := time.NewTimer(pace.Coarse(probeInterval))
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		if d.err() != nil {
			return
		}
		// The interval runs while the probe does. If it began only afterwards, a slow disk would be probed less often, and its probes would
		// take too small a share of the time for the controller to notice; see DiskProgress.Delay.
		next.Reset(pace.Coarse(probeInterval))
		d.probe.time(d.manager.opts.Overdue, write)
	}
}

// probeSpace finds out whether a full disk has space again. It acts only while appends are being rejected because a write has failed for
// lack of space. It then makes a trial write, and if that succeeds, appends can be accepted again.
//
// It is not enough to check the number of free bytes, because writes can fail although bytes are free, for example under a quota. Nor can
// we rely on the next append as the trial, because it may not come for a long time.
func (d *dataDir) probeSpace(file vfs.File) {
	const stampBytes, trialBytes = 8, 64 << 10
	if full := d.space.fullErr.Load(); full == nil || full.Err == nil {
		return
	}
	_, err := file.WriteAt(make([]byte, trialBytes), stampBytes)
	if err == nil {
		err = file.Sync()
	}
	_ = file.Truncate(stampBytes)
	if err == nil {
		d.recheckSpaceIfFull()
	}
}

// time runs one write and records how long it takes. If the write takes longer than overdue, isOverdue is set until it ends.
func (p *diskProbe) time(overdue time.Duration, write func()) {
	began, end := time.Now(), p.writes.Begin()
	marked := make(chan struct{})
	timer := time.AfterFunc(overdue, func() {
		p.isOverdue.Store(true)
		close(marked)
	})
	write()
	if !timer.Stop() {
		// The timer has fired. Wait until it has set the flag; otherwise it could set the flag after we have cleared it.
		<-marked
		p.isOverdue.Store(false)
	}
	end()
	p.delays.Add(began, time.Now())
	p.nanos.Add(int64(time.Since(began)))
	p.count.Add(1)
}

// lockForAppend locks mu and returns true. It returns false without the lock if maxBlockedPerLog appends are already waiting for
// mu and the disk seems to hang.
func (l *Log) lockForAppend() bool {
	if l.mu.TryLock() {
		return true
	}
	// A wait for a mutex cannot be given up, so an append needs a place in l.appenders before it may wait.
	select {
	case l.appenders <- struct{}{}:
	default:
		if !l.awaitTurnToBlock() {
			return false
		}
	}
	l.mu.Lock()
	<-l.appenders
	return true
}

// awaitTurnToBlock waits for a place in Log.appenders and returns true. It gives up and returns false if the probe of the data
// directory is overdue.
func (l *Log) awaitTurnToBlock() bool {
	ticker := time.NewTicker(overdueCheckInterval)
	defer ticker.Stop()
	for !l.location.Load().dir.probe.isOverdue.Load() {
		select {
		case l.appenders <- struct{}{}:
			return true
		case <-ticker.C:
		}
	}
	return false
}

// rejectAsStalled fails with [ErrStalled] all appends of a group that have passed validation.
func (l *Log) rejectAsStalled(group []GroupAppend) {
	for i := range group {
		a := &group[i]
		if a.appending {
			a.Err, a.Info = ErrStalled, l.emptyAppendInfo()
		}
		if a.Err != nil && a.Options.Origin == OriginClient { // the producer's next batch must not overtake this one
			l.manager.NoteRejected(l.partition, l.TopicID(), a.Records, a.Err)
		}
	}
}
