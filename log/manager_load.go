package log

import (
	"context"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/protocol"
)

// dirLoad holds the state needed while the logs of one data directory are loaded at startup.
type dirLoad struct {
	manager *Manager
	dir     *dataDir
	clean   bool
	names   []string // names of its subdirectories
	journal map[journalKey][]journalRecord
	// stoppedEpoch is the broker epoch in the marker of the clean shutdown, -1 for none.
	stoppedEpoch int64

	recoveryPoints map[protocol.TopicPartition]int64
	gapsBelow      map[protocol.TopicPartition]int64 // see gaps.go; nil if unknown
	logStarts      map[protocol.TopicPartition]int64
	highWatermarks map[protocol.TopicPartition]int64
	notes          map[protocol.TopicPartition]progressNote
	failed         bool // the directory failed when it was last used, see progressFile
	compacted      map[protocol.TopicPartition]int64
}

// load finds the logs in all directories and loads them, in parallel.
func (m *Manager) load(ctx context.Context) error {
	m.wasClean, m.stoppedEpoch = true, -1
	var loads []*dirLoad
	var stopped []int64 // broker epochs of the directories' markers
	type job struct {
		load *dirLoad
		name string
	}
	var jobs []job
	for _, d := range m.live() {
		r := &dirLoad{manager: m, dir: d}
		if err := r.prepare(); err != nil {
			d.fail("load", err)
			continue
		}
		loads = append(loads, r)
		m.wasClean = m.wasClean && (r.clean || len(r.names) == 0)
		if r.clean || len(r.names) > 0 { // a new, empty directory has no epoch to compare
			stopped = append(stopped, r.stoppedEpoch)
		}
		for _, name := range r.names {
			jobs = append(jobs, job{r, name})
		}
	}
	if len(stopped) > 0 && slices.Min(stopped) == slices.Max(stopped) {
		m.stoppedEpoch = stopped[0]
	}
	next := make(chan []job)
	var wg sync.WaitGroup
	for range max(1, m.opts.RecoveryThreads) {
		wg.Go(func() {
			for batch := range next {
				for _, j := range batch {
					j.load.loadOne(j.name)
				}
			}
		})
	}
	const share = 16
	for i := 0; i < len(jobs) && ctx.Err() == nil; i += share {
		next <- jobs[i:min(i+share, len(jobs))]
	}
	close(next)
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, r := range loads {
		r.findAbsent()
		r.findStaleEntries()
		m.opts.Logger.Info("Loaded logs", "dir", r.dir.path, "count", len(r.names), "clean", r.clean)
	}
	return nil
}

// findStaleEntries finds the entries of the recovery point checkpoint that would be wrong once new records are appended. An
// entry is stale if its log is not in the directory, if it is above the end of its log, or if recovery found an offset gap
// that the checkpoint does not record (see gaps.go).
func (r *dirLoad) findStaleEntries() {
	d := r.dir
	d.deleted = make(map[protocol.TopicPartition]bool)
	for tp, offset := range r.recoveryPoints {
		if l := r.manager.logs[tp]; l == nil || l.location.Load().dir != d {
			d.deleted[tp] = true
		} else if offset > l.recoveryPoint.Load() || r.gapsBelow != nil && l.gapsBelow.Load() > r.gapsBelow[tp] {
			d.recoveryPointsAhead = true
		}
	}
}

// lowerRecoveryPoints rewrites the recovery point checkpoint at the end of startup if it has an offset above the end of its
// log. Otherwise new batches below that offset would count as synced: after a crash, recovery would neither check them nor
// restore them from the journal.
func (d *dataDir) lowerRecoveryPoints() {
	// A checkpoint that another program wrote can wait: it is rewritten soon anyway, and always before the journal is used.
	if !d.recoveryPointsAhead || !d.claimed.Swap(false) {
		return
	}
	if err := d.claim(); err != nil {
		d.recoveryPointsChanged.Store(true)
		d.fail("write a checkpoint", err)
	}
}

