package repair

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// repairPieceSize is how many bytes a repair writes at a time.
const repairPieceSize = 256 << 10

// isInTimeIndex reports whether a segment's time index accounts for the timestamps of the copy. It does not if a start has rebuilt that
// index while the batches were damaged. A search by time would then pass them, and retention could delete them too early.
func (r *replacement) isInTimeIndex(s *segment.Segment) bool {
	if r.maxTimestamp <= 0 {
		return true
	}
	if known := s.MaxTimestamp.Load(); known != segment.TimestampUnknown && known < r.maxTimestamp {
		return false
	}
	o, err := r.Files.Acquire(s, false)
	if err != nil {
		return false
	}
	defer o.File.Release()
	e, _, err := o.LookupTime(r.maxTimestamp - 1)
	return err == nil && s.BaseOffset+int64(e.Value) < r.to
}

var errNeedsNewFile = errors.New("the segment cannot be repaired in place")

// overwrite writes the original bytes over the damaged ones. No position changes, so the indexes and the journal stay true. A write that a
// crash tears changes no intact byte.
//
// It returns errNeedsNewFile if the disk cannot read the old bytes. The kernel reads a page, or a whole large folio, before it changes a
// part of it, so the write would fail. And a bad sector that stayed beside the copy would keep the copy unreadable too.
func (r *replacement) overwrite(c extent) error {
	s := c.segment
	o, err := r.Files.Acquire(s, false)
	if err != nil {
		return err
	}
	defer o.File.Release()
	buf := make([]byte, min(r.size, repairPieceSize))
	for pos := int64(0); pos < r.size; pos += repairPieceSize {
		piece := buf[:min(r.size-pos, repairPieceSize)]
		if n, err := r.file.ReadAt(piece, pos); n < len(piece) {
			return cmp.Or(err, segment.ErrShortRegion)
		}
		old := make([]byte, len(piece))
		err := vfs.ReadOrZeros(o.File.Raw, old, c.start+pos)
		r.hasChangedBytes = r.hasChangedBytes || err != nil || !bytes.Equal(old, piece)
		if vfs.IsUnreadable(err) {
			return errNeedsNewFile
		}
		err = r.whileUnchanged(func() error {
			_, err := o.File.Raw.WriteAt(piece, c.start+pos)
			return err
		})
		if errors.Is(err, syscall.EIO) {
			return errNeedsNewFile // the pages have left the cache since the read; a disk that fails as a whole fails that file too
		} else if err != nil {
			return err
		}
	}
	if err = s.Sync(o.File.Raw, vfs.SyncFile); err == nil && r.Files.NeedsDirSync() {
		err = r.Files.SyncLogDir()
	}
	if err != nil {
		return r.Files.Fail("repair", err)
	}
	err = r.whileUnchanged(func() error {
		if c.start == 0 {
			s.FirstTimestamp = segment.TimestampUnknown
		}
		return r.Files.CloseSegmentLocked(s) // drops the positions that readers have found by way of the damaged headers
	})
	if err != nil {
		return err
	}
	return r.addEpochs()
}

// whileUnchanged calls do with the log's lock held, unless the log has been truncated or closed since the repair began. Its offsets may
// then mean other records.
func (r *replacement) whileUnchanged(do func() error) error {
	r.Files.Mu.Lock()
	defer r.Files.Mu.Unlock()
	if r.Files.Truncations.Load() != r.truncations {
		return ErrRepairOutdated
	}
	if err := r.Files.Err(); err != nil {
		return err
	}
	return do()
}

// addEpochs gives the log the leader epochs that began in the damaged batches, if it has lost them. It always writes their file, which
// may still have an epoch that a start took from a damaged header. After a crash, that entry would contradict the repaired batch.
func (r *replacement) addEpochs() error {
	if !r.hasNewEpochs {
		return r.Files.WriteEpochs(true)
	}
	return r.whileUnchanged(func() error {
		epochs, err := r.Files.EpochCacheLocked()
		if err != nil {
			return err
		}
		own := epochs.Entries()
		if r.hasBadEpochs {
			following := checkpoint.EpochEntry{Epoch: epochs.EpochForOffset(r.to), StartOffset: r.to}
			own = append(slices.DeleteFunc(slices.Clone(own), func(e checkpoint.EpochEntry) bool { return r.from <= e.StartOffset && e.StartOffset < r.to }), following)
		}
		all := slices.DeleteFunc(slices.Concat(own, r.epochs), func(e checkpoint.EpochEntry) bool { return e.Epoch < 0 })
		slices.SortFunc(all, func(a, b checkpoint.EpochEntry) int {
			return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.StartOffset, b.StartOffset))
		})
		epochs.SetEntries(slices.CompactFunc(all, func(a, b checkpoint.EpochEntry) bool { return a.Epoch == b.Epoch }))
		return r.Files.WriteEpochs(true)
	})
}

