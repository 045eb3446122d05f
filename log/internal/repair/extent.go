package repair

import (
	"bytes"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// extent is the part of one segment that a repair replaces: all bytes between the intact batches around the repaired offsets.
type extent struct {
	segment     *segment.Segment
	size, limit int64 // the size of the segment, and the offset at which it ends
	start, end  int64 // file positions
	following   int64 // the base offset of the batch at end
	hasBadBytes bool
	span        segment.OffsetRange // the offsets that the bad bytes may have held
	fileSize    int64               // below size if the file has been shortened while it was open

	hasStrayBytes bool // some bad bytes lie between two consecutive offsets, so they have held none
}

// verifyNeighbors returns [ErrRepairOutdated] if the damage reaches further than the replacement, and lists that damage. A segment that has become
// shorter leaves no bad bytes. The copy would close its end, and the offsets before the copy would pass for a gap.
func (r *replacement) verifyNeighbors() error {
	known := r.Files.KnownDamage()
	for _, offset := range []int64{r.from - 1, r.to} {
		segments := r.Files.Segments()
		if offset < r.Files.LocalStartOffset() || offset >= r.Files.LogEndOffset() {
			continue
		}
		if err := r.Files.VerifyBatchAt(segments.From(offset)[0], offset); err != nil && !errors.Is(err, segment.ErrDamaged) {
			return err
		}
	}
	if r.Files.KnownDamage() != known {
		return ErrRepairOutdated
	}
	return nil
}

// findExtents returns the extents of all segments that overlap the replacement.
func (r *replacement) findExtents() (extents []extent, err error) {
	segments, end, _ := r.Files.SegmentsAndEnd()
	first := segments.Floor(r.from)
	if first < 0 || r.to > end {
		return nil, ErrRepairOutdated
	}
	for i := first; i < len(segments) && segments[i].BaseOffset < r.to; i++ {
		c := extent{segment: segments[i]}
		if err := r.locate(&c); err != nil {
			return nil, err
		}
		// A neighbor may have been damaged since the range was listed. If we removed its bytes, it would look like a gap.
		span := segment.OffsetRange{From: max(c.span.From, r.Files.LocalStartOffset()), To: c.span.To}
		if c.hasBadBytes && len(r.Files.WithoutHoles(segment.WithoutRange([]segment.OffsetRange{span}, r.offsets()))) > 0 {
			return nil, errors.Join(ErrRepairOutdated, r.Files.AddBadBytes(c.segment, span))
		}
		extents = append(extents, c)
	}
	return extents, nil
}

// leavesBadBytes reports whether the bad bytes of an extent may also be those of offsets outside the replacement.
func (r *replacement) leavesBadBytes(c extent) bool {
	return c.hasBadBytes && (max(c.span.From, r.Files.LocalStartOffset()) < r.from || c.span.To > r.to)
}

func (r *replacement) locate(c *extent) error {
	walk, err := r.Files.WalkIntactBatches(c.segment, r.from-1, segment.OffsetRange{})
	if err != nil {
		return err
	}
	defer walk.Close()
	c.size, c.limit = walk.Size, walk.EndOffset
	if c.size > 0 {
		info, err := walk.File.Stat()
		if err != nil {
			return err
		}
		c.fileSize = info.Size()
	}
	c.start, c.end = walk.Header.Pos, c.size
	pos, next := c.start, c.segment.BaseOffset // what follows the last intact batch
	passBadBytes := func(following int64) {
		if !c.hasBadBytes {
			c.span.From = next
		}
		c.hasBadBytes, c.span.To = true, following
		c.hasStrayBytes = c.hasStrayBytes || next == following
	}
	for walk.Next() {
		h := &walk.Header
		switch {
		case h.LastOffset < r.from:
			c.start = h.End()
		case pos < h.Pos && h.Magic < 2:
			first, _ := firstOffsetAndCount(walk.Batch, h.LastOffset)
			passBadBytes(first)
		case pos < h.Pos:
			passBadBytes(h.BaseOffset)
		}
		if h.BaseOffset >= r.to {
			c.end, c.following = h.Pos, h.BaseOffset
			break
		}
		pos, next = h.End(), h.LastOffset+1
	}
	if c.end == c.size && pos < c.size {
		passBadBytes(c.limit)
	}
	return walk.Err
}

// isOriginalOf reports whether the copy has the very bytes that the damage has changed. It then fits whatever compaction has done.
func (r *replacement) isOriginalOf(extents []extent) (bool, error) {
	c := extents[0]
	if len(extents) > 1 || c.end-c.start != r.size || r.size == 0 {
		return false, nil
	}
	if r.gapCount == 0 {
		return true, nil // the source has every record, and this log cannot have had fewer in as many bytes
	}
	// Two logs that are compacted differently can have the same size by chance. But if either the checksum of a batch or all that it
	// covers has survived, that identifies the batch.
	o, err := r.Files.Acquire(c.segment, false)
	if err != nil {
		return false, err
	}
	defer o.File.Release()
	var buf, old []byte
	file := r.Files.Salvaged(o)
	for scan := r.batches(); ; {
		if more, err := scan.Scan(); !more {
			return err == nil, err
		}
		batch, err := scan.BatchBytes(&buf)
		if err != nil {
			return false, err
		}
		old = slices.Grow(old[:0], len(batch))[:len(batch)]
		if err := vfs.ReadOrZeros(file, old, c.start+scan.Header.Pos); err != nil {
			return false, err
		}
		crcPos := protocol.BatchMagicPos + 1
		if scan.Header.Magic < 2 {
			crcPos = protocol.BatchMagicPos - 4
		}
		if !bytes.Equal(old[crcPos:][:4], batch[crcPos:][:4]) && !bytes.Equal(old[crcPos+4:], batch[crcPos+4:]) {
			return false, nil
		}
	}
}
