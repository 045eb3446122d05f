package tiering

import (
	"cmp"
	"context"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// If no metadata snapshot names the remote segments of a lost manifest, the segments describe themselves: the key has the offsets,
// and the index has the sizes and the times. But the store also has uploads that were never committed, and an unclean election may
// have put other records at their offsets. The leader epoch of a segment's last batch shows that: two logs with the same
// epoch at an offset are equal up to there.

const (
	// segmentsPerSalvage is how many objects are read before the leader commits what it has found.
	segmentsPerSalvage = 1024
	// maxSalvagedIndex bounds the end of an object in which its index is searched. That is 8,000 aborted transactions.
	maxSalvagedIndex = 256 << 10
	salvageThreads   = 16
)

// salvage finds the remote segments that can take the place of one missing object.
type salvage struct {
	partitionStore
	h       *history
	remote  *metadata.RemoteLog
	missing *metadata.RemoteObject
}

// findSegments returns entries for offsets of a range, in ascending order. It stops after a step of segmentsPerSalvage objects once it
// has at least limit entries, and then reports whether objects are left.
//
// It leaves out a segment in these cases:
//
//   - The store's list of objects omits it.
//   - It is older than the cluster's key.
//   - It belongs to a generation that two clusters have used.
//   - Its index exceeds maxSalvagedIndex.
//   - It was written before a takeover of the store, and is not from the last 64 leader epochs. A newer segment from before the takeover
//     may also need the takeover's claim.
//
// If the correct segment is lost too, a leftover upload of the last three days can take its place, and may show aborted records.
func (s salvage) findSegments(ctx context.Context, wanted metadata.OffsetRange, listed listing, limit int) (
	found []*metadata.RemoteObject, hasMore bool, _ error) {
	var candidates []*listedObject
	for i := range listed {
		o := &listed[i]
		if overlaps := o.base < wanted.To && wanted.From < o.end; !overlaps || !s.mayStandIn(o) {
			continue
		}
		ownEnd, err := s.ownEndOf(ctx, o.id.Generation)
		if err != nil {
			return nil, false, err
		}
		if o.end <= ownEnd {
			candidates = append(candidates, o)
		}
	}
	for some := range slices.Chunk(candidates, segmentsPerSalvage) {
		if len(found) >= limit {
			return found, true, nil
		}
		segments := make([]*metadata.RemoteObject, len(some))
		err := inParallel(some, salvageThreads, func(o *listedObject) (err error) {
			segments[slices.Index(some, o)], err = s.describePatiently(ctx, o)
			return err
		})
		if err != nil {
			return nil, false, err
		}
		found = append(found, coverRange(slices.DeleteFunc(segments, func(o *metadata.RemoteObject) bool { return o == nil }), wanted)...)
		if len(found) > 0 {
			wanted.From = found[len(found)-1].EndOffset
		}
	}
	return found, false, nil
}

// mayStandIn judges an object by its key. A twin may have used the same epochs for other records.
func (s salvage) mayStandIn(o *listedObject) bool {
	ref := objectRef{partition: s.id, name: o.objectName, isSealed: s.missing.IsSealed}
	isSameHistory := !s.h.disputed[o.id.Generation] && o.end <= s.remote.EndOffset()
	return isSameHistory && o.objectName != nameOf(s.missing) && !s.failed.isLasting(ref)
}

// ownEndOf returns the offset up to which the objects of a generation belong to this cluster's history. Above it, another
// cluster may have used the same epochs for other records.
func (s salvage) ownEndOf(ctx context.Context, generation int32) (_ int64, err error) {
	h := s.h
	if generation == s.missing.ID.Generation || generation == h.bucket.Generation {
		return math.MaxInt64, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.heirs == nil {
		h.heirs, err = readHeirs(ctx, h.store, h.claims, h.bucket)
	}
	return sharedEnd(h.heirs, s.id, generation), err
}

// sharedEnd returns the offset up to which a partition has the history of an ancestor, or 0 if that is unknown.
func sharedEnd(heirs []heir, id metadata.PartitionID, ancestor int32) int64 {
	end := int64(math.MaxInt64)
	for _, h := range heirs {
		if inherited, isKnown := h.ends[id]; isKnown || !h.keptClaim {
			end = min(end, inherited)
		}
		if h.ancestor == ancestor {
			return end
		}
	}
	return 0
}

// coverRange returns parts of segments that do not overlap, and have as many offsets of a range as possible. Where several have an
// offset, the one from the latest generation and round counts, and then the longest.
func coverRange(segments []*metadata.RemoteObject, wanted metadata.OffsetRange) (parts []*metadata.RemoteObject) {
	for next := wanted.From; next < wanted.To; {
		segments = slices.DeleteFunc(segments, func(o *metadata.RemoteObject) bool { return o.EndOffset <= next })
		if len(segments) == 0 {
			break
		}
		best := slices.MinFunc(segments, func(a, b *metadata.RemoteObject) int {
			return cmp.Or(cmp.Compare(max(a.BaseOffset, next), max(b.BaseOffset, next)), cmp.Compare(b.ID.Generation, a.ID.Generation),
				cmp.Compare(b.ID.Round, a.ID.Round), cmp.Compare(b.EndOffset, a.EndOffset))
		})
		if part := best.Cut(next, wanted.To); part != nil {
			parts = append(parts, part)
		}
		next = best.EndOffset
	}
	return parts
}

// describePatiently is describe. It gives up an object that keeps failing while the store serves another.
func (s salvage) describePatiently(ctx context.Context, listed *listedObject) (*metadata.RemoteObject, error) {
	for range lastingFailures {
		o, err := s.describe(ctx, listed)
		switch {
		case err == nil:
			return o, nil
		case isLoss(err):
			return nil, nil
		case !serves(ctx, s.store, s.h.witness):
			return nil, err
		}
	}
	return nil, nil
}

// describe returns the entry of a remote segment, or nil if the object is something else or has other records. A segment in clear
// never stands for a sealed object, because any writer of the store could forge it.
func (s salvage) describe(ctx context.Context, listed *listedObject) (*metadata.RemoteObject, error) {
	if listed.size <= 0 {
		return nil, nil
	}
	o := &metadata.RemoteObject{ID: listed.id, BaseOffset: listed.base, EndOffset: listed.end, Count: 1, ObjectSize: listed.size,
		IsSealed: s.missing.IsSealed, TimeMs: s.missing.TimeMs, MaxTimestamp: -1}
	f, err := newFramer(s.topic, s.id, o)
	if err != nil {
		return nil, err
	}
	tail := make([]byte, min(o.ObjectSize, maxSalvagedIndex))
	if err := s.store.Read(ctx, ObjectKey(s.id, o), o.ObjectSize-int64(len(tail)), tail); err != nil {
		return nil, err
	}
	index := s.findIndex(f, o, tail)
	if index == nil || metadata.CheckRemoteObjects([]*metadata.RemoteObject{o}) != nil {
		return nil, nil
	}
	// A read may have found the segment missing or damaged. We reject it only if that frame still fails, because the operator may have
	// put the object back. Without the rejection, two damaged copies could replace each other in each search.
	if err := s.checkListed(ctx, o, listed); err != nil {
		return nil, err
	}
	for _, b := range index.blocks {
		o.Size += cmp.Or(b.PlainSize, b.Size-frameOverhead(o))
		o.MaxTimestamp = max(o.MaxTimestamp, b.MaxTimestamp)
	}
	o.NewestMs = o.MaxTimestamp
	if o.MaxTimestamp < 0 {
		o.NewestMs = s.missing.NewestMs
	}
	o.OldestMs = o.NewestMs

	last := index.blocks[len(index.blocks)-1]
	batches, err := s.readFrame(ctx, o, last.Pos, make([]byte, last.Size))
	if err == nil {
		batches, err = s.batchesOf(last, batches, nil)
	}
	if err != nil || !s.hasOwnRecords(o, batches) {
		return nil, err
	}
	return o, nil
}

func frameOverhead(o *metadata.RemoteObject) int64 {
	if o.IsSealed {
		return int64(keys.Overhead)
	}
	return crc32.Size
}

// findIndex tries each size that an index can have, and sets the IndexPos of o. It returns nil if tail does not end with one.
func (s salvage) findIndex(f framer, o *metadata.RemoteObject, tail []byte) *segmentIndex {
	for size := frameOverhead(o) + int64(binary.Size(indexHeader{})) + indexEntrySize; size <= int64(len(tail)); size += indexEntrySize {
		frame := tail[int64(len(tail))-size:]
		beginsRight := isIndexVersion(binary.BigEndian.Uint32(frame))
		if o.IsSealed {
			beginsRight = keys.IDOf(frame) == s.topic.ObjectKey.ID()
		}
		if !beginsRight {
			continue
		}
		o.IndexPos = o.ObjectSize - size
		if content, err := f.open(slices.Clone(frame), o.IndexPos); err == nil {
			index, _ := parseIndex(content, o)
			return index
		}
	}
	return nil
}

// hasOwnRecords reports whether the last block of a segment belongs to this partition's history. If the remote log has forgotten the
// epoch of its offsets, the segment must be older than a garbage collection, which would have deleted an upload that was not committed.
func (s salvage) hasOwnRecords(o *metadata.RemoteObject, batches []byte) bool {
	var last protocol.RecordBatch
	for len(batches) > 0 {
		h, err := protocol.ParseBatch(batches)
		if err != nil || h.Size() > len(batches) {
			return false
		}
		last, batches = h, batches[h.Size():]
	}
	if epoch, isKnown := epochAt(s.remote, last.LastOffset()); isKnown {
		return epoch == last.LeaderEpoch
	}
	isOld := o.ID.Generation < s.h.bucket.Generation || o.ID.Round < s.h.bucket.Floor-1
	return isOld && o.ID.Generation == s.missing.ID.Generation
}

// salvageRest adds remote segments to the entries that were found for losses, where those have gaps. It reports whether it has
// stopped at limit entries.
func (h *history) salvageRest(ctx context.Context, s partitionStore, remote *metadata.RemoteLog, losses []loss, listed listing,
	found []*metadata.RemoteObject, limit int) (_ []*metadata.RemoteObject, hasMore bool, _ error) {
	slices.SortFunc(found, func(a, b *metadata.RemoteObject) int { return cmp.Compare(a.BaseOffset, b.BaseOffset) })
	var salvaged []*metadata.RemoteObject
	for _, lost := range searchesFor(losses, 0) {
		for _, gap := range gapsBetween(sliceObjects(found, lost.From, lost.To), lost.OffsetRange) {
			if len(salvaged) >= limit {
				return append(found, salvaged...), true, nil
			}
			segments, isCut, err := salvage{partitionStore: s, h: h, remote: remote, missing: lost.object}.findSegments(ctx, gap, listed, limit-len(salvaged))
			if err != nil {
				return nil, false, err
			}
			salvaged, hasMore = append(salvaged, segments...), hasMore || isCut
		}
	}
	return append(found, salvaged...), hasMore, nil
}

// gapsBetween returns the offsets of a range that sorted entries within it do not have.
func gapsBetween(entries []*metadata.RemoteObject, r metadata.OffsetRange) (gaps []metadata.OffsetRange) {
	for _, o := range entries {
		if r.From < o.BaseOffset {
			gaps = append(gaps, metadata.OffsetRange{From: r.From, To: o.BaseOffset})
		}
		r.From = o.EndOffset
	}
	if r.From < r.To {
		gaps = append(gaps, r)
	}
	return gaps
}
