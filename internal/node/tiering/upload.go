package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// uploadTries is how often an object is tried, each time under a new name, before the partition waits for the next
// pass.
const uploadTries = 3

// uploader writes the objects for one change of a remote log. They count only once that change is committed.
//
// All get the round in which the uploader was made. The controller sees only the objects at the top of the change, so
// those in its manifests must not be older.
//
// One goroutine uses an uploader, and drops it with its change.
type uploader struct {
	partitionStore
	m          *Manager
	generation int32
	round      int64
	isSealed   bool // the cluster has an operator's key
	compresses bool

	written []*metadata.RemoteObject // all that were uploaded and read back, in that order
	epochs  []metadata.EpochStart    // of the batches in written
}

// newUploader first gets the topic's key, in a cluster that has an operator's key.
// The caller has checked the ownership, so the generation and the round are recent. If they are outdated by the time of
// the commit, the controller rejects the objects.
func (m *Manager) newUploader(ctx context.Context, id metadata.PartitionID) (*uploader, error) {
	image := m.image.Load()
	if t := image.TopicByID(id.TopicID); t != nil && t.ObjectKey == nil && image.OperatorKey() != "" {
		if err := m.opts.Metadata.CreateObjectKey(ctx, t.ID); err != nil {
			return nil, err
		}
		image = m.image.Load()
	}
	s, err := m.partitionStore(image, id)
	b := image.BucketOwnership()
	u := &uploader{partitionStore: s, m: m, generation: b.Generation, round: b.Round}
	u.isSealed = image.OperatorKey() != ""
	u.compresses = m.opts.Compresses != nil && m.opts.Compresses(image, id.TopicID)
	return u, err
}

// upload writes one object that begins at an offset, and reads its end back. encode completes the description and
// returns the bytes. If there are none, the result is nil.
//
// A Put that has failed may still arrive, so each try has a new name. The frames depend on the name, so each try calls
// encode again. What the failed tries leave is garbage.
func (u *uploader) upload(ctx context.Context, from int64,
	encode func(*metadata.RemoteObject, framer) ([]byte, error)) (*metadata.RemoteObject, error) {
	rate := func() float64 { return float64(u.m.opts.Settings().CopyRate) }
	var failure error
	for range uploadTries {
		id := metadata.ObjectID{Generation: u.generation, Round: u.round, Random: u.m.random()}
		o := &metadata.RemoteObject{ID: id, BaseOffset: from, EndOffset: from, IsSealed: u.isSealed}
		f, err := newFramer(u.topic, u.id, o)
		if err != nil {
			return nil, err
		}
		body, err := encode(o, f)
		if err != nil || body == nil {
			return nil, err
		}
		o.ObjectSize = int64(len(body))
		if err := u.m.copyPace.Admit(ctx, o.ObjectSize, rate); err != nil {
			return nil, err
		}
		failure = u.store.Put(ctx, ObjectKey(u.id, o), body)
		if failure == nil {
			_, failure = u.readLastFrame(ctx, o)
		}
		u.m.Copies.count(o.ObjectSize, failure)
		if failure == nil {
			o.TimeMs = u.m.opts.Now().UnixMilli()
			u.written = append(u.written, o)
			return o, nil
		}
	}
	return nil, failure
}

// uploadManifest writes a manifest from an offset to the end of its last child.
func (u *uploader) uploadManifest(ctx context.Context, from int64, children []*metadata.RemoteObject, height int16) (
	*metadata.RemoteObject, error) {
	return u.upload(ctx, from, func(o *metadata.RemoteObject, f framer) ([]byte, error) {
		o.Height, o.EndOffset = height, children[len(children)-1].EndOffset
		summarizeChildren(o, children)
		return f.appendFrame(nil, encodeManifest(children)), nil
	})
}

// uploadSegment writes a remote segment with the batches that fill adds. The result is nil if it adds none.
// fill is called once for each try, with an empty writer. The first try reserves the given bytes of memory.
//
// The size of a segment shows only while it is read. If an upload then waited for more memory, all uploads could hold a part and wait
// for each other. So it gives its memory back, and begins again with more.
func (u *uploader) uploadSegment(ctx context.Context, from, bytes int64, fill func(*segmentWriter) error) (
	*metadata.RemoteObject, error) {
	for {
		o, err := u.uploadSegmentWithin(ctx, from, bytes, fill)
		needs, isShort := errors.AsType[*needsMemoryError](err)
		if !isShort {
			return o, err
		}
		bytes = needs.bytes
	}
}

