package recovery

import (
	"cmp"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// settleSegmentEnd deals with what follows the intact batches of r.segments[i]: it describes that place, gets the verdict, and carries it out.
func (r *logLoad) settleSegmentEnd(i int, rec *segmentRecovery) error {
	s := r.segments[i]
	e := r.describeEnd(rec)
	v := r.judge(e.kind(), e.next)

	isHole, end := v == damaged || v == lost, e.next
	if isHole {
		end = r.nextRestorable(e.next, e.limit)
	}
	// The transaction index keeps its entries for a hole. Without them, aborted records before the hole would seem committed.
	if err := r.dropSuspectTxnEntries(s, end, rec.markers); err != nil {
		return err
	}
	switch {
	case isHole:
		return r.keepHole(i, e, end, rec.badBytes)
	case e.next >= e.limit: // no offset is missing, so the later segments stay
	case v == torn:
		if err := r.cutSegments(r.segments[i+1:]); err != nil {
			return err
		}
		r.segments = r.segments[: i+1 : i+1]
	case r.GapsBelow >= 0:
		r.GapsBelow = max(r.GapsBelow, e.limit) // otherwise a later start or a reader would take this gap for a loss
	}
	return r.cutTornTail(s, rec.end, rec.next, rec.badBytes)
}

// keepHole lists the hole behind r.segments[i], which ends at the offset to. If no segment begins there, it adds one. The journal may
// have later batches, which then go into that segment.
func (r *logLoad) keepHole(i int, e segmentEnding, to int64, cause error) error {
	// The list comes first. After a crash between the two steps, the new segment would otherwise hide that the end was lost.
	if err := r.addLoss(r.segments[i], e.next, to, cause); err != nil {
		return err
	}
	if !e.isLast && to == e.limit {
		return nil
	}
	s, err := r.files.NewSegmentLocked(to, r.files.NowMs())
	if err != nil {
		return err
	}
	r.segments = slices.Insert(r.segments, i+1, s)
	r.indexed[to] = true
	return nil
}

// addHole lists the offsets [from, to) of segment s as damage. cause is nil if the batches have left no bytes.
func (r *logLoad) addHole(s *segment.Segment, from, to int64, cause error) error {
	d := segment.Damage{From: max(from, r.LogStart), To: to, File: s.Path(r.dir, segment.LogSuffix), IsMissing: cause == nil,
		Cause: cmp.Or(cause, segment.ErrMissingBatches).Error()}
	if d.From >= d.To {
		return nil
	}
	// An abort marker may have been listed as damaged before its segment and its transaction index were lost. AddDamage leaves listed
	// offsets as they are, so they get MayLackAborts here. Otherwise readers would take the transaction for a committed one.
	lacksDoubt := func(known segment.Damage) bool { return !known.HidesAborts() && known.From < to && from < known.To }
	if d.IsMissing && slices.ContainsFunc(r.files.Damage(), lacksDoubt) {
		if err := r.files.DoubtAbortsIn(from, to); err != nil {
			return err
		}
	}
	return r.files.AddDamage(d)
}

// addLoss is [logLoad.addHole] for a missing or short segment. A hole that an earlier start has found is no new loss.
func (r *logLoad) addLoss(s *segment.Segment, from, to int64, cause error) error {
	known := r.files.KnownDamage()
	if err := r.addHole(s, from, to, cause); err != nil || r.files.KnownDamage() == known {
		return err
	}
	r.files.WasShort = true
	return nil
}

// cutTornTail sets aside the bytes of segment s from pos on, which would have the offsets from next on, and truncates the segment.
func (r *logLoad) cutTornTail(s *segment.Segment, pos, next int64, cause error) error {
	size := s.Size.Load()
	if pos >= size {
		return nil
	}
	o, err := r.files.Acquire(s, false)
	if err != nil {
		return err
	}
	defer o.File.Release()
	path, err := r.appendToCutFile(next, io.NewSectionReader(vfs.ZerosForUnreadable{File: o.File.Raw}, pos, size-pos))
	if vfs.IsDiskFull(err) && !vfs.IsDiskError(err) {
		path, err = "nowhere, because the disk is full", nil // only a running broker can make room
	}
	if err != nil {
		return err
	}
	r.files.Logger.Warn("cutting off an incomplete tail that is not known to have been synced",
		"partition", r.files.Partition, "file", o.Path, "offset", next, "bytes", size-pos, "savedTo", path, "err", cause)
	if err := o.File.Raw.Truncate(pos); err != nil {
		return err
	}
	s.Size.Store(pos)
	return nil
}

// appendToCutFile durably adds bytes to the file for an offset. An earlier start may have cut the log at the same offset.
func (r *logLoad) appendToCutFile(offset int64, tail io.Reader) (path string, err error) {
	path = r.path(segment.FileName(offset, segment.CutSuffix))
	f, err := r.files.FS.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return path, err
	}
	r.files.AddCutFile(offset, r.files.Now())
	info, err := f.Stat()
	if err == nil {
		end := info.Size()
		if end > 0 && vfs.CheckReadable(f, end-1) != nil { // a write into an unreadable page would fail
			end = (end + vfs.PageSize - 1) / vfs.PageSize * vfs.PageSize
		}
		_, err = io.Copy(io.NewOffsetWriter(f, end), tail)
	}
	syncErr := vfs.SyncFile(f)
	return path, errors.Join(err, syncErr, f.Close())
}