// prepare reads the files that belong to the directory itself. It removes the marker of the clean shutdown, so that a later
// crash is not mistaken for a clean shutdown.
func (r *dirLoad) prepare() error {
	fsys, d := r.manager.opts.FS, r.dir
	clean, epoch, err := readCleanShutdown(fsys, d.path)
	if err != nil {
		return err
	}
	r.clean, r.stoppedEpoch = clean, epoch
	entries, err := fsys.ReadDir(d.path)
	if err != nil {
		return err
	}
	var journals []string
	for _, e := range entries {
		if isJournal(e.Name()) {
			journals = append(journals, e.Name())
		}
		isDir := e.IsDir()
		if e.Type()&fs.ModeSymlink != 0 {
			info, err := fsys.Stat(filepath.Join(d.path, e.Name()))
			isDir = err == nil && info.IsDir()
		}
		if isDir {
			r.names = append(r.names, e.Name())
		}
	}
	r.recoveryPoints = r.readCheckpoint(d.recoveryPoints)
	others := writtenByOthers(r.recoveryPoints)
	d.claimed.Store(!others && len(r.recoveryPoints) > 0)
	// Remove the outdated journal and progress files. If Apache Kafka has run on this directory, it has left them in place,
	// and they would appear valid again as soon as this program writes the recovery point checkpoint.
	if clean || others {
		outdated := journals
		if clean {
			outdated = append(outdated, progressName)
		}
		for _, name := range outdated {
			if err := removeIfExists(fsys, filepath.Join(d.path, name)); err != nil {
				return err
			}
		}
	} else if r.journal, err = d.journal.read(journals); err != nil {
		return fmt.Errorf("read the journal: %w", err)
	}
	if !clean {
		if r.notes, r.failed, err = d.progress.read(); isDiskError(err) {
			return err
		} else if err != nil {
			r.manager.opts.Logger.Warn("Progress file cannot be read and is ignored", "dir", d.path, "err", err)
		}
	}
	if others && len(r.notes) > 0 {
		clear(r.notes) // empty but not nil, because nil means that the page cache was lost
		if err := d.progress.forgetAll(); err != nil {
			return err
		}
	}
	r.gapsBelow = takeGaps(r.recoveryPoints)
	d.recoveryPointsChanged.Store(r.gapsBelow == nil)
	r.logStarts = r.readCheckpoint(d.logStarts)
	r.highWatermarks = r.readCheckpoint(d.highWatermarks)
	if !clean {
		r.compacted = r.readCheckpoint(NewCheckpointFile(fsys, filepath.Join(d.path, CleanerOffsetCheckpointName)))
		// The checkpoints may have entries for logs that were deleted before.
		for _, name := range []string{RecoveryPointCheckpointName, HighWatermarkCheckpointName, LogStartCheckpointName} {
			if _, err := fsys.Stat(filepath.Join(d.path, name)); err == nil {
				d.deletedAny = true
			}
		}
	}
	if clean {
		if err := removeIfExists(fsys, filepath.Join(d.path, cleanShutdownName)); err != nil {
			return err
		}
		return fsys.SyncDir(d.path)
	}
	return nil
}

// readCheckpoint reads a checkpoint file. An unreadable file is logged and ignored. At worst, that makes recovery slower
// or makes deleted records visible again.
func (r *dirLoad) readCheckpoint(c *CheckpointFile) map[protocol.TopicPartition]int64 {
	offsets, err := c.Read()
	if err != nil {
		r.manager.opts.Logger.Warn("Checkpoint file cannot be read and is ignored", "dir", r.dir.path, "err", err)
	}
	return offsets
}

// loadOne loads the log in one directory. A log that cannot be loaded is left out and the
// others are served, unless the disk fails.
func (r *dirLoad) loadOne(name string) {
	m, d := r.manager, r.dir
	if d.err() != nil {
		return
	}
	tp, suffix, ok := parseLogDirName(name)
	switch {
	case !ok || tp.Topic == "__cluster_metadata":
		if !ok {
			m.opts.Logger.Warn("Directory is not named like a partition directory and is ignored", "dir", d.path, "name", name)
		}
		return
	case suffix == straySuffix:
		if path := filepath.Join(d.path, name); holdsNoData(m.opts.FS, path) && m.opts.FS.RemoveAll(path) == nil {
			m.opts.Logger.Info("Removed a stray partition directory without records", "dir", d.path, "name", name)
		} else {
			m.opts.Logger.Warn("Stray partition directory is left alone", "dir", d.path, "name", name)
		}
		return
	case suffix == deleteSuffix:
		l := m.newLog(tp, &location{dir: d, name: name})
		l.closed.Store(true)
		l.segments.Store(&segmentList{newSegment(0, m.nowMs())})
		d.deletions.add(deletion{due: m.opts.Now(), log: l})
		return
	}
	at := d.home
	if suffix != "" {
		at = &location{dir: d, name: name, future: true}
	}
	var l *Log
	var load logLoad
	err := insist(func() error {
		l = m.newLog(tp, at)
		load = logLoad{
			log: l, dir: filepath.Join(d.path, name), clean: r.clean, failed: r.failed,
			recoveryPoint: r.recoveryPoints[tp], logStart: r.logStarts[tp], highWatermark: r.highWatermarks[tp],
			journal: r.journal, lostMemory: !r.clean && r.notes == nil, gapsBelow: r.gapsBelowOf(tp, -1),
		}
		_, load.compacted = r.compacted[tp]
		if n, ok := r.notes[tp]; ok && suffix == "" {
			load.note = &n
			load.lostMemory, load.failed = n.base == baseLostMemory, r.failed || n.base == baseFailed
		}
		err := load.checkNote().run()
		if err != nil {
			l.abandon()
		}
		return err
	})
	if err != nil {
		if suffix == "" && load.failed {
			d.progress.keep(progressNote{partition: tp, base: baseFailed})
		} else if suffix == "" && load.lostMemory {
			d.progress.keep(progressNote{partition: tp, base: baseLostMemory})
		}
		r.leaveOut(l, err)
		return
	}
	if load.recovered && !r.clean {
		d.markDirty(l)
		m.opts.Logger.Info("Recovered log", "partition", tp, "dir", d.path, "logStartOffset", l.LogStartOffset(), "logEndOffset", l.LogEndOffset(), "segments", l.SegmentCount())
	}
	m.addLoaded(l)
}