func (u *uploader) uploadSegmentWithin(ctx context.Context, from, bytes int64, fill func(*segmentWriter) error) (
	*metadata.RemoteObject, error) {
	release, err := u.m.uploading.acquire(ctx, bytes)
	if err != nil {
		return nil, err
	}
	defer release()
	idle := &u.m.smallWriters
	if bytes >= maxObjectSize {
		idle = &u.m.fullWriters
	}
	w := cmp.Or(idle.Get(), new(segmentWriter))
	defer func() {
		if cap(w.block) <= 2*blockSize { // else it has the buffers for a very large batch
			idle.Put(w)
		}
	}()
	o, err := u.upload(ctx, from, func(o *metadata.RemoteObject, f framer) ([]byte, error) {
		w.begin(o, f)
		w.slice, w.reservedBytes = u.m.opts.Scheduler.Begin(), bytes
		if u.compresses {
			w.pieces = u.pieces
		}
		if err := fill(w); err != nil {
			return nil, err
		}
		return w.finish(u.m.opts.Now().UnixMilli()), nil
	})
	if o != nil {
		u.epochs = append(u.epochs, w.epochs...)
	}
	return o, err
}

// logRange names the batches of a log that an upload takes.
type logRange struct {
	from, to int64
	upTo     log.UpTo
	// Without isExact, the upload ends with the read that reaches offset to. So it takes what has come in the meantime.
	isExact bool
}

// uploadFromLog writes one remote segment with the first batches of a range. The result is nil if there are none.
//
// It holds no lock of the log between its reads. If an election comes in between, the controller rejects the segment.
func (u *uploader) uploadFromLog(ctx context.Context, l *log.Log, r logRange) (*metadata.RemoteObject, error) {
	return u.uploadSegment(ctx, r.from, writerBytes(0, 0), func(w *segmentWriter) (err error) {
		// This is read before the batches. If it covers the range, an empty read means that the log has no more batches
		// there, and not that they have yet to become stable.
		lastStable := l.LastStableOffset()
		for w.segment.EndOffset < r.to && !w.isFull() {
			batches, err := w.read(l, r.upTo)
			if err == nil && r.isExact {
				batches, err = batchesBetween(batches, r.from, r.to)
			}
			if err != nil {
				return err
			}
			if len(batches) == 0 {
				// A topic that was once compacted can lack the last batch that another replica has uploaded.
				hasAllOfRange := r.isExact && r.to <= lastStable
				if hasAllOfRange && w.segment.Size > 0 {
					w.segment.EndOffset = r.to
				}
				break
			}
			if err := w.add(batches); err != nil {
				return fmt.Errorf("the batch at offset %d of %v is damaged: %w",
					w.segment.EndOffset, l.Partition(), err)
			}
		}
		w.index.aborted, err = l.AbortedTxns(r.from, w.segment.EndOffset)
		return err
	})
}

// uploadAgain writes up to most remote segments with stable batches of a log, from one offset to exactly another.
// The end must be exact, because the segments take the place of others in the middle of a remote log.
func (u *uploader) uploadAgain(ctx context.Context, l *log.Log, from, to int64, most int) (
	segments []*metadata.RemoteObject, _ error) {
	for from < to && len(segments) < most {
		o, err := u.uploadFromLog(ctx, l, logRange{from: from, to: to, upTo: log.UpToLastStable, isExact: true})
		if err != nil {
			return nil, err
		}
		if o == nil { // a new leader has yet to learn that the records are committed
			return nil, fmt.Errorf("%w: offset %d is not stable", protocol.ErrOffsetOutOfRange, from)
		}
		segments = append(segments, o)
		from = o.EndOffset
	}
	return segments, nil
}

