package log

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// logLoad holds the state needed while one log is loaded from its directory at startup.
//
// The batches are the truth, and all other files are derived from them. How much of a log is trusted without a check
// depends on how the last process exited:
//
//	clean shutdown          everything
//	kill                    everything up to the log's progress note: the page cache is intact
//	reboot (lostMemory)     everything below the recovery point; the journal adds lost batches above it
//	failed sync (failed)    the same, and what lies above is written again
//
// load_damage.go decides what becomes of batches that fail a check, or are missing.
//
// A load syncs only where the order of two changes matters. [Manager.load] flushes all logs before the first append. Until
// then the checkpoints, notes and journal stay as they were, so after another crash the next start repeats the same repair.
type logLoad struct {
	log           *Log
	dir           string
	clean         bool // the broker was shut down cleanly
	recoveryPoint int64
	// hasRecoveryPoint is false if the checkpoint is missing or damaged, or does not list the log. Any batch may then have been synced.
	hasRecoveryPoint bool
	// keepsEnd says that the log keeps the end offset that it is known to have had, even if its last batches are lost. It is false for
	// copies and deleted logs, whose recorded ends can lie above their last batches.
	keepsEnd      bool
	logStart      int64         // log start offset from the checkpoint; 0 if it has no entry
	highWatermark int64         // high watermark from the checkpoint
	listedTopicID protocol.UUID // from the checkpoint; zero if it has none
	note          *progressNote
	journal       map[journalKey]journaledLog // journal records of all logs in the data directory
	failed        bool                        // a write or sync failed, so the page cache may differ from the disk
	lostMemory    bool                        // the page cache may have been lost (reboot), and unsynced data with it
	// An offset gap between segments means lost data if it lies above logLoad.gapsAllowedBelow.
	// gapsBelow is -1 if it is unknown.
	gapsBelow int64
	compacted bool // there is evidence that the log has been compacted

	denseFrom    int64 // the checkpoint's entry for the dense offset, see dense.go
	hasDenseFrom bool
	inventory    []int64 // the segments that the checkpoint lists, see segment_inventory.go

	segments  segmentList
	indexed   map[int64]bool // segments that have an offset index
	orphans   []int64        // the base offsets of lost segments that an offset index or the inventory still names
	snapshots []int64
	epochs    *LeaderEpochCache
	hasEpochs bool
	noEpochs  bool // the epoch file is lost or unusable: rebuild it from the batches
	recovered bool // segments were checked or changed
	tidied    bool // other files were removed, or have to be written

	// deletedLogs are the names of the .log files that were renamed for deletion. They explain the indexes that a crash has left of their
	// segments, so they are removed after those.
	deletedLogs []string

	foreignEpochs LeaderEpochCache // the leader epochs as the start has found them, if another program has written their file

	journaled  []journalRecord // this log's records in the journal
	journalEnd int64           // they show that the log was synced up to this offset

	journaledEpochs map[int64]int32 // the leader epochs of their batches, by base offset
	syncNotes       []journalRecord // see journaledLog.notedEpochs

	// txnsFrom is the first offset for which the transaction indexes may lack entries. Those entries are rebuilt from the
	// batches. It is noTxnsDoubted if the indexes are complete.
	txnsFrom int64
	// The base offsets of the files that end in damagedTxnIndexSuffix.
	damagedTxnIndexes []int64
	txnChecksums      txnChecksums // from the checkpoint
}

// run reads the directory, repairs what a crash or an interrupted compaction has left, and makes the log ready.
func (r *logLoad) run() error {
	l := r.log
	if err := l.loadTopicID(r.listedTopicID); err != nil {
		return err
	}
	r.discardStaleProgressNote()
	files, err := l.fs().ReadDir(r.dir)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(files, func(f fs.DirEntry) bool { return f.Name() == damageFileName }) {
		if err := l.loadDamage(); err != nil {
			return err
		}
	}
	swapped, err := r.finishSwaps(files)
	if err == nil && swapped {
		files, err = l.fs().ReadDir(r.dir)
	}
	if err == nil {
		err = r.listFiles(files)
	}
	if err != nil {
		return err
	}
	if err := r.findLostSegments(); err != nil {
		return err
	}
	if err := r.readEpochs(); err != nil {
		return err
	}
	end, err := r.recoverSegments()
	if err != nil {
		return err
	}
	return r.setOffsetsAndProducers(end)
}