// RewriteSegments replaces each segment that overlaps the copy with a new one. The old segments stay until all new ones are synced.
func (r *replacement) RewriteSegments() error {
	if err := r.rollIfActive(r.to); err != nil {
		return err
	}
	extents, err := r.findExtents()
	if err != nil {
		return err
	}
	// Below the recovery point, a start takes no gap for a loss, and restores nothing from the journal.
	if err := r.Disk.SyncForRepair(extents[len(extents)-1].limit); err != nil {
		return err
	}
	w := &segmentRewrite{replacement: r, copied: r.batches()}
	defer func() {
		for _, c := range w.segments {
			_ = c.Discard() // does nothing after the swap; the next start removes what is left
		}
	}()
	for _, c := range extents {
		if err := w.rewrite(c); err != nil {
			return err
		}
	}
	// A crash can leave some old segments beside some new ones, or the new ones with outdated transaction indexes. If all the offsets are
	// listed as damaged, no reader sees that state, and the repair is done again.
	err = r.whileUnchanged(func() error {
		path := extents[0].segment.Path(r.Files.Dir(), segment.LogSuffix)
		if err := r.Files.AddDamage(segment.Damage{From: r.from, To: r.to, File: path, Cause: "a repair is replacing them", IsMissing: true}); err != nil {
			return err
		}
		return w.swapLocked(extents)
	})
	if err != nil {
		return err
	}
	return r.addEpochs()
}

// rollIfActive rolls the active segment if it begins below offset.
func (r *replacement) rollIfActive(offset int64) error {
	return r.whileUnchanged(func() error {
		if r.Files.Segments().Active().BaseOffset < offset {
			return r.Host.RollAtEndLocked()
		}
		return nil
	})
}

// segmentRewrite writes the segments that hold a replacement, in files that end in .cleaned.
type segmentRewrite struct {
	*replacement
	copied   *segment.Scanner // at the first batch of the copy that is not written yet
	segments []*segment.Cleaned
	pending  []byte // whole batches for the last of the segments
	next     int64  // the offset after the last batch
	buf      []byte
	replaced map[batchMark]bool // the batches of the copy, if some of their bad bytes stay
}

// rewrite writes the successor of one segment. That can be several segments: a missing one counts as a part of the segment before it.
func (w *segmentRewrite) rewrite(c extent) error {
	successors := len(w.segments)
	if err := w.beginSegment(c.segment.BaseOffset); err != nil {
		return err
	}
	// If the repair covers only a part of the damage, the bad bytes may be all that is left of some records. So they stay.
	hasBytes, first := c.hasBadBytes && c.start < c.fileSize, max(min(c.span.From, w.from), c.segment.BaseOffset)
	staysBefore := hasBytes && max(c.span.From, w.Files.LocalStartOffset()) < w.from
	staysAfter := hasBytes && c.span.To > w.to && !staysBefore
	err := w.keep(c, 0, c.start, c.segment.BaseOffset, true)
	if err == nil && staysBefore {
		err = w.keep(c, c.start, c.end, first, false)
	}
	// A segment ends wherever the copy borders on a hole, so that the names of the segments confirm the copy's offsets. Inside a segment, missing
	// offsets would pass for a gap if the list of damage were lost, and a kept batch with a wrong base offset could pass for the copy.
	followsHole := w.next < w.from && len(w.Files.WithoutHoles([]segment.OffsetRange{{From: w.from - 1, To: w.from}})) == 0
	if err == nil && followsHole && w.size > 0 {
		err = w.beginSegment(w.from)
	}
	if err == nil {
		err = w.addCopy(c)
	}
	if err == nil && staysAfter {
		if err = w.beginSegment(w.to); err == nil {
			err = w.keep(c, c.start, c.end, first, false)
		}
	}
	// If the bad bytes stay before the copy, the damaged offsets behind it have none.
	if err == nil && staysBefore && c.span.To > w.to && c.end < c.size && w.size > 0 {
		err = w.beginSegment(c.span.To)
	}
	if err == nil {
		err = w.keep(c, c.end, c.size, c.following, true)
	}
	if err == nil {
		err = w.flush()
	}
	if err != nil {
		return err
	}
	return w.seal(c.segment, w.segments[successors:])
}

