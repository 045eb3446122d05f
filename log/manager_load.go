package log

import (
	"cmp"
	"context"
	"io/fs"
	"path/filepath"
	"slices"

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

// load finds the logs in all directories, loads them in parallel, and flushes those that a crash or recovery may have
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
	loading.SetLimit(m.opts.RecoveryThreads)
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
	for _, r := range loads {
		r.findMissingLogs()
	}
	return loads, datadir.InParallel(ctx, m.env, loads, func(r *dirLoad) error {
		r.flushLogs(ctx)
		return nil
	})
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
			"dir", d.Path, "count", len(lost), "first", slices.MinFunc(lost, compareLogs).Partition())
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
	case !ok:
		m.opts.Logger.Warn("directory is not named like a partition directory and is ignored", "dir", d.Path, "name", name)
		return
	case tp.Topic == "__cluster_metadata":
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

// duplicateLogs are two logs of the same partition, found at startup. This happens if the broker is killed between the two
// renames of a move between data directories, or if a data directory was offline while its replica was moved. The log with
// the later leader epoch is kept or, if the epochs are equal, the longer one. The other is renamed with the suffix -stray,
// or deleted if it is known to hold the same records as the kept one.
type duplicateLogs struct{ first, second *Log }

// resolveDuplicates keeps one log of each pair in m.duplicates and retires the other. It runs at the end of startup,
// before the logs are used. It also deletes a future log that lies in the directory of its current log: that one could not be
// deleted when its move was cancelled, and a later move has completed.
func (m *Manager) resolveDuplicates() {
	for _, d := range m.duplicates {
		kept, other, suffix := d.resolve()
		m.mu.Lock()
		m.logMapFor(kept)[kept.Partition()] = kept
		m.mu.Unlock()
		m.opts.Logger.Warn("a partition has two logs in the data directories, one of them is taken out of service",
			"partition", kept.Partition(), "kept", kept.Dir(), "logEndOffset", kept.LogEndOffset(), "leaderEpoch", kept.LatestEpoch(),
			"other", other.Dir(), "otherLogEndOffset", other.LogEndOffset(), "otherLeaderEpoch", other.LatestEpoch(), "renamedTo", suffix)
		if err := m.closeAndRenameLog(suffix, other); err != nil {
			m.opts.Logger.Error("cannot rename the second log of a partition", "partition", other.Partition(), "dir", other.Dir(), "err", err)
		}
	}
	m.duplicates = nil
	for future := range m.Futures() {
		if l := m.Get(future.Partition()); l != nil && filesOf(l).DataDir == filesOf(future).DataDir {
			_ = m.closeAndRenameLog(datadir.DeleteSuffix, m.unregisterLog(m.futures, l.Partition())) // after an error the next start tries again
		}
	}
}

// resolve returns the log to keep, the other one, and the suffix that the other's directory gets.
func (d duplicateLogs) resolve() (kept, other *Log, otherSuffix string) {
	a, b := d.first, d.second
	if a.IsFuture() {
		return a, b, datadir.DeleteSuffix // both are copies of the current log
	}
	if createdNs(a) > createdNs(b) {
		a, b = b, a
	}
	// b is the newer log. Either the replica was moved there, or b belongs to a newer topic with the same name.
	if a.TopicID() != b.TopicID() && !a.TopicID().IsZero() && !b.TopicID().IsZero() {
		return b, a, datadir.StraySuffix
	}
	switch order := cmp.Or(cmp.Compare(a.LatestEpoch(), b.LatestEpoch()), cmp.Compare(a.LogEndOffset(), b.LogEndOffset())); {
	case order > 0:
		return a, b, datadir.StraySuffix
	case order < 0 || !endWithSameBatch(a, b):
		return b, a, datadir.StraySuffix
	}
	return b, a, datadir.DeleteSuffix
}

// endWithSameBatch reports whether two logs end with the same batch, written in the same leader epoch. If they do, all earlier
// batches are the same too.
func endWithSameBatch(a, b *Log) bool {
	if a.Size() == 0 && b.Size() == 0 {
		return true
	}
	last := lastBatch(a)
	return last.Length > 0 && last == lastBatch(b)
}

// lastBatch is the header of the last batch, or zero if there is none that can be read.
func lastBatch(l *Log) (last protocol.RecordBatch) {
	err := producersOf(l).ScanLastBytes(filesOf(l).Segments(), l.LogEndOffset(), 1, func(h *protocol.RecordBatch) { last = *h })
	if err != nil {
		return protocol.RecordBatch{}
	}
	return last
}

// createdNs is when the log's partition.metadata was written, 0 if that is unknown.
func createdNs(l *Log) int64 {
	info, err := filesOf(l).FS.Stat(filepath.Join(l.Dir(), PartitionMetadataName))
	if err != nil {
		return 0
	}
	return info.ModTime().UnixNano()
}
