package log

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
	"golang.org/x/sync/errgroup"
)

// dirLoad holds the state needed while the logs of one data directory are loaded at startup.
type dirLoad struct {
	manager *Manager
	dir     *dataDir
	clean   bool
	names   []string // names of its subdirectories
	journal map[journalKey]journaledLog
	// stoppedEpoch is the broker epoch in the marker of the clean shutdown, -1 for none.
	stoppedEpoch int64

	recoveryPoints map[protocol.TopicPartition]int64
	own            map[protocol.TopicPartition]int64 // this program's own entries among the recovery points; nil if unknown
	txnChecksums   map[protocol.TopicPartition]txnChecksums
	inventories    map[protocol.TopicPartition][]int64
	topicIDs       topicIDsByName
	logStarts      map[protocol.TopicPartition]int64
	highWatermarks map[protocol.TopicPartition]int64
	leaderAcks     map[protocol.TopicPartition]int64 // this program's own entries among the high watermarks
	notes          map[protocol.TopicPartition]progressNote
	failed         bool // the directory failed when it was last used, see progressFile
	compacted      map[protocol.TopicPartition]int64

	unsynced []*Log // loaded logs that may have unsynced changes; guarded by Manager.mu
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
		r := &dirLoad{manager: m, dir: d}
		if err := r.readDirStateFiles(); err != nil {
			_ = d.fail("load", err)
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
	m.wereAllDirsUsed = len(stopped) == len(m.dirs)
	var loading errgroup.Group
	loading.SetLimit(max(1, m.opts.RecoveryThreads))
	const batchSize = 16
	var history loadedHistory
	m.producerLimit.logCount.Store(int64(len(jobs)))
	for batch := range slices.Chunk(jobs, batchSize) {
		if ctx.Err() != nil {
			break
		}
		loading.Go(func() error {
			for _, j := range batch {
				j.load.loadOne(j.name)
				history.dropExpired(m)
			}
			return nil
		})
	}
	_ = loading.Wait() // no batch returns an error
	// A drop cannot see the logs that other goroutines are still loading, although their producers are counted already. So the last of them
	// may have skipped their own drop. A new loadedHistory skips nothing.
	new(loadedHistory).dropExpired(m)
	var wg sync.WaitGroup
	for _, r := range loads {
		r.findMissingLogs()
		wg.Go(func() { r.flushLogs(ctx) })
		if m.opts.NoBackground {
			wg.Wait() // one directory after the other, as in inParallel
		}
	}
	wg.Wait()
	return loads, ctx.Err()
}

// flushLogs makes durable what the last process has left in the page cache, and what recovery has changed. Afterwards the
// recovery point of each log is at its end. A log that cannot be synced goes offline.
func (r *dirLoad) flushLogs(ctx context.Context) {
	err := r.dir.flushInactiveLogs(ctx, r.unsynced, sharedSyncFrom, func(l *Log, err error) error {
		if err = l.deferFlushIfDiskFull(err); err != nil && !vfs.IsDiskError(err) {
			_ = l.takeOffline(&StorageError{Dir: r.dir.path, Op: "sync " + l.partition.String(), Err: err})
			return nil
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		_ = r.dir.fail("sync the logs", err)
	}
}

// voidPreviousRunState voids what the last process has recorded about the logs, which are all synced now. The notes go first: those of
// a time before another program used the directory are valid again once the checkpoints are this program's. Such a journal is gone already.
func (r *dirLoad) voidPreviousRunState() {
	d := r.dir
	if d.err() != nil || d.listShortLogs() != nil {
		return
	}
	if d.progress.failed || !r.clean {
		if err := d.progress.restart(slices.DeleteFunc(d.logs(), (*Log).isEmpty)); err != nil {
			_ = d.fail("note progress", &vfs.SyncError{Err: err})
			return
		}
	}
	d.journal.removeOldFiles()
	if len(r.names)+len(r.recoveryPoints)+len(r.logStarts)+len(r.highWatermarks) == 0 {
		d.claimed.Store(true) // a new directory has nothing to replace
	}
	_ = d.replaceCheckpoints() // appends and creations try again
	if lost := slices.DeleteFunc(d.logs(), func(l *Log) bool { return l.lostTopicID == nil }); len(lost) > 0 {
		r.manager.opts.Logger.Warn("partition.metadata is missing or cannot be read; the controller's topic id decides about these logs",
			"dir", d.path, "count", len(lost), "first", slices.MinFunc(lost, compareLogs).partition)
	}
	r.manager.opts.Logger.Info("loaded logs", "dir", d.path, "count", len(r.names), "clean", r.clean)
}

// readDirStateFiles reads the files that belong to the directory itself. It removes the marker of the clean shutdown, so that a later
// crash is not mistaken for a clean shutdown.
func (r *dirLoad) readDirStateFiles() error {
	fsys, d := r.manager.opts.FS, r.dir
	clean, epoch, err := checkpoint.ReadCleanShutdown(fsys, d.path)
	if err != nil {
		return err
	}
	entries, err := fsys.ReadDir(d.path)
	if err != nil {
		return err
	}
	journals, err := d.journal.list(entries)
	if err != nil {
		return fmt.Errorf("list the journal: %w", err)
	}
	for _, e := range entries {
		if isJournal(e.Name()) {
			continue
		}
		isDir := e.IsDir()
		if e.Type()&fs.ModeSymlink != 0 {
			info, err := fsys.Stat(filepath.Join(d.path, e.Name()))
			isDir = err == nil && info.IsDir()
			d.hasLinks = d.hasLinks || isDir
		}
		if isDir {
			r.names = append(r.names, e.Name())
		}
	}
	var isOurs bool
	r.recoveryPoints, isOurs = r.readCheckpoint(d.recoveryPoints.File)
	// Another program that has written the recovery points may have changed the logs too, which makes the progress file and
	// the journal stale. See [dataDir.replaceCheckpoints].
	others := !isOurs && len(r.recoveryPoints) > 0
	// Apache Kafka 2.8 writes the marker even after it has refused to start beside the journal. It has loaded no log then.
	hasJournalDir := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == JournalDirName })
	if clean && hasJournalDir && !isOurs && !others {
		if err := removeIfExists(fsys, filepath.Join(d.path, checkpoint.CleanShutdownName)); err != nil {
			return err
		}
		clean, epoch = false, -1
	}
	r.clean, r.stoppedEpoch = clean, epoch
	// Remove the outdated journal and progress files. If Apache Kafka has run on this directory, it has left them in place,
	// and they would appear valid again as soon as this program writes the recovery point checkpoint.
	if clean || others {
		if len(journals) > 0 {
			r.manager.opts.Logger.Warn("another program has used the directory since the journal was written, so the journal is removed "+
				"without being applied; records that only the journal had are lost on this broker", "dir", d.path)
		}
		outdated := journals
		if clean {
			outdated = append(outdated, filepath.Join(d.path, progressName), filepath.Join(d.path, checkpoint.CleanShutdownName))
		}
		if err := d.journal.removeDir(); err != nil {
			return err
		}
		for _, path := range outdated {
			if err := removeIfExists(fsys, path); err != nil {
				return err
			}
		}
	} else if r.journal, err = d.journal.read(journals); err != nil {
		return fmt.Errorf("read the journal: %w", err)
	}
	if !clean {
		r.notes, r.failed, err = d.progress.read()
		if vfs.IsDiskError(err) {
			return err
		}
		if err != nil {
			r.manager.opts.Logger.Warn("progress file cannot be read and is ignored", "dir", d.path, "err", err)
		}
		d.progress.failed = r.failed // the mark stays as it is until all logs have been written again
	}
	if others {
		clear(r.notes) // empty but not nil, because nil means that the page cache was lost
	}
	if isOurs {
		r.own = extractOwnEntries(r.recoveryPoints)
		r.txnChecksums = parseTxnChecksums(r.own)
		r.inventories = parseInventories(r.own)
	}
	var copiedLogStarts map[protocol.TopicPartition]int64
	r.topicIDs, copiedLogStarts = parseSecondCopies(r.own)
	r.logStarts, isOurs = r.readCheckpoint(d.logStarts.File)
	if !isOurs && d.journal.hasLogStarts() {
		r.logStarts, isOurs = r.readCheckpoint(d.journal.logStarts())
	}
	if !isOurs && len(r.logStarts) == 0 {
		r.logStarts = copiedLogStarts
	}
	r.highWatermarks, _ = r.readCheckpoint(d.highWatermarks.File)
	r.leaderAcks = extractOwnEntries(r.highWatermarks)
	if !clean {
		r.compacted, isOurs = r.readCheckpoint(checkpoint.NewFile(fsys, filepath.Join(d.path, CleanerOffsetCheckpointName)))
		if !isOurs && len(r.compacted) > 0 {
			r.inventories = nil // Apache Kafka may have merged segments, and have been killed before it wrote the recovery points
		}
		// A sync of the file system reports the write errors of all files once, also those that the sync of a file has
		// reported. So it finds an error that the last process got, but was killed before it could mark. And if a later
		// sync were the first, an old error would take the directory offline.
		if (len(r.names) > 0 || r.failed) && d.hasEarlierWriteError() {
			r.failed = true
			clear(r.notes)
			d.progress.markFailed()
		}
	}
	// Recovery relies on the checkpoints that it has read, and on the marker being gone.
	return fsys.SyncDir(d.path)
}

// readCheckpoint reads a checkpoint file. An unreadable or damaged file is logged and ignored. At worst, that makes recovery slower
// or makes deleted records visible again.
func (r *dirLoad) readCheckpoint(c *checkpoint.File) (offsets map[protocol.TopicPartition]int64, isVerified bool) {
	offsets, isVerified, err := c.ReadVerified()
	if err != nil {
		r.manager.opts.Logger.Warn("checkpoint file cannot be read and is ignored", "dir", r.dir.path, "err", err)
	}
	return offsets, isVerified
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
			m.opts.Logger.Warn("directory is not named like a partition directory and is ignored", "dir", d.path, "name", name)
		}
		return
	case suffix == straySuffix:
		path := filepath.Join(d.path, name)
		if kept := d.loadKept(name, tp.Partition); kept != nil {
			m.holdsFoundLogs.Store(true)
			m.noteKept(kept)
		} else if holdsNoData(m.opts.FS, path) && m.opts.FS.RemoveAll(path) == nil {
			m.opts.Logger.Info("removed a stray partition directory without records", "dir", d.path, "name", name)
		} else if aside, isAside := m.loadAside(path, tp.Partition); isAside {
			m.noteAside(aside)
		} else if stale, isStale := d.loadStale(name, tp); isStale {
			m.noteStale(stale)
		} else if isSavedTail(name) {
			m.noteSavedTail(path)
		} else {
			m.opts.Logger.Warn("stray partition directory is left alone", "dir", d.path, "name", name)
		}
		return
	case suffix == deleteSuffix:
		d.scheduleRemoval(tp, name)
		return
	}
	at := d.home
	if suffix != "" {
		at = &logLocation{dir: d, name: name, future: true}
	}
	var l *Log
	var load logLoad
	err := retryOnShortage(func() error {
		l = m.newLog(tp, at)
		load = logLoad{
			log: l, dir: filepath.Join(d.path, name), clean: r.clean, failed: r.failed,
			recoveryPoint: r.recoveryPoints[tp], logStart: r.logStarts[tp], highWatermark: r.highWatermarks[tp],
			journal: r.journal, lostMemory: !r.clean && r.notes == nil, gapsBelow: r.gapsBelowOf(tp, -1),
		}
		_, load.compacted = r.compacted[tp]
		load.denseFrom, load.hasDenseFrom = r.own[withPrefix(densePrefix, tp)]
		_, load.hasRecoveryPoint = r.recoveryPoints[tp]
		load.keepsEnd = suffix == ""
		if suffix == "" {
			load.txnChecksums, load.inventory = r.txnChecksums[tp], r.inventories[tp]
		}
		if suffix == "" && load.hasRecoveryPoint {
			load.listedTopicID = r.topicIDs[tp.Topic]
		}
		if suffix != "" && !r.clean {
			load.recoveryPoint, load.hasRecoveryPoint = 0, true // it may be that of a later copy, if this one could not be deleted
		} else if n, ok := r.notes[tp]; ok && suffix == "" {
			load.note = &n
			load.lostMemory, load.failed = n.base == baseLostMemory, r.failed || n.base == baseFailed
		}
		if err := load.run(); err != nil {
			l.closeUnloaded()
			return err
		}
		return nil
	})
	if err != nil {
		if suffix == "" && load.failed {
			d.progress.keepNote(progressNote{partition: tp, base: baseFailed})
		} else if suffix == "" && load.lostMemory {
			d.progress.keepNote(progressNote{partition: tp, base: baseLostMemory})
		}
		r.handleLoadFailure(l, err)
		return
	}
	if load.recovered && !r.clean {
		m.opts.Logger.Info("recovered log", "partition", tp, "dir", d.path, "logStartOffset", l.LocalStartOffset(),
			"logEndOffset", l.LogEndOffset(), "segments", l.SegmentCount())
	}
	l.loadBounds(r.boundsOf(tp))
	_, hasLeaderAcks := r.leaderAcks[withPrefix(leaderAcksPrefix, tp)]
	l.hasLeaderAcks.Store(hasLeaderAcks)
	r.addLoaded(l, !r.clean || load.recovered || load.tidied)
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