// finishSwaps removes files that were to be deleted, and finishes or undoes an interrupted compaction: .cleaned files
// were not complete and are removed, .swap files replace the segments that they cover. It reports whether there were
// .swap files.
func (r *logLoad) finishSwaps(files []fs.DirEntry) (swapped bool, err error) {
	fsys := r.log.fs()
	var swaps, cleaned []string
	minCleaned := int64(1<<63 - 1)
	for _, f := range files {
		name := f.Name()
		base, _, numbered := parseSegmentName(name)
		if f.IsDir() {
			continue
		}
		switch {
		case strings.HasSuffix(name, logSuffix+deletedSuffix):
			r.deletedLogs = append(r.deletedLogs, name)
		case strings.HasSuffix(name, deletedSuffix), strings.HasSuffix(name, ".tmp"):
			err = r.removeLeftover(name)
		case strings.HasSuffix(name, cleanedSuffix):
			r.compacted = true
			if numbered {
				minCleaned = min(minCleaned, base)
			}
			cleaned = append(cleaned, name)
		case strings.HasSuffix(name, swapSuffix) && numbered:
			swaps = append(swaps, name)
		}
		if err != nil {
			return false, err
		}
	}
	kept, err := r.undoSwaps(swaps, cleaned, minCleaned)
	if err != nil || len(swaps) == 0 {
		return false, err
	}
	r.recovered, r.compacted = true, true
	low, high := int64(1<<63-1), int64(-1)
	for _, name := range kept {
		base, suffix, _ := parseSegmentName(name)
		if suffix != logSuffix+swapSuffix {
			continue
		}
		end, err := r.endOfSwap(name, base)
		if err != nil {
			return false, err
		}
		low, high = min(low, base), max(high, end)
	}
	for _, f := range files {
		base, _, ok := parseSegmentName(f.Name())
		if ok && base >= low && base < high && !strings.HasSuffix(f.Name(), swapSuffix) {
			if err := removeIfExists(fsys, filepath.Join(r.dir, f.Name())); err != nil {
				return false, err
			}
		}
	}
	for _, name := range kept {
		r.log.manager.opts.Logger.Info("finishing an interrupted compaction", "partition", r.log.partition, "file", name)
		if err := fsys.Rename(filepath.Join(r.dir, name), filepath.Join(r.dir, strings.TrimSuffix(name, swapSuffix))); err != nil {
			return false, err
		}
	}
	return true, nil
}