// holdsNoData reports whether the directory of a log has only its topic id, its leader epochs and empty files. A power
// cut soon after the creation of a topic leaves such a directory.
func holdsNoData(fsys FS, dir string) bool {
	files, err := fsys.ReadDir(dir)
	return err == nil && !slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		info, err := f.Info()
		if err != nil || !info.Mode().IsRegular() {
			return true
		}
		return info.Size() > 0 && f.Name() != PartitionMetadataName && f.Name() != LeaderEpochCheckpointName
	})
}

// gapsBelowOf returns the offset below which gaps between the log's segments are not losses. If the checkpoint does not
// say, it returns its second argument.
func (r *dirLoad) gapsBelowOf(tp protocol.TopicPartition, unknown int64) int64 {
	if _, listed := r.recoveryPoints[tp]; r.gapsBelow == nil || !listed {
		return unknown
	}
	return r.gapsBelow[tp]
}

// checkNote discards the log's progress note (see progressFile) if the note belongs to another topic of the same name or
// has been invalidated.
func (r *logLoad) checkNote() *logLoad {
	if r.note == nil {
		return r
	}
	id, err := ReadPartitionMetadata(r.log.fs(), r.dir)
	if r.note.base < 0 || err == nil && id != r.note.topicID {
		r.note = nil
	}
	return r
}

// abandon closes the files of a log that could not be loaded.
func (l *Log) abandon() {
	for _, s := range *segmentsOrNone(l) {
		if o := s.open.Load(); o != nil {
			o.indexes.Store(nil)
		}
		l.closeSegmentLocked(s)
		if x := s.txnIndex.Load(); x != nil {
			x.forgetOwed()
		}
	}
}

// leaveOut handles a log that could not be loaded. It takes the log out of service or, after a disk error, the whole data
// directory.
func (r *dirLoad) leaveOut(l *Log, err error) {
	m := r.manager
	if isDiskError(err) {
		r.dir.fail("load "+l.partition.String(), err)
		return
	}
	failure := &brokenLog{StorageError: StorageError{Dir: r.dir.path, Op: "load " + l.partition.String(), Err: err},
		log: l, offsets: map[*CheckpointFile]int64{}, gapsBelow: r.gapsBelowOf(l.partition, math.MaxInt64)}
	l.segments.Store(&segmentList{newSegment(0, m.nowMs())}) // never read, but deleting the log needs a list of segments
	r.dir.logCount.Add(1)
	for file, offsets := range map[*CheckpointFile]map[protocol.TopicPartition]int64{
		r.dir.recoveryPoints: r.recoveryPoints, r.dir.logStarts: r.logStarts, r.dir.highWatermarks: r.highWatermarks,
	} {
		if offset, ok := offsets[l.partition]; ok {
			failure.offsets[file] = offset
		}
	}
	m.opts.Logger.Error("Partition is offline, its log could not be loaded", "partition", l.partition, "dir", r.dir.path, "err", err)
	m.mu.Lock()
	m.broken[l.partition] = failure
	m.mu.Unlock()
}

// brokenLog is a log that could not be loaded, or is absent.
type brokenLog struct {
	StorageError
	log       *Log                      // kept so that it can be deleted with its topic; nil if absent
	offsets   map[*CheckpointFile]int64 // the log's offset in each checkpoint file at startup
	gapsBelow int64                     // see gaps.go
}

func segmentsOrNone(l *Log) *segmentList {
	if s := l.segments.Load(); s != nil {
		return s
	}
	return &segmentList{}
}

func (m *Manager) addLoaded(l *Log) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l.location.Load().dir.logCount.Add(1)
	logs := m.listOf(l)
	if other := logs[l.partition]; other != nil {
		m.duplicates = append(m.duplicates, duplicateLogs{other, l})
		l.location.Load().dir.recoveryPointsAhead = true // findStaleEntries does not see this log, and it may be kept
		return
	}
	logs[l.partition] = l
}