func (w *segmentRewrite) last() *segment.Cleaned { return w.segments[len(w.segments)-1] }

func (w *segmentRewrite) beginSegment(base int64) error {
	if err := w.flush(); err != nil {
		return err
	}
	c, err := w.Files.NewCleanedSegment(base)
	if err == nil {
		w.segments, w.next = append(w.segments, c), base
	}
	return err
}

func (w *segmentRewrite) addBatch(h *segment.Header, batch []byte) error {
	w.pending, w.next = append(w.pending, batch...), h.LastOffset+1
	if len(w.pending) < repairPieceSize {
		return nil
	}
	return w.flush()
}

func (w *segmentRewrite) flush() error {
	if len(w.pending) == 0 {
		return nil
	}
	err := w.last().AppendBatches(w.next-1, w.pending)
	w.pending = w.pending[:0]
	return err
}

// keep copies the bytes between two positions of an old segment, where the offset next is expected. Other damage among them is copied as it
// is, for its own repair. If withBatches is false, keep copies only such bad bytes.
func (w *segmentRewrite) keep(c extent, pos, end, next int64, withBatches bool) error {
	if pos == end {
		return nil
	}
	walk, err := w.Files.WalkIntactBatches(c.segment, 0, segment.OffsetRange{})
	if err != nil {
		return err
	}
	defer walk.Close()
	walk.MoveTo(pos, next)
	if !withBatches {
		end = min(end, c.fileSize)
		defer func() { w.replaced = nil }()
		if err := w.findReplaced(); err != nil {
			return err
		}
	}
	for walk.Next() && walk.Header.End() <= end {
		err := w.keepBadBytes(walk.File, pos, walk.Header.Pos)
		if err == nil && withBatches {
			err = w.addBatch(&walk.Header, walk.Batch)
		}
		if err != nil {
			return err
		}
		pos = walk.Header.End()
	}
	if walk.Err != nil {
		return walk.Err
	}
	return w.keepBadBytes(walk.File, pos, end)
}

func (w *segmentRewrite) keepBadBytes(f vfs.File, pos, end int64) error {
	for ; pos < end; pos += repairPieceSize {
		piece, out := make([]byte, min(end-pos, repairPieceSize)), w.last()
		if err := errors.Join(w.flush(), vfs.ReadOrZeros(f, piece, pos)); err != nil {
			return err
		}
		w.spoilReplaced(piece)
		if _, err := out.File.WriteAt(piece, out.Size()); err != nil {
			return err
		}
		out.Segment.Size.Add(int64(len(piece)))
	}
	return nil
}

// batchMark identifies a batch whatever its base offset says. It is the bytes of a header from the magic on, with the checksum.
type batchMark [20]byte

func (w *segmentRewrite) findReplaced() error {
	w.replaced = map[batchMark]bool{}
	for scan := w.batches(); ; {
		if more, err := scan.Scan(); !more {
			return err
		}
		if header, err := scan.PeekHeader(scan.Header.Pos); err != nil {
			return err
		} else if scan.Header.Magic >= 2 {
			w.replaced[batchMark(header[protocol.BatchMagicPos:])] = true
		}
	}
}

// spoilReplaced overwrites the magic of the batches in bad bytes that the copy has too. Such a batch can have a valid checksum and a wrong base
// offset. Beside the copy, that offset could happen to fit, and the batch would be served a second time, in the place of another one.
func (w *segmentRewrite) spoilReplaced(bad []byte) {
	for ; w.replaced != nil && len(bad) >= len(batchMark{}); bad = bad[1:] {
		if bad[0] == 2 && w.replaced[batchMark(bad)] {
			bad[0] = 0xff
		}
	}
}