// mergeInStore downloads remote segments that follow each other without a gap, and uploads them as one.
// It checks each frame and each batch on the way, so a damaged part does not get a new, valid checksum.
func (u *uploader) mergeInStore(ctx context.Context, parts []*metadata.RemoteObject) (*metadata.RemoteObject, error) {
	// One part at a time is in memory, both as it is stored and decompressed.
	var size, partBytes int64
	for _, part := range parts {
		size, partBytes = size+part.Size, max(partBytes, part.ObjectSize+part.Size)
	}
	return u.uploadSegment(ctx, parts[0].BaseOffset, writerBytes(size, 0)+partBytes, func(w *segmentWriter) error {
		for _, part := range parts {
			blocks, index, err := u.readSegment(ctx, part)
			u.m.Fetches.count(part.ObjectSize, err)
			if err != nil {
				return err
			}
			w.joinAborted(part, index.aborted)
			for _, batches := range blocks {
				if w.endsWithoutMarker() {
					w.endBlock()
				}
				if err := w.add(batches); err != nil {
					return fmt.Errorf("%s: %w: %v", ObjectKey(u.id, part), errDamaged, err)
				}
			}
		}
		byLastOffset := func(a, b log.AbortedTxn) int { return cmp.Compare(a.LastOffset, b.LastOffset) }
		slices.SortFunc(w.index.aborted, byLastOffset)
		return nil
	})
}

// joinAborted adds the aborted transactions of the next part of a merge, before its batches. A consumer then gets the same
// records from the merged segment as from its parts.
//
// A transaction that overlaps several parts is in the index of each, unless an unclean election has lost its marker. The offset of
// the marker is then used again, and the transaction counts only in the parts that list it.
func (w *segmentWriter) joinAborted(part *metadata.RemoteObject, listed []log.AbortedTxn) {
	merged, isFirst := w.index.aborted, w.segment.Size == 0
	type marker struct{ producerID, offset int64 }
	open := map[marker]int{} // the index of each transaction that should go on in the part
	for i, t := range merged {
		if t.LastOffset >= part.BaseOffset {
			open[marker{producerID: t.ProducerID, offset: t.LastOffset}] = i
		}
	}
	for _, t := range listed {
		key := marker{producerID: t.ProducerID, offset: t.LastOffset}
		_, isOpen := open[key]
		switch {
		case t.LastOffset < part.BaseOffset, t.FirstOffset >= part.EndOffset: // the part is cut
		case isOpen && t.FirstOffset < part.BaseOffset:
			delete(open, key)
		case isFirst:
			merged = append(merged, t)
		default:
			t.FirstOffset = max(t.FirstOffset, part.BaseOffset)
			merged = append(merged, t)
		}
	}
	for _, i := range open {
		merged[i].LastOffset = w.segment.EndOffset - 1
	}
	w.index.aborted = merged
}

// endsWithoutMarker reports whether an aborted transaction ends with the last batch, which is not its marker. The block
// must end there. A consumer skips the producer's batches up to a marker or the end of the response, and a response has
// batches of only one block.
func (w *segmentWriter) endsWithoutMarker() bool {
	return slices.ContainsFunc(w.index.aborted, func(t log.AbortedTxn) bool {
		return t.LastOffset == w.segment.EndOffset-1 && t.ProducerID != w.lastMarker
	})
}

// segmentWriter builds a remote segment in memory. It is used again, for its buffers.
// The calls for one segment are begin, any number of add, and finish.
type segmentWriter struct {
	framer  framer
	segment *metadata.RemoteObject // its end offset, size and times follow the batches
	index   segmentIndex
	epochs  []metadata.EpochStart

	object            []byte // the frames so far
	block             []byte // the batches for the next frame
	blockMaxTimestamp int64
	lastMarker        int64  // the producer id of the last batch if that is a marker, else -1
	scratch           []byte // the result of read

	pieces     *compress.Pieces // nil if the segment is not compressed
	compressor blockCompressor
	slice      timeslice.Slice

	reservedBytes int64 // the memory of the upload
}

func (w *segmentWriter) begin(o *metadata.RemoteObject, f framer) {
	*w = segmentWriter{framer: f, segment: o, blockMaxTimestamp: -1,
		object: w.object[:0], block: w.block[:0], scratch: w.scratch, compressor: w.compressor}
	o.Count, o.MaxTimestamp = 1, -1
}