// gapsBelowOf returns the offset below which gaps between the log's segments are not losses. If the checkpoint does not
// say, it returns its second argument.
func (r *dirLoad) gapsBelowOf(tp protocol.TopicPartition, unknown int64) int64 {
	if _, listed := r.recoveryPoints[tp]; r.own == nil || !listed {
		return unknown
	}
	return r.own[withPrefix(gapsPrefix, tp)]
}

// discardStaleProgressNote discards the log's progress note (see progressFile) if the note belongs to another topic of the same name or
// has been invalidated.
func (r *logLoad) discardStaleProgressNote() {
	if r.note == nil {
		return
	}
	if id := r.log.TopicID(); r.note.base < 0 || (!id.IsZero() && id != r.note.topicID) {
		r.note = nil
	}
}

// closeUnloaded closes the files of a log that could not be loaded.
func (l *Log) closeUnloaded() {
	for _, s := range *cmp.Or(l.segments.Load(), new(segmentList)) {
		if o := s.open.Load(); o != nil {
			o.indexes.Store(nil)
		}
		_ = l.closeSegmentLocked(s) // the load has failed already
		if x := s.txnIndex.Load(); x != nil {
			x.DropPending()
		}
	}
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
		diskErr = r.dir.checkDisk()
	}
	if vfs.IsDiskError(diskErr) {
		_ = r.dir.fail("load "+l.partition.String(), diskErr)
		return
	}
	failure := &brokenLog{StorageError: StorageError{Dir: r.dir.path, Op: "load " + l.partition.String(), Err: err},
		log: l, offsets: map[*dirCheckpoint]int64{}, gapsBelow: r.gapsBelowOf(l.partition, math.MaxInt64), bounds: r.boundsOf(l.partition),
		lossEntries: r.lossEntriesOf(l.partition)}
	l.segments.Store(&segmentList{newSegment(0, m.nowMs())}) // never read, but deleting the log needs a list of segments
	r.dir.logCount.Add(1)
	for file, offsets := range map[*dirCheckpoint]map[protocol.TopicPartition]int64{
		r.dir.recoveryPoints: r.recoveryPoints, r.dir.logStarts: r.logStarts, r.dir.highWatermarks: r.highWatermarks,
	} {
		if offset, ok := offsets[l.partition]; ok {
			failure.offsets[file] = offset
		}
	}
	m.opts.Logger.Error("partition is offline, its log could not be loaded", "partition", l.partition, "dir", r.dir.path, "err", err)
	m.mu.Lock()
	other := m.broken[l.partition]
	if other == nil || other.log.IsFuture() {
		m.broken[l.partition] = failure
	}
	m.mu.Unlock()
	// The entry protects the log's journal records and checkpoint entries, and a partition has only one. A future log does not
	// need it. A second current log is protected by taking its directory offline.
	if other != nil && !other.log.IsFuture() && !l.IsFuture() {
		_ = r.dir.fail(failure.Op, err)
	}
}

