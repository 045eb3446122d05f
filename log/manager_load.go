package log

import (
	"context"
	"io/fs"
	"math"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/recovery"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// dirLoad is the start of the logs in one data directory.
type dirLoad struct {
	*recovery.DirFacts
	manager  *Manager
	dir      *dataDir
	unsynced []*durable.State // of the loaded logs that may have unsynced changes; guarded by Manager.mu
}

// load finds the logs in all directories, loads them in parallel, and flushes those that a crash or the repair may have
// left unsynced. It returns what [dirLoad.voidPreviousRunState] needs.
func (m *Manager) load(ctx context.Context) ([]*dirLoad, error) {
	m.wasClean, m.stoppedEpoch = true, -1
	var loads []*dirLoad
	var stopped []int64 // broker epochs of the directories' markers
	type job struct {
		load *dirLoad
		name string
	}
	var jobs []job
	for _, d := range m.onlineDirs() {
		facts, err := recovery.ReadDirFacts(d.Shared)
		if err != nil {
			_ = d.Fail("load", err)
			continue
		}
		r := &dirLoad{DirFacts: facts, manager: m, dir: d}
		loads = append(loads, r)
		m.wasClean = m.wasClean && (r.Exit == recovery.Clean || len(r.Names) == 0)
		if r.Exit == recovery.Clean || len(r.Names) > 0 { // a new, empty directory has no epoch to compare
			stopped = append(stopped, r.StoppedEpoch)
		}
		for _, name := range r.Names {
			jobs = append(jobs, job{r, name})
		}
	}
	if len(stopped) > 0 && slices.Min(stopped) == slices.Max(stopped) {
		m.stoppedEpoch = stopped[0]
	}
	m.wereAllDirsUsed = len(stopped) == len(m.dirs)
	var loading errgroup.Group
	loading.SetLimit(max(1, m.opts.RecoveryThreads))
	const batchSize = 16
	var history replay.LoadedHistory
	m.node.Limit.LogCount.Store(int64(len(jobs)))
	for batch := range slices.Chunk(jobs, batchSize) {
		if ctx.Err() != nil {
			break
		}
		loading.Go(func() error {
			for _, j := range batch {
				j.load.loadOne(j.name)
				history.DropExpired(m.node.Limit, m.countedLogs)
			}
			return nil
		})
	}
	_ = loading.Wait() // no batch returns an error
	// A drop cannot see the logs that other goroutines are still loading, although their producers are counted already. So the last of them
	// may have skipped their own drop. A new replay.LoadedHistory skips nothing.
	new(replay.LoadedHistory).DropExpired(m.node.Limit, m.countedLogs)
	var wg sync.WaitGroup
	for _, r := range loads {
		r.findMissingLogs()
		wg.Go(func() { r.flushLogs(ctx) })
		if m.opts.NoBackground {
			wg.Wait() // one directory after the other, as in datadir.InParallel
		}
	}
	wg.Wait()
	return loads, ctx.Err()
}

// flushLogs makes durable what the last process has left in the page cache, and what recovery has changed. Afterwards the
// recovery point of each log is at its end. A log that cannot be synced goes offline.
func (r *dirLoad) flushLogs(ctx context.Context) {
	err := r.dir.FlushInactiveLogs(ctx, r.unsynced, durable.SharedSyncFrom, func(l *durable.State, err error) error {
		if err = l.DeferFlushIfDiskFull(err); err != nil && !vfs.IsDiskError(err) {
			_ = l.Files.TakeOffline(&StorageError{Dir: r.dir.Path, Op: "sync " + l.Files.Partition.String(), Err: err})
			return nil
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		_ = r.dir.Fail("sync the logs", err)
	}
}

// voidPreviousRunState voids what the last process has recorded about the logs, which are all synced now. The notes go first: those of
// a time before another program used the directory are valid again once the checkpoints are this program's. Such a journal is gone already.
func (r *dirLoad) voidPreviousRunState() {
	d := r.dir
	if d.Err() != nil || d.listShortLogs() != nil {
		return
	}
	if d.Progress.Failed || r.Exit != recovery.Clean {
		if err := d.RestartProgress(); err != nil {
			_ = d.Fail("note progress", &vfs.SyncError{Err: err})
			return
		}
	}
	d.RemoveOldJournal(r.Journal)
	if len(r.Names)+len(r.Entries) == 0 {
		d.Claimed.Store(true) // a new directory has nothing to replace
	}
	_ = d.ReplaceCheckpoints() // appends and creations try again
	if lost := slices.DeleteFunc(d.logs(), func(l *Log) bool { return filesOf(l).LostTopicID == nil }); len(lost) > 0 {
		r.dir.Logger.Warn("partition.metadata is missing or cannot be read; the controller's topic id decides about these logs",
			"dir", d.Path, "count", len(lost),
			"first", slices.MinFunc(lost, func(a, b *Log) int { return datadir.ComparePartitions(a.Partition(), b.Partition()) }).Partition())
	}
	r.dir.Logger.Info("loaded logs", "dir", d.Path, "count", len(r.Names), "clean", r.Exit == recovery.Clean)
}

// loadOne loads the log in one directory. A log that cannot be loaded is left out and the
// others are served, unless the disk fails.
func (r *dirLoad) loadOne(name string) {
	m, d := r.manager, r.dir
	if d.Err() != nil {
		return
	}
	tp, suffix, ok := datadir.ParseLogDirName(name)
	switch {
	case !ok || tp.Topic == "__cluster_metadata":
		if !ok {
			m.opts.Logger.Warn("directory is not named like a partition directory and is ignored", "dir", d.Path, "name", name)
		}
		return
	case suffix == datadir.StraySuffix:
		r.loadStray(name, tp)
		return
	case suffix == datadir.DeleteSuffix:
		d.scheduleRemoval(tp, name)
		return
	}
	if suffix == "" {
		name = ""
	}
	var l *Log
	var result recovery.Result
	err := datadir.RetryOnShortage(func() (err error) {
		l = d.newLog(tp, name, nil)
		result, err = recovery.Load(diskOf(l), r.Of(tp, l.IsFuture()))
		return err
	})
	if err != nil {
		if !l.IsFuture() {
			r.KeepExit(tp, result.Exit)
		}
		r.handleLoadFailure(l, err)
		return
	}
	if result.IsRecovered && r.Exit != recovery.Clean {
		m.opts.Logger.Info("recovered log", "partition", tp, "dir", d.Path, "logStartOffset", l.LocalStartOffset(),
			"logEndOffset", l.LogEndOffset(), "segments", l.SegmentCount())
	}
	r.addLoaded(l, result.NeedsFlush)
}

// loadStray lists a stray directory if it is an old log, and removes it if it has no records.
func (r *dirLoad) loadStray(name string, tp protocol.TopicPartition) {
	m, d := r.manager, r.dir
	switch old, isOld := d.ReadOldLog(name, tp); {
	case isOld && old.Kind == datadir.Kept:
		m.holdsFoundLogs.Store(true)
		m.listKept(old)
	case holdsNoData(d.FS, old.Path) && d.FS.RemoveAll(old.Path) == nil:
		d.Logger.Info("removed a stray partition directory without records", "dir", d.Path, "name", name)
	case isOld:
		m.node.OldLogs.Add(old)
	default:
		d.Logger.Warn("stray partition directory is left alone", "dir", d.Path, "name", name)
	}
}

// holdsNoData reports whether the directory of a log has only its topic id, its leader epochs and empty files. A power
// cut during the creation of a topic leaves such a directory.
func holdsNoData(fsys FS, dir string) bool {
	files, err := fsys.ReadDir(dir)
	return err == nil && !slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		info, err := f.Info()
		if err != nil || !info.Mode().IsRegular() {
			return true
		}
		return info.Size() > 0 && f.Name() != PartitionMetadataName && f.Name() != checkpoint.LeaderEpochsName
	})
}

// UnloadedLogs returns the topic ids of the logs that could not be loaded for lack of disk space or another resource. Their records
// are still there. No stop counts as clean until a start has loaded them.
func (m *Manager) UnloadedLogs() map[protocol.TopicPartition]protocol.UUID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	ids := map[protocol.TopicPartition]protocol.UUID{}
	for tp, failure := range m.broken {
		isShortage := vfs.IsDiskFull(failure.Err) || vfs.IsDescriptorOrMemoryShortage(failure.Err)
		if isShortage && failure.log != nil && !failure.log.IsFuture() {
			ids[tp] = failure.log.TopicID()
		}
	}
	return ids
}