// cutSegments sets aside whole segments behind a torn tail. It renames them, which needs no room.
func (r *logLoad) cutSegments(segments segment.List) error {
	r.files.Logger.Warn("cutting off the segments behind an incomplete tail that is not known to have been synced",
		"partition", r.files.Partition, "baseOffset", segments[0].BaseOffset, "segments", len(segments), "savedTo", r.path("*"+segment.CutSuffix))
	for _, s := range slices.Backward(segments) {
		if err := r.files.CloseSegmentLocked(s); err != nil {
			return err
		}
		if s.Size.Load() == 0 {
			continue
		}
		if err := r.files.FS.Rename(s.Path(r.dir, segment.LogSuffix), s.Path(r.dir, segment.CutSuffix)); err != nil {
			return err
		}
		r.files.AddCutFile(s.BaseOffset, r.files.Now())
	}
	return r.deleteSegmentsLater(segments)
}

// createFirstSegment creates the first segment of an empty log that starts at base. The file name shows the next start where the
// log begins, even after a power cut.
func (r *logLoad) createFirstSegment(base int64) error {
	if base == 0 {
		r.segments = segment.List{r.files.EmptySegment(0, r.files.NowMs())}
		return nil
	}
	s, err := r.files.NewSegmentLocked(base, r.files.NowMs())
	r.segments = segment.List{s}
	return err
}

// replaceMissingFirstSegment gives a log whose oldest segments are missing an empty one in their place, so that their offsets become a
// hole. Otherwise the log would begin later, and as the leader it would make its followers delete the last copies of those records.
func (r *logLoad) replaceMissingFirstSegment() error {
	start, knowsStart := r.expectedStart()
	mayBeRetention := r.mayRetentionHavePassed(start)
	if mayBeRetention { // the file that shows it stays until the start has written the epochs, because another crash may come first
		r.disk.Dir.ScheduleDeletion(r.disk, r.deletedLogs[0], 0)
	} else if len(r.deletedLogs) > 0 {
		if err := r.removeLeftovers(r.deletedLogs[0]); err != nil {
			return err
		}
	}
	if len(r.segments) == 0 {
		if r.isFirstSegmentInJournal() {
			start = 0
		} else if r.expectedEnd(&segment.Segment{BaseOffset: start}, 0) <= start {
			return nil
		}
		return r.createFirstSegment(start)
	}
	first := r.segments[0]
	if !r.keepsEnd || !knowsStart || start >= first.BaseOffset {
		return nil
	}
	if mayBeRetention {
		if !r.hasOrphanIn(0, first.BaseOffset) {
			return nil
		}
		start = max(start, slices.Min(r.orphans))
	}
	s := segment.New(start, r.files.NowMs())
	if err := r.addLoss(s, start, first.BaseOffset, nil); err != nil {
		return err
	}
	if err := vfs.CreateEmptyFile(r.files.FS, s.Path(r.dir, segment.LogSuffix)); err != nil {
		return err
	}
	r.segments, r.recovered = slices.Insert(r.segments, 0, s), true
	// Retention goes by the time of an empty file, and must not wait for this one longer than for the next segment.
	info, err := r.files.FS.Stat(first.Path(r.dir, segment.LogSuffix))
	if err != nil {
		return err
	}
	return r.files.FS.SetModTime(s.Path(r.dir, segment.LogSuffix), info.ModTime())
}

// removeStrayFiles removes the indexes without a segment, and then the files that were renamed for deletion, except the oldest. That one is
// left to [logLoad.replaceMissingFirstSegment].
func (r *logLoad) removeStrayFiles() error {
	for _, name := range r.strayIndexes {
		r.files.Logger.Warn("found an orphaned index file, with no log file, removing it", "partition", r.files.Partition, "file", name)
		if err := r.removeLeftovers(name); err != nil {
			return err
		}
	}
	return r.removeLeftovers(r.deletedLogs[min(1, len(r.deletedLogs)):]...)
}

// removeLeftovers removes files that are no longer needed. An error that concerns only one file is logged and ignored.
func (r *logLoad) removeLeftovers(names ...string) error {
	for _, name := range names {
		r.tidied = true
		if err := vfs.RemoveIfExists(r.files.FS, r.path(name)); err != nil && vfs.IsSingleFileError(err) {
			r.files.Logger.Warn("a file that is no longer needed cannot be removed", "path", r.path(name), "err", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// deleteSegmentsLater renames the files of segments for later deletion.
func (r *logLoad) deleteSegmentsLater(segments segment.List) error {
	for _, s := range segments {
		if err := r.files.CloseSegmentLocked(s); err != nil {
			return err
		}
		for _, suffix := range segment.Suffixes {
			if err := r.disk.DeleteLater(s.Path(r.dir, suffix), segment.DeletedSuffix, r.files.Config().FileDeleteDelay); err != nil {
				return err
			}
		}
	}
	return nil
}