// brokenLog is a log that could not be loaded, or is absent.
type brokenLog struct {
	StorageError
	log       *Log                     // kept so that it can be deleted with its topic; nil if absent
	offsets   map[*dirCheckpoint]int64 // the log's offset in each checkpoint file at startup
	gapsBelow int64                    // see gaps.go
	bounds    CompactionBounds

	lossEntries []checkpoint.PartitionOffset
}

// lossEntriesOf returns the entries of the recovery point checkpoint by which a start notices that a log lacks a segment or an abort. Without
// them, the start that succeeds in loading the log would take such a loss for the work of compaction.
func (r *dirLoad) lossEntriesOf(tp protocol.TopicPartition) (entries []checkpoint.PartitionOffset) {
	if offset, ok := r.own[withPrefix(densePrefix, tp)]; ok {
		entries = append(entries, checkpoint.PartitionOffset{Partition: withPrefix(densePrefix, tp), Offset: offset})
	}
	sums := r.txnChecksums[tp]
	for _, base := range slices.Sorted(maps.Keys(sums)) {
		entries = append(entries, txnChecksumEntry(tp, base, sums[base]))
	}
	return appendInventoryEntries(entries, tp, slices.Sorted(slices.Values(r.inventories[tp])))
}

func (r *dirLoad) addLoaded(l *Log, unsynced bool) {
	m := r.manager
	m.mu.Lock()
	defer m.mu.Unlock()
	if unsynced {
		r.unsynced = append(r.unsynced, l)
	}
	r.dir.logCount.Add(1)
	logs := m.logMapFor(l)
	if other := logs[l.partition]; other != nil {
		m.duplicates = append(m.duplicates, duplicateLogs{other, l})
		return
	}
	logs[l.partition] = l
}
