package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// logLoad is the start of one log. Its embedded facts change while it learns more.
type logLoad struct {
	files     *segment.Set
	producers *replay.Producers
	disk      *durable.State
	dir       string
	Facts

	// What the log's directory has.
	segments          segment.List
	indexed           map[int64]bool // segments that have an offset index
	orphans           []int64        // the base offsets of segments that are known to be lost
	strayIndexes      []string       // the names of the index files that have no .log file
	snapshots         []int64
	hasEpochs         bool
	damagedTxnIndexes []int64 // the base offsets of the files that end in damagedTxnIndexSuffix
	// deletedLogs are the names of the .log files that were renamed for deletion. They explain the indexes that a crash has left of their
	// segments, so they are removed after those.
	deletedLogs   []string
	foreignEpochs checkpoint.EpochCache // the leader epochs as the start has found them, if another program has written their file

	// What the journal has of the log.
	journaled       []journal.Record
	journalEnd      int64            // the log counts as synced up to this offset; see takeJournal
	journaledEpochs map[int64]int32  // the leader epochs of the batches, by base offset
	syncNotes       []journal.Record // the last one of each leader epoch

	// The results so far.
	epochs   *checkpoint.EpochCache
	noEpochs bool // the epoch file is lost or unusable: rebuild it from the batches
	// txnsFrom is the first offset for which the transaction indexes may lack entries. Those entries are rebuilt from the
	// batches. It is noTxnsDoubted if the indexes are complete.
	txnsFrom  int64
	recovered bool // segments were checked or changed
	tidied    bool // other files were removed, or have to be written
}

// Result says what a load has done.
type Result struct {
	IsRecovered bool // it has checked or changed segments
	NeedsFlush  bool
	Exit        Exit // the load may have found a failed write of which the facts knew nothing
}

// Load reads the directory of a log, cleans up what a crash or an interrupted compaction has left, and makes the log ready. After an error, the
// log has no open file.
//
// It syncs only where the order of two changes matters, and the caller flushes the log before the first append. Until then the checkpoints,
// the notes and the journal stay as they were, so after another crash the next start does the same again.
func Load(disk *durable.State, facts Facts) (Result, error) {
	r := &logLoad{files: disk.Files, producers: disk.Producers, disk: disk, dir: disk.Files.Dir(), Facts: facts}
	err := r.run()
	if err != nil {
		r.files.CloseUnloaded()
	}
	return Result{IsRecovered: r.recovered, NeedsFlush: r.exit != Clean || r.recovered || r.tidied, Exit: r.exit}, err
}

// judge gets the verdict for a finding at an offset of the log.
func (r *logLoad) judge(kind findingKind, offset int64) verdict {
	knowsSyncs := r.HasRecoveryPoint && !r.journalMayLackRecords
	isUnsynced := knowsSyncs && offset >= r.syncedEnd() && r.files.DamageErrorIn(offset, offset+1) == nil
	return decide(r.exit, finding{kind: kind, isUnsynced: isUnsynced})
}

func (r *logLoad) path(name string) string { return filepath.Join(r.dir, name) }