// handleLoadFailure handles a log that could not be loaded. It takes the log out of service or, after a disk error, the whole data
// directory.
func (r *dirLoad) handleLoadFailure(l *Log, err error) {
	m := r.manager
	diskErr := err
	if vfs.IsUnreadable(err) || vfs.IsUnreadableName(err) {
		diskErr = r.dir.CheckDisk()
	}
	if vfs.IsDiskError(diskErr) {
		_ = r.dir.Fail("load "+l.Partition().String(), diskErr)
		return
	}
	failure := &brokenLog{StorageError: StorageError{Dir: r.dir.Path, Op: "load " + l.Partition().String(), Err: err}, log: l, entries: r.Entries.Of(l.Partition())}
	// The checkpoint that keeps these entries will have our checksum. If it is unknown which gaps are losses, it must therefore allow all.
	failure.entries.HasRecoveryPoint, failure.entries.TopicID = true, l.ProbableTopicID()
	if failure.entries.GapsBelow < 0 {
		failure.entries.GapsBelow = math.MaxInt64
	}
	r.dir.logCount.Add(1)
	m.opts.Logger.Error("partition is offline, its log could not be loaded", "partition", l.Partition(), "dir", r.dir.Path, "err", err)
	m.mu.Lock()
	other := m.broken[l.Partition()]
	if other == nil || other.log.IsFuture() {
		m.broken[l.Partition()] = failure
	}
	m.mu.Unlock()
	// The entry protects the log's journal records and checkpoint entries, and a partition has only one. A future log does not
	// need it. A second current log is protected by taking its directory offline.
	if other != nil && !other.log.IsFuture() && !l.IsFuture() {
		_ = r.dir.Fail(failure.Op, err)
	}
}

// brokenLog is a log that could not be loaded, or is absent.
type brokenLog struct {
	StorageError
	log     *Log            // kept so that it can be deleted with its topic; nil if absent
	entries datadir.Entries // what the checkpoints keep of it
}

func (r *dirLoad) addLoaded(l *Log, unsynced bool) {
	m := r.manager
	m.mu.Lock()
	defer m.mu.Unlock()
	if unsynced {
		r.unsynced = append(r.unsynced, diskOf(l))
	}
	r.dir.logCount.Add(1)
	logs := m.logMapFor(l)
	if other := logs[l.Partition()]; other != nil {
		m.duplicates = append(m.duplicates, duplicateLogs{other, l})
		return
	}
	logs[l.Partition()] = l
}
