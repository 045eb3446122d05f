package repair

import (
	"errors"
	"math"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// VerifyOnDisk calls walk with a verifier that is just before offset, and that bypasses the page cache if it can. It leaves no file
// open that was closed.
func (l *Target) VerifyOnDisk(s *segment.Segment, offset int64, walk func(*segment.Verifier) error) error {
	wasOpen := s.Open.Load() != nil
	if wasOpen {
		if err := l.restoreIfUnlinked(s); err != nil {
			return err
		}
	}
	v, err := l.Files.OpenVerifier(s)
	if err != nil {
		return err
	}
	if !wasOpen {
		defer l.Files.TryEvictSegment(v.Open)
	}
	defer v.Close()
	v.OpensAll = true
	if v.File.OS() != nil {
		if f := l.Files.Salvaged(v.Open).OpenDirect(); f != nil {
			defer f.Close() //nolint:errcheck // read only
			v.File, v.Alignment = f, vfs.PageSize
		}
	}
	if err := v.SeekOffset(offset); err != nil {
		return err
	}
	return walk(v)
}

func (l *Target) isIntactAgain(d segment.Damage) bool {
	next := d.From
	for segments := l.Files.Segments(); next < d.To; {
		from := next
		err := l.VerifyOnDisk(segments.From(from)[0], from, func(v *segment.Verifier) error {
			for next < d.To {
				more, err := v.Advance(next)
				if !more {
					return err
				}
				// A gap may be the damage itself, unless the damage was bad bytes in a compacted log. A gap at the end of the range
				// proves nothing there either: a repair of the neighbors leaves one where the bad bytes were.
				mayBeCompacted := !d.IsMissing && v.ExpectsGaps(v.Header) && v.Header.BaseOffset < d.To
				if v.Header.BaseOffset > next && !mayBeCompacted {
					return segment.ErrDamaged
				}
				next = v.Next
			}
			return nil
		})
		if err != nil || next == from {
			return false
		}
	}
	return true
}

// CheckSegment verifies about budget bytes on the disk, in the segment that holds offset. It returns the offset at which to go on. logEnd is where
// the log ended when its check began.
func (l *Target) CheckSegment(offset, logEnd, budget int64) (next, bytes int64) {
	segments, endOffset, _ := l.Files.SegmentsAndEnd()
	i := max(segments.Floor(offset), 0)
	if i+1 < len(segments) {
		endOffset = segments[i+1].BaseOffset
	} else {
		endOffset = max(endOffset, logEnd) // the log may have been truncated
	}
	// What has just been written may not be on the disk yet, and direct I/O would force it there.
	recent := segments[i].Written.TrustedFrom(l.Files.Period())
	if recent == 0 {
		return endOffset, 0
	}
	err := l.VerifyOnDisk(segments[i], offset, func(v *segment.Verifier) error {
		start, from := v.Pos, offset
		v.ReadTo = min(start+budget, recent)
		for v.Pos < recent {
			more, err := v.Advance(from)
			bytes, offset = v.Pos-start, max(offset, v.Next)
			switch {
			case errors.Is(err, segment.ErrDamaged): // it is listed
			case !more:
				return err
			case bytes >= budget:
				endOffset = offset
				return nil
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, segment.ErrGone), vfs.IsResourceShortage(err):
		return offset, bytes // the next step tries again
	case vfs.IsDiskError(err):
		_ = l.Files.Fail("check", err)
	case err != nil && l.Files.Err() == nil:
		l.Files.Logger.Warn("a segment cannot be checked", "partition", l.Files.Partition, "baseOffset", segments[i].BaseOffset, "err", err)
	}
	return endOffset, bytes
}

// restoreIfUnlinked writes the file of an open segment again if it has been removed. Reads still work until the segment is closed, so the
// loss would otherwise show only later, when this copy is gone.
func (l *Target) restoreIfUnlinked(s *segment.Segment) error {
	path := s.Path(l.Files.Dir(), segment.LogSuffix)
	if _, err := l.Files.FS.Stat(path); !vfs.IsNotExist(err) || s.Size.Load() == 0 {
		return nil
	}
	o, truncations, err := l.endAppendsIfUnlinked(s, path)
	if o == nil {
		return err
	}
	defer o.File.Release()
	temporary := path + ".tmp"
	defer vfs.RemoveIfExists(l.Files.FS, temporary) //nolint:errcheck // the next start removes it
	if err := vfs.CopyToNewFile(l.Files.FS, temporary, l.Files.Salvaged(o), 0, s.Size.Load()); err != nil {
		return err
	}
	l.Files.Mu.Lock()
	defer l.Files.Mu.Unlock()
	if l.Files.Err() != nil || l.Files.IsSegmentGone(s) || l.Files.Truncations.Load() != truncations {
		return segment.ErrGone
	}
	if _, err := l.Files.FS.Stat(path); !vfs.IsNotExist(err) {
		return err // a reader has found the file missing, and a repair fills it
	}
	if err := l.Files.FS.Rename(temporary, path); err != nil {
		return err
	}
	l.Files.NameChanges.Add(1)
	l.Files.Logger.Warn("a segment file was removed while it was open, and has been written again", "partition", l.Files.Partition, "file", path)
	return errors.Join(l.Files.SyncLogDir(), l.Files.CloseSegmentLocked(s))
}

// endAppendsIfUnlinked returns the open segment with a reference, and the log's count of truncations. It rolls an active segment, so that
// its copy is complete. It returns nil if the file is only being renamed, or if it is no longer open.
func (l *Target) endAppendsIfUnlinked(s *segment.Segment, path string) (*segment.Handle, uint32, error) {
	l.Files.Mu.Lock()
	defer l.Files.Mu.Unlock()
	_, err := l.Files.FS.Stat(path)
	if !vfs.IsNotExist(err) || l.Files.Err() != nil || l.Files.IsSegmentGone(s) || path != s.Path(l.Files.Dir(), segment.LogSuffix) {
		return nil, 0, nil
	}
	o := s.Open.Load()
	if o == nil || !o.File.TryAcquire() {
		return nil, 0, nil
	}
	if s == l.Files.Segments().Active() {
		if err := l.Host.RollAtEndLocked(); err != nil {
			o.File.Release()
			return nil, 0, err
		}
	}
	return o, l.Files.Truncations.Load(), nil
}

// RebuildDamagedTxnIndexes verifies all transaction indexes, and rebuilds those that fail.
func (l *Target) RebuildDamagedTxnIndexes() error {
	_, err := l.Host.CollectAborted(l.Files.Segments(), math.MaxInt64, math.MaxInt64)
	return err
}

// RecheckDamage clears the damage that is no longer there. An operator may have put a good file in place while the broker was
// stopped, or a read error may have passed. A replica without peers would otherwise never serve those offsets again.
func (l *Target) RecheckDamage() {
	// During a repair the bytes are intact before the producer state and the transaction indexes are.
	if !l.RepairMu.TryLock() {
		return
	}
	defer l.RepairMu.Unlock()
	for _, d := range l.Files.Damage() {
		if l.isIntactAgain(d) && l.ReleaseIntact(segment.OffsetRange{From: d.From, To: d.To}) == nil {
			l.Files.Logger.Info("damaged records are intact again", "partition", l.Files.Partition, "firstOffset", d.From, "lastOffset", d.To-1)
		}
	}
}

// Salvage takes those of the damaged offsets off the list that this log's own disk still has. undecided has those that must stay listed
// all the same; see [ErrTxnUndecided].
//
// A read error may have passed, or some batches may be unreadable only because of a bad sector near them. In that case Salvage writes
// their segment anew, with zeros for the bad pages. A later read might have got those pages, so it is for offsets that no source has.
func (l *Target) Salvage(damaged segment.OffsetRange) (undecided []segment.OffsetRange, _ error) {
	defer l.begin()()
	rest := []segment.OffsetRange{damaged}
	for _, d := range l.Files.Damage() {
		offsets := segment.OffsetRange{From: d.From, To: d.To}
		if d.To <= damaged.From || damaged.To <= d.From || !l.isIntactAgain(d) {
			continue
		}
		rest = segment.WithoutRange(rest, offsets)
		if err := l.ReleaseIntact(offsets); errors.Is(err, ErrTxnUndecided) {
			undecided = append(undecided, offsets)
		} else if err != nil {
			return nil, err
		}
	}
	for _, offsets := range rest {
		if err := l.salvageNeighbors(offsets); err != nil {
			return nil, err
		}
	}
	return undecided, nil
}

// salvageNeighbors gets the batches back that share a folio with a bad sector.
func (l *Target) salvageNeighbors(damaged segment.OffsetRange) error {
	r, err := l.NewReplacement(damaged, nil)
	if err != nil {
		return err
	}
	segments, end, _ := l.Files.SegmentsAndEnd()
	for i := max(segments.Floor(damaged.From), 0); i < len(segments) && segments[i].BaseOffset < damaged.To; i++ {
		offsets := segment.OffsetRange{From: max(damaged.From, segments[i].BaseOffset), To: min(damaged.To, end)}
		if i+1 < len(segments) {
			offsets.To = min(offsets.To, segments[i+1].BaseOffset)
		}
		isRewritten, err := r.rewriteIfRescued(segments[i], offsets)
		if isRewritten && err == nil {
			err = l.releaseIntactIn(segments[i], offsets)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rewriteIfRescued replaces the file of a segment with what can be read of it, if direct I/O reads more of offsets than the page cache.
func (r *replacement) rewriteIfRescued(s *segment.Segment, offsets segment.OffsetRange) (isRewritten bool, _ error) {
	walk, err := r.Files.WalkIntactBatches(s, offsets.From-1, segment.OffsetRange{})
	if err != nil {
		return false, err
	}
	defer walk.Close()
	hasBatch := false
	for !hasBatch && walk.Next() && walk.Header.BaseOffset < offsets.To {
		hasBatch = walk.Header.BaseOffset >= offsets.From
	}
	file := walk.File
	if !hasBatch || !file.HasRescued {
		return false, walk.Err
	}
	if err := r.rollIfActive(s.BaseOffset + 1); err != nil {
		return false, err
	}
	defer vfs.RemoveIfExists(r.Files.FS, r.path) //nolint:errcheck // the next start removes it
	if err := vfs.CopyToNewFile(r.Files.FS, r.path, file, 0, s.Size.Load()); err != nil {
		return false, err
	}
	return true, r.whileUnchanged(func() error {
		if r.Files.IsSegmentGone(s) {
			return ErrRepairOutdated
		}
		if err := r.Files.FS.Rename(r.path, file.Path); err != nil {
			return err
		}
		r.Files.NameChanges.Add(1)
		r.Files.Logger.Warn("a segment has been written again without its unreadable pages", "partition", r.Files.Partition, "file", file.Path,
			"pages", len(file.BadPages))
		return errors.Join(r.Files.SyncLogDir(), r.Files.CloseSegmentLocked(s))
	})
}

// releaseIntactIn verifies a segment, and takes those of its damaged offsets off the list that it finds intact.
func (l *Target) releaseIntactIn(s *segment.Segment, damaged segment.OffsetRange) error {
	v, err := l.Files.OpenVerifier(s)
	if err != nil {
		return err
	}
	defer v.Close()
	v.ReadTo, v.OpensAll, v.OnlyFinds = v.Size, true, true
	var intact []segment.OffsetRange
	for _, d := range l.Files.Damage() {
		if !d.IsMissing && d.From < damaged.To && damaged.From < d.To {
			intact = append(intact, segment.OffsetRange{From: max(d.From, damaged.From), To: min(d.To, damaged.To)})
		}
	}
	for more := true; more; {
		more, err = v.Advance(0)
		if found, isDamaged := errors.AsType[*segment.DamageError](err); isDamaged {
			intact, more = segment.WithoutRange(intact, segment.OffsetRange{From: found.From, To: found.To}), true
		} else if err != nil {
			return err
		}
	}
	for _, offsets := range intact {
		err := l.ReleaseIntact(offsets)
		if errors.Is(err, ErrTxnUndecided) {
			// The transaction may end in the bad pages. These batches are not a copy, so the index knows as much of it as before, and if the
			// index was rebuilt, the remaining damage says so. They must count as intact, or no new marker would be written for them.
			err = l.Host.ClearIntact(offsets)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