func (r *logLoad) run() error {
	if err := r.files.LoadTopicID(r.TopicID); err != nil {
		return err
	}
	if id := r.files.TopicID(); r.note != nil && !id.IsZero() && id != r.note.TopicID {
		r.note = nil // it belongs to another topic of the same name
	}
	files, err := r.files.FS.ReadDir(r.dir)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(files, func(f fs.DirEntry) bool { return f.Name() == segment.DamageFileName }) {
		if err := r.files.LoadDamage(); err != nil {
			return err
		}
	}
	if files, err = r.finishSwaps(files); err != nil {
		return err
	}
	if err := r.listFiles(files); err != nil {
		return err
	}
	if err := r.removeStrayFiles(); err != nil {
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

// setOffsetsAndProducers sets the log's offsets, and loads the producers' state if there is any.
func (r *logLoad) setOffsetsAndProducers(end int64) error {
	if len(r.segments) > 0 && end < r.LogStart {
		r.files.Logger.Warn("deleting all segments because the log ends before its start, segment files must have been removed",
			"partition", r.files.Partition, "logEndOffset", end, "logStartOffset", r.LogStart)
		if err := r.deleteSegmentsLater(r.segments); err != nil {
			return err
		}
		r.segments, r.recovered = nil, true
		r.epochs.Clear()
	}
	if len(r.segments) == 0 {
		end = max(r.LogStart, 0)
		if err := r.createFirstSegment(end); err != nil {
			return err
		}
		r.recovered = r.recovered || end > 0
	}
	// A crash can interrupt a truncation, or a start that has listed damage in a tail that is gone now.
	if err := r.files.ClearDamage(end, math.MaxInt64); err != nil {
		return err
	}
	start := max(r.LogStart, r.segments[0].BaseOffset)
	recoveryPoint := min(max(r.RecoveryPoint, 0), end)
	if r.exit == Clean && !r.recovered {
		recoveryPoint = end
	}
	gapsBelow := r.GapsBelow
	if gapsBelow < 0 {
		gapsBelow = r.segments.Active().BaseOffset
	}
	r.files.GapsBelow.Store(gapsBelow)
	r.files.DenseFrom.Store(r.denseOffset())
	r.files.SetEndLocked(r.segments, r.segments.Active().Size.Load(), end)
	r.files.SetLocalStartOffset(start)
	r.files.StoreHighWatermark(min(max(r.HighWatermark, start), end))
	r.disk.Resume(recoveryPoint, r.Entries)
	if r.noEpochs {
		if err := r.rebuildEpochs(); err != nil {
			return err
		}
	}
	r.addEpochsOfHoles()
	r.epochs.TruncateFromEnd(end)
	r.epochs.TruncateFromStart(start)
	r.files.Epochs.Store(r.epochs)
	if err := r.loadProducers(end); err != nil {
		return err
	}
	// This follows the replay of the producers, which can find further damage. It has begun at a snapshot, and has passed all damage from there.
	rebuiltFrom := slices.Min(append([]int64{r.txnsFrom}, r.damagedTxnIndexes...))
	if live := r.producers.Live; live != nil && rebuiltFrom < end {
		rebuiltFrom = slices.Max(append(slices.DeleteFunc(live.Snapshots(), func(at int64) bool { return at > rebuiltFrom }), 0))
	}
	if err := r.files.DoubtAbortsIn(rebuiltFrom, end); err != nil {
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
// kept, because it shows which log is newer if a partition has two.
func (r *logLoad) rewriteAfterFailedSync() error {
	if r.exit != FailedSync {
		return nil
	}
	fsys := r.files.FS
	for _, name := range []string{checkpoint.PartitionMetadataName, checkpoint.LeaderEpochsName} {
		path := r.path(name)
		f, err := fsys.OpenFile(path, os.O_RDWR, 0)
		if vfs.IsNotExist(err) {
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

// recoverSegments scans the segments that cannot be trusted, settles their ends, and returns the log end offset.
func (r *logLoad) recoverSegments() (int64, error) {
	r.takeJournal()
	if err := r.replaceMissingFirstSegment(); err != nil {
		return 0, err
	}
	r.files.FollowSegments(&r.segments) // for the lookups that recovery makes
	if err := r.splitOffsetOverflowSegments(); err != nil {
		return 0, err
	}
	if len(r.segments) > 0 { // now, because a segment that recovery adds must not change it
		r.DenseFrom, r.HasDenseFrom = r.denseOffset(), true
		r.files.DenseFrom.Store(max(r.DenseFrom, r.GapsBelow))
	}
	if err := r.setAsideDamagedTxnIndexes(); err != nil {
		return 0, err
	}
	if r.note != nil {
		// Recovery skips the batches that the progress note covers, so it would miss their epochs.
		r.epochs.ReplaceRange(r.note.Epochs, r.note.LogEndOffset)
	}
	end := max(r.LogStart, 0)
	if n := len(r.segments); n > 0 {
		end = r.segments[n-1].BaseOffset
	}
	for i := 0; i < len(r.segments); i++ {
		s := r.segments[i]
		last := i == len(r.segments)-1
		if !r.mustRecover(i) {
			if !last {
				continue
			}
			if next, sound, err := r.endAfterCleanStop(s); sound || err != nil {
				return next, err
			}
		}
		limit := int64(math.MaxInt64)
		if !last {
			limit = r.segments[i+1].BaseOffset
		}
		rec, err := r.recoverSegment(s, limit)
		if err == nil {
			err = r.settleSegmentEnd(i, rec) // may add or remove segments after s
		}
		if err != nil {
			return 0, fmt.Errorf("recover segment %d: %w", s.BaseOffset, err)
		}
		end = rec.next
	}
	return end, nil
}

// endAfterCleanStop returns the end offset of the last segment after a clean shutdown. If the result sound is false, the
// segment must be recovered.
//
// No checksum covers the base offset of a batch. To detect a damaged one, the end offset is compared with the recovery
// point, which a clean shutdown sets to the end of the last batch. If the files were replaced by hand with longer ones, recovery runs
// but finds nothing, with one exception. If the last batch follows an offset gap and the recovery point lies in that gap or in the
// batch, recovery cannot distinguish this from damage.
func (r *logLoad) endAfterCleanStop(s *segment.Segment) (end int64, sound bool, err error) {
	end, err = r.files.EndOfSegment(s)
	switch {
	case segment.IsCorruptBatch(err), err == nil && end < r.expectedEnd(s, s.Size.Load()):
		return 0, false, nil
	case err != nil:
		return 0, false, err
	}
	// A recovery point that another program has written, or that is missing, may be below the end.
	return end, end == r.RecoveryPoint || s.Size.Load() == 0 || (end > r.RecoveryPoint && r.GapsBelow < 0 && s.CanHoldOffset(end-1)), nil
}

// mustRecover reports whether the batches of r.segments[i] must be checked.
func (r *logLoad) mustRecover(i int) bool {
	s := r.segments[i]
	last := i == len(r.segments)-1
	switch {
	case s.Size.Load() > 0 && !r.indexed[s.BaseOffset]:
		return true
	case !last && r.mayLackBatches(s, r.segments[i+1].BaseOffset):
		return true
	case r.exit == Clean:
		return false
	case last:
		return true
	case r.segments[i+1].BaseOffset <= r.RecoveryPoint:
		return false
	}
	return !r.canSkipRecovery(s, r.segments[i+1].BaseOffset)
}

// canSkipRecovery reports whether a rolled segment can skip recovery. It can if the log's progress note was
// written after the roll, and the segment still ends at the base offset of the following segment, given as next.
func (r *logLoad) canSkipRecovery(s *segment.Segment, next int64) bool {
	if r.note == nil || s.BaseOffset >= r.note.Base {
		return false
	}
	end, err := r.files.EndOfSegment(s)
	return err == nil && end == next && !r.hadWritebackFailure(s)
}

// hadWritebackFailure reports whether the kernel has failed to write some of a segment to the disk. Then neither the page cache
// nor the progress note can be trusted.
func (r *logLoad) hadWritebackFailure(s *segment.Segment) bool {
	if r.exit == FailedSync {
		return true
	}
	o, err := r.files.Acquire(s, true)
	if err != nil {
		return false // the next step that opens the file returns this error
	}
	defer o.File.Release()
	if err := vfs.CheckWriteback(o.File.Raw); err != nil {
		r.files.Logger.Warn("the operating system could not write a segment to the disk, checking and rewriting the log",
			"partition", r.files.Partition, "file", o.Path, "err", err)
		r.exit, r.note = FailedSync, nil
		// The kernel reports the error only once. Record it in the progress file, so that the next startup still knows
		// about it if this one is interrupted.
		r.files.DataDir.Progress.MarkFailed()
	}
	return r.exit == FailedSync
}

// recoverSegment scans a segment. limit is described at [segmentRecovery].
func (r *logLoad) recoverSegment(s *segment.Segment, limit int64) (*segmentRecovery, error) {
	r.recovered = true
	// The scan recreates the offset index, whose absence is the only sign that the transaction index may be gone too. Without the mark, a
	// start after a crash during this one would not know that the transaction index must be rebuilt.
	if r.hasLostIndexes(s) {
		if err := r.markTxnIndexDamaged(s); err != nil {
			return nil, err
		}
	}
	rec := &segmentRecovery{logLoad: r, segment: s, limit: limit, rewrite: r.hadWritebackFailure(s)}
	switch {
	case r.note == nil:
	case s.BaseOffset < r.note.Base:
		rec.trustedPos = s.Size.Load()
	case s.BaseOffset == r.note.Base && r.note.Size <= s.Size.Load():
		rec.trustedPos = r.note.Size
	}
	if r.note != nil {
		rec.noteEpochs.SetEntries(r.note.Epochs)
	}
	if s == r.segments.Active() { // compaction may have replaced the other segments
		if r.exit == Clean && r.GapsBelow >= 0 {
			rec.knownEnd, rec.knownSize = r.RecoveryPoint, s.Size.Load()
		} else if r.note != nil && s.BaseOffset == r.note.Base {
			rec.knownEnd, rec.knownSize = r.note.LogEndOffset, r.note.Size
		}
	}
	return rec, rec.run()
}

// describeEnd describes the place at which the scan of a segment has ended.
func (r *logLoad) describeEnd(rec *segmentRecovery) segmentEnding {
	isTruncated := errors.Is(rec.badBytes, errOverlap) && rec.next >= r.syncedEnd() // see segmentRecovery.limit
	e := segmentEnding{next: rec.next, limit: rec.limit, isLast: rec.limit == math.MaxInt64, isBad: rec.badBytes != nil && !isTruncated}
	if e.isLast {
		e.limit = r.expectedEnd(rec.segment, rec.end)
	} else {
		e.gap = r.kindOfGap(rec.segment, e.next, e.limit)
	}
	return e
}