// undoSwaps removes the incomplete .swap files, which are those with a base offset of minCleaned or higher, and returns the
// other .swap files. It removes the .cleaned files last: if the broker crashes again, they are the only sign that a swap is
// incomplete.
func (r *logLoad) undoSwaps(swaps, cleaned []string, minCleaned int64) (kept []string, err error) {
	for _, name := range swaps {
		if base, _, _ := parseSegmentName(name); base < minCleaned {
			kept = append(kept, name)
		} else if err := removeIfExists(r.log.fs(), filepath.Join(r.dir, name)); err != nil {
			return nil, err
		}
	}
	if len(kept) < len(swaps) {
		if err := r.log.fs().SyncDir(r.dir); err != nil {
			return nil, err
		}
	}
	for _, name := range cleaned {
		if err := r.removeLeftover(name); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// removeLeftover removes a file that is no longer needed. An error that concerns only this file is logged and ignored.
func (r *logLoad) removeLeftover(name string) error {
	r.tidied = true
	path := filepath.Join(r.dir, name)
	err := removeIfExists(r.log.fs(), path)
	if err != nil && vfs.IsSingleFileError(err) {
		r.log.manager.opts.Logger.Warn("a file that is no longer needed cannot be removed", "path", path, "err", err)
		return nil
	}
	return err
}

// endOfSwap returns the offset after the last batch of a .log.swap file.
func (r *logLoad) endOfSwap(name string, base int64) (int64, error) {
	path := filepath.Join(r.dir, name)
	f, err := r.log.fs().OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // read only
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	scan := r.log.manager.pooledScanner()
	defer r.log.manager.scanners.Put(scan)
	scan.reset(f, path, 0, info.Size())
	_, err = scan.advanceToOffset(math.MaxInt64) // leaves the header of the last valid batch
	if isCorruptBatch(err) {
		err = nil
	}
	if scan.header.size == 0 {
		return base, err
	}
	return scan.header.lastOffset + 1, err
}

// listFiles finds the segments and snapshots, and removes indexes without a segment.
func (r *logLoad) listFiles(files []fs.DirEntry) error {
	l := r.log
	now := l.manager.nowMs()
	r.indexed = make(map[int64]bool)
	bySegment := make(map[int64]*segment)
	for _, f := range files {
		if f.Name() == checkpoint.LeaderEpochsName {
			r.hasEpochs = true
		}
		base, suffix, ok := parseSegmentName(f.Name())
		if !ok {
			continue
		}
		switch suffix {
		case logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix:
			if f.IsDir() {
				return fmt.Errorf("%s is a directory", filepath.Join(r.dir, f.Name()))
			}
		}
		if f.Type()&fs.ModeSymlink != 0 {
			if _, err := l.fs().Stat(filepath.Join(r.dir, f.Name())); err != nil {
				return err
			}
		}
		switch suffix {
		case logSuffix:
			info, err := l.fs().Stat(filepath.Join(r.dir, f.Name()))
			if err != nil {
				return err
			}
			s := newSegment(base, now)
			s.jitter = l.manager.segmentRollJitter(l.config.Load())
			s.size.Store(info.Size())
			r.segments = append(r.segments, s)
			bySegment[base] = s
		case damagedTxnIndexSuffix:
			r.damagedTxnIndexes = append(r.damagedTxnIndexes, base)
		case cutSuffix:
			r.noteCutFile(f, base)
		case producer.SnapshotSuffix:
			if !f.IsDir() {
				r.snapshots = append(r.snapshots, base)
			}
		}
	}
	for _, f := range files {
		base, suffix, ok := parseSegmentName(f.Name())
		if !ok || (suffix != indexSuffix && suffix != timeIndexSuffix && suffix != txnIndexSuffix) {
			continue
		}
		s := bySegment[base]
		if s == nil {
			if suffix == indexSuffix && !r.mayHaveRemoved(base) {
				r.orphans = append(r.orphans, base)
			}
			l.manager.opts.Logger.Warn("found an orphaned index file, with no log file, removing it", "partition", l.partition, "file", f.Name())
			if err := r.removeLeftover(f.Name()); err != nil {
				return err
			}
			continue
		}
		switch suffix {
		case indexSuffix:
			r.indexed[base] = true
		case txnIndexSuffix:
			s.txnIndex.Store(index.OpenTxn(l.fs(), s.path(r.dir, txnIndexSuffix)))
		}
	}
	for _, name := range r.deletedLogs[min(1, len(r.deletedLogs)):] { // replaceMissingFirstSegment removes the oldest
		if err := r.removeLeftover(name); err != nil {
			return err
		}
	}
	slices.SortFunc(r.segments, func(a, b *segment) int { return cmp.Compare(a.baseOffset, b.baseOffset) })
	return nil
}

// setOffsetsAndProducers sets the log's offsets, and loads the producers' state if there is any.
func (r *logLoad) setOffsetsAndProducers(end int64) error {
	l := r.log
	if len(r.segments) > 0 && end < r.logStart {
		l.manager.opts.Logger.Warn("deleting all segments because the log ends before its start, segment files must have been removed",
			"partition", l.partition, "logEndOffset", end, "logStartOffset", r.logStart)
		if err := r.deleteSegmentsLater(r.segments); err != nil {
			return err
		}
		r.segments, r.recovered = nil, true
		r.epochs.Clear()
	}
	if len(r.segments) == 0 {
		end = max(r.logStart, 0)
		s, err := r.createFirstSegment(end)
		if err != nil {
			return err
		}
		r.segments, r.recovered = segmentList{s}, r.recovered || end > 0
	}
	// A crash can interrupt a truncation, or a start that has found damage in a tail that is gone now.
	if err := l.clearDamage(end, math.MaxInt64); err != nil {
		return err
	}
	start := max(r.logStart, r.segments[0].baseOffset)
	recoveryPoint := min(max(r.recoveryPoint, 0), end)
	if r.clean && !r.recovered {
		recoveryPoint = end
	}
	gapsBelow := r.gapsBelow
	if gapsBelow < 0 {
		gapsBelow = r.segments.active().baseOffset
	}
	l.gapsBelow.Store(gapsBelow)
	l.denseFrom.Store(r.denseOffset())
	l.segments.Store(&r.segments)
	l.logEndOffset.Store(end)
	l.logStartOffset.Store(start)
	l.highWatermark.Store(min(max(r.highWatermark, start), end))
	l.recoveryPoint.Store(recoveryPoint)
	l.durableOffset.Store(recoveryPoint)
	l.syncedOffset.Store(recoveryPoint)
	l.firstUnstable.Store(-1)
	l.lastFlushMs.Store(l.manager.nowMs())
	if r.noEpochs {
		if err := r.rebuildEpochs(); err != nil {
			return err
		}
	}
	r.addEpochsOfHoles()
	r.epochs.TruncateFromEnd(end)
	r.epochs.TruncateFromStart(start)
	l.epochs.Store(r.epochs)
	if err := r.loadProducers(end); err != nil {
		return err
	}
	// This follows the replay of the producers, which can find further damage.
	if err := l.doubtAbortsIn(slices.Min(append([]int64{r.txnsFrom}, r.damagedTxnIndexes...)), end); err != nil {
		return err
	}
	if err := r.checkTxnIndexes(); err != nil {
		return err
	}
	if err := r.rewriteAfterFailedSync(); err != nil {
		return err
	}
	return r.removeDamageMarks()
}

// rewriteAfterFailedSync writes the log's small files again after a failed sync. Their bytes may be in the page cache only,
// and no later sync would write them. The journal finds a log by the topic id in partition.metadata. The modification time is
// kept, because it shows which of two logs is newer (see duplicateLogs).
func (r *logLoad) rewriteAfterFailedSync() error {
	if !r.failed {
		return nil
	}
	fsys := r.log.fs()
	for _, name := range []string{PartitionMetadataName, checkpoint.LeaderEpochsName} {
		path := filepath.Join(r.dir, name)
		f, err := fsys.OpenFile(path, os.O_RDWR, 0)
		if isNotExist(err) {
			continue
		} else if err != nil {
			return err
		}
		info, err := f.Stat()
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(f, 0, info.Size()))
			timeErr := fsys.SetModTime(path, info.ModTime())
			if vfs.IsUnreadable(err) {
				err = nil // the load has found that too, and the file will be replaced
			}
			err = cmp.Or(err, timeErr)
		}
		closeErr := f.Close()
		if err := cmp.Or(err, closeErr); err != nil {
			return err
		}
	}
	return nil
}