// addCopy writes the batches of the copy that belong into the segment of c.
func (w *segmentRewrite) addCopy(c extent) error {
	maxSize := max(w.Files.Config().SegmentSize, c.size)
	if c.end < c.size {
		maxSize = math.MaxInt32 - (c.size - c.end)
	}
	for {
		more, err := w.copied.Scan()
		h := &w.copied.Header
		if !more {
			return err
		}
		if h.BaseOffset >= c.limit {
			w.copied.Next = h.Pos
			return nil
		}
		out := w.last()
		isFull := out.Size()+int64(len(w.pending))+h.Size > maxSize || !out.Segment.CanHoldOffset(h.LastOffset)
		if base := max(w.next, w.from, h.LastOffset-math.MaxInt32); isFull && base > out.Segment.BaseOffset {
			if err := w.beginSegment(base); err != nil {
				return err
			}
		}
		batch, err := w.copied.BatchBytes(&w.buf)
		if err == nil {
			err = w.addBatch(h, batch)
		}
		if err != nil {
			return err
		}
	}
}

// seal gives the successors of a segment its aborted transactions and its modification time, and syncs them.
func (w *segmentRewrite) seal(old *segment.Segment, successors []*segment.Cleaned) error {
	var aborted []index.AbortedTxn
	var err error
	if x := old.TxnIndex.Load(); x != nil {
		if aborted, err = x.All(); err != nil {
			return err
		}
	}
	modified := w.Files.Now()
	if ms, err := w.Files.LastModified(old); err == nil {
		modified = time.UnixMilli(ms)
	}
	for i, c := range successors {
		for ; len(aborted) > 0 && (i == len(successors)-1 || aborted[0].LastOffset < successors[i+1].Segment.BaseOffset); aborted = aborted[1:] {
			// Without its marker, an entry would make consumers drop the producer's next transaction too.
			if t := aborted[0]; t.LastOffset < w.from || t.LastOffset >= w.to || w.markers[t.LastOffset] {
				if err := c.AppendAbortedTxn(t); err != nil {
					return err
				}
			}
		}
		if err := c.Seal(modified); err != nil {
			return err
		}
	}
	return nil
}

// swapLocked puts the new segments in the place of the old ones.
//
// Compaction renames its files to .swap first, and a start then removes all segments up to the last offset in such a file. A file of a repair
// may still hold bad bytes that claim any offset, so it is renamed straight over the old file. The newest goes first, because it can hold
// the end of an old segment. The offset index is missing in between, which makes a start rebuild the indexes.
func (w *segmentRewrite) swapLocked(extents []extent) error {
	dir, segments := w.Files.Dir(), w.Files.Segments()
	first := slices.Index(segments, extents[0].segment)
	if first < 0 || first+len(extents) >= len(segments) || segments[first+len(extents)].BaseOffset != extents[len(extents)-1].limit {
		return ErrRepairOutdated
	}
	var steps []func() error
	for _, c := range extents {
		w.Files.MarkSegmentGone(c.segment)
		steps = append(steps, func() error { return w.Files.CloseSegmentLocked(c.segment) })
	}
	successors := make(segment.List, len(w.segments))
	for i, c := range slices.Backward(w.segments) {
		s := c.Segment
		_ = c.File.Close() // it is synced
		c.File, successors[i] = nil, s
		steps = append(steps, func() error { return vfs.RemoveIfExists(w.Files.FS, s.Path(dir, segment.IndexSuffix)) })
		for _, suffix := range []string{segment.LogSuffix, segment.TimeIndexSuffix, segment.TxnIndexSuffix, segment.IndexSuffix} {
			step := func() error { return w.Files.FS.Rename(c.Path(suffix), s.Path(dir, suffix)) }
			if suffix == segment.TxnIndexSuffix && s.TxnIndex.Load() == nil {
				step = func() error { return vfs.RemoveIfExists(w.Files.FS, s.Path(dir, suffix)) }
			}
			steps = append(steps, step)
		}
		if x := s.TxnIndex.Load(); x != nil {
			x.SetPath(s.Path(dir, segment.TxnIndexSuffix))
		}
	}
	err := w.Disk.FinishOrGoOfflineLocked("repair", func() error {
		for ; len(steps) > 0; steps = steps[1:] {
			if err := steps[0](); err != nil {
				return err
			}
		}
		w.Files.SetSegmentsLocked(slices.Concat(segments[:first], successors, segments[first+len(extents):]))
		return w.Files.SyncLogDir()
	})
	if err != nil {
		// The old segments are out of service, so the log cannot go on as it is.
		return w.Files.Fail("repair", &datadir.UnfinishedError{Err: err})
	}
	return nil
}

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