// isFull reports whether another block might exceed maxObjectSize.
func (w *segmentWriter) isFull() bool { return w.segment.Size > maxObjectSize-blockSize }

// read returns the next batches of a log, up to a block. They are valid until the next call.
func (w *segmentWriter) read(l *log.Log, upTo log.UpTo) ([]byte, error) {
	w.slice.Yield()
	data, err := l.ReadVerified(w.segment.EndOffset, blockSize, upTo)
	if err != nil {
		return nil, err
	}
	defer data.Region.Release()
	size := data.Region.Size()
	if bytes := writerBytes(w.segment.Size+size, size); bytes > w.reservedBytes {
		return nil, &needsMemoryError{bytes: bytes}
	}
	w.scratch, err = data.Region.AppendStored(w.scratch[:0])
	return w.scratch, err
}

// add appends up to a block of whole batches. It checks each, so that a damaged replica does not become the only copy.
// The offsets must rise, but may have gaps, as after compaction. Encrypted batches stay as they are stored.
func (w *segmentWriter) add(batches []byte) error {
	if len(w.block)+len(batches) > blockSize {
		w.endBlock()
	}
	w.slice.Yield()
	o := w.segment
	for rest := batches; len(rest) > 0; {
		h, err := protocol.ParseBatch(rest)
		switch {
		case err != nil:
			return err
		case h.Size() > len(rest), h.NextOffset() <= o.EndOffset:
			return protocol.ErrBatchLength
		}
		if err := protocol.CheckCRC(rest[:h.Size()]); err != nil {
			return err
		}
		if n := len(w.epochs); n == 0 || w.epochs[n-1].Epoch != h.LeaderEpoch {
			w.epochs = append(w.epochs, metadata.EpochStart{Epoch: h.LeaderEpoch, StartOffset: o.EndOffset})
		}
		w.lastMarker = -1
		if h.IsControl() {
			w.lastMarker = h.ProducerID
		}
		w.blockMaxTimestamp = max(w.blockMaxTimestamp, h.MaxTimestamp)
		o.EndOffset = h.NextOffset()
		rest = rest[h.Size():]
	}
	w.block = append(w.block, batches...)
	o.Size += int64(len(batches))
	return nil
}

// endBlock turns the waiting batches into a frame, and adds that to the index.
func (w *segmentWriter) endBlock() {
	if len(w.block) == 0 {
		return
	}
	pos := int64(len(w.object))
	if pos > blockSize { // a large object gets its memory in one step
		w.object = slices.Grow(w.object, max(0, maxObjectSize+64*keys.Overhead-len(w.object)))
	}
	w.slice.Yield()
	content, plainSize := w.block, int64(0)
	if w.pieces != nil && w.segment.Size <= maxPlainSize {
		if compressed := w.compressor.shrink(w.pieces, w.block); compressed != nil {
			content, plainSize = compressed, int64(len(w.block))
		}
	}
	w.slice.Yield()
	w.object = w.framer.appendFrame(w.object, content)
	w.index.blocks = append(w.index.blocks, blockEntry{Pos: pos, Size: int64(len(w.object)) - pos, PlainSize: plainSize,
		EndOffset: w.segment.EndOffset, MaxTimestamp: w.blockMaxTimestamp})
	w.segment.MaxTimestamp = max(w.segment.MaxTimestamp, w.blockMaxTimestamp)
	w.block, w.blockMaxTimestamp = w.block[:0], -1
}

// finish returns the bytes of the object, or nil if it has no batch.
// The bytes are valid until the next begin. If no batch has a timestamp, retention counts from nowMs.
func (w *segmentWriter) finish(nowMs int64) []byte {
	w.endBlock()
	o := w.segment
	if o.Size == 0 {
		return nil
	}
	o.NewestMs = o.MaxTimestamp
	if o.MaxTimestamp < 0 {
		o.NewestMs = nowMs
	}
	o.OldestMs = o.NewestMs
	o.IndexPos = int64(len(w.object))
	w.object = w.framer.appendFrame(w.object, w.index.encode())
	return w.object
}
