package repair

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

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
	l := r.log
	walk, err := l.Files.WalkIntactBatches(s, offsets.From-1, segment.OffsetRange{})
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
	defer vfs.RemoveIfExists(l.Files.FS, r.path) //nolint:errcheck // the next start removes it
	if err := file.CopyTo(r.path, s.Size.Load()); err != nil {
		return false, err
	}
	return true, r.whileUnchanged(func() error {
		if l.Files.IsSegmentGone(s) {
			return ErrRepairOutdated
		}
		if err := l.Files.FS.Rename(r.path, file.Path); err != nil {
			return err
		}
		l.Files.NameChanges.Add(1)
		l.Files.Logger.Warn("a segment has been written again without its unreadable pages", "partition", l.Files.Partition, "file", file.Path,
			"pages", len(file.BadPages))
		return errors.Join(l.Files.SyncLogDir(), l.Files.CloseSegmentLocked(s))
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