// createFirstSegment creates the first segment of an empty log that starts at base. The file name shows the next start where the
// log begins, even after a power cut.
func (r *logLoad) createFirstSegment(base int64) (*segment, error) {
	l := r.log
	if base == 0 {
		s := newSegment(0, l.manager.nowMs())
		s.jitter = l.manager.segmentRollJitter(l.config.Load())
		return s, nil
	}
	return l.newSegmentLocked(l.config.Load(), base, l.manager.nowMs())
}

// parseLogDirName parses the name of a log's directory. The name is topic-partition, optionally followed by a dot, a
// unique id, and -delete, -future or -stray.
func parseLogDirName(name string) (tp protocol.TopicPartition, suffix string, ok bool) {
	for _, s := range []string{deleteSuffix, futureSuffix, straySuffix} {
		if strings.HasSuffix(name, s) {
			// A name with such a suffix must contain a dot. An ordinary log's name never gets here, because it ends in a
			// partition number.
			dot := strings.LastIndexByte(name, '.')
			if dot < 0 {
				return tp, "", false
			}
			name, suffix = name[:dot], s
			break
		}
	}
	dash := strings.LastIndexByte(name, '-')
	if dash <= 0 {
		return tp, "", false
	}
	partition, err := strconv.ParseInt(name[dash+1:], 10, 32)
	if err != nil || partition < 0 {
		return tp, "", false
	}
	return protocol.TopicPartition{Topic: name[:dash], Partition: int32(partition)}, suffix, true
}
