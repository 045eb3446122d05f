package recovery

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// settleSegmentEnd deals with what follows the intact batches of r.segments[i]: it describes that place, gets the verdict, and carries it out.
func (r *logLoad) settleSegmentEnd(i int, rec *segmentRecovery) error {
	s := r.segments[i]
	isTruncated := errors.Is(rec.badBytes, errOverlap) && rec.next >= r.syncedEnd() // see segmentRecovery.limit
	e := segmentEnding{next: rec.next, limit: rec.limit, isLast: rec.limit == math.MaxInt64, isBad: rec.badBytes != nil && !isTruncated}
	if e.isLast {
		e.limit = r.expectedEnd(s, rec.end)
	} else {
		e.gap = r.kindOfGap(s, e.next, e.limit)
	}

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
	case e.next >= e.limit:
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

// keepHole notes the hole behind r.segments[i], which ends at the offset to. If no segment begins there, it adds one. The journal may
// have later batches, which then go into that segment.
func (r *logLoad) keepHole(i int, e segmentEnding, to int64, cause error) error {
	// The note comes first. After a crash between the two steps, the new segment would otherwise hide that the end was lost.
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

// addHole notes the offsets [from, to) of segment s as damage. cause is nil if the batches have left no bytes.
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
	path = filepath.Join(r.dir, segment.FileName(offset, segment.CutSuffix))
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
		"partition", r.files.Partition, "baseOffset", segments[0].BaseOffset, "segments", len(segments), "savedTo", filepath.Join(r.dir, "*"+segment.CutSuffix))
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

// rememberCutFile remembers a file that an earlier start has left.
func (r *logLoad) rememberCutFile(f fs.DirEntry, offset int64) {
	if info, err := f.Info(); err == nil {
		r.files.AddCutFile(offset, info.ModTime())
	}
}
