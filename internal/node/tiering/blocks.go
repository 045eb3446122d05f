package tiering

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Each block of a remote segment has its own checksum, so damage costs only the blocks that have it. The object stays in the
// remote log: a repair cuts its entry, and an accepted loss covers the offsets of those blocks. So no reader may touch a block
// that is not needed.

// neededOffsets returns those offsets of block i that a remote log needs from its entry o. ok is false if there are none.
func (x *segmentIndex) neededOffsets(i int, o *metadata.RemoteObject, remote *metadata.RemoteLog) (r metadata.OffsetRange, ok bool) {
	r.From = max(o.BaseOffset, remote.StartOffset)
	if i > 0 {
		r.From = max(r.From, x.blocks[i-1].EndOffset)
	}
	r.From, r.To = remote.SkipAccepted(r.From), min(x.blocks[i].EndOffset, o.EndOffset)
	return r, r.From < r.To
}

// overlapsAny reports whether an object has an offset of one of the ranges.
func overlapsAny(o *metadata.RemoteObject, ranges []metadata.OffsetRange) bool {
	return slices.ContainsFunc(ranges, func(r metadata.OffsetRange) bool { return r.From < o.EndOffset && o.BaseOffset < r.To })
}

// eachBlock checks the frames that a remote log needs of a remote segment, and calls visit with the content of each block. It
// makes one request if all blocks are needed. Otherwise it makes one for each, because some stores serve no range with damage.
// A whole object is read into buf, if that has room.
func (s partitionStore) eachBlock(ctx context.Context, remote *metadata.RemoteLog, o *metadata.RemoteObject, buf []byte,
	visit func(b blockEntry, content []byte) error) (*segmentIndex, error) {
	readFrame := func(pos, size int64) ([]byte, error) { return s.readFrame(ctx, o, pos, make([]byte, size)) }
	if needsAll := !o.IsCut() && o.BaseOffset >= remote.StartOffset && !overlapsAny(o, remote.Accepted); needsAll {
		f, err := newFramer(s.topic, s.id, o)
		if err != nil {
			return nil, err
		}
		body := slices.Grow(buf[:0], int(o.ObjectSize))[:o.ObjectSize]
		if err := s.read(ctx, o, 0, body); err != nil {
			return nil, err
		}
		readFrame = func(pos, size int64) ([]byte, error) { return s.open(f, o, body[pos:pos+size], pos) }
	}
	content, err := readFrame(o.IndexPos, o.ObjectSize-o.IndexPos)
	if err != nil {
		return nil, err
	}
	index, err := parseIndex(content, o)
	if err != nil {
		return nil, err
	}
	slice := s.scheduler.Begin()
	for i, b := range index.blocks {
		if _, isNeeded := index.neededOffsets(i, o, remote); !isNeeded {
			continue
		}
		slice.Yield()
		content, err := readFrame(b.Pos, b.Size)
		if err == nil {
			err = visit(b, content)
		}
		if err != nil {
			return nil, err
		}
	}
	return index, nil
}

// readSegment returns the batches and the index of a remote segment.
// It checks each frame. The blocks have only the batches within the offsets of o, and the index is that of the whole
// object.
func (s partitionStore) readSegment(ctx context.Context, o *metadata.RemoteObject) (blocks [][]byte, index *segmentIndex, err error) {
	index, err = s.eachBlock(ctx, new(metadata.RemoteLog), o, nil, func(b blockEntry, content []byte) error {
		batches, err := s.batchesOf(b, content, nil)
		if err == nil {
			err = checkBlock(batches, o)
		}
		if err == nil && o.IsCut() {
			batches, err = batchesBetween(batches, o.BaseOffset, o.EndOffset)
		}
		blocks = append(blocks, batches)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return blocks, index, nil
}

// verifyObject downloads what a remote log needs of an object, and compares the checksums. It comes before the deletion of
// another copy. A store's own checksum cannot replace it: that is noted at the upload, and does not change with the bytes.
func (m *Manager) verifyObject(ctx context.Context, s partitionStore, remote *metadata.RemoteLog, o *metadata.RemoteObject) error {
	if o.IsManifest() {
		return verifyLastFrame(ctx, s, remote, o)
	}
	// A backlog is verified one full object after the other. If each were garbage afterwards, the heap of a small broker would
	// always be at its limit, and the next object could exceed that before the collector has run.
	isFull, size := o.ObjectSize > maxObjectSize/2 && o.ObjectSize <= fullBufferSize, o.ObjectSize
	if isFull {
		size = maxObjectSize
	}
	release, err := m.verifying.acquire(ctx, size)
	if err != nil {
		return err
	}
	defer release()
	var buf []byte
	if isFull {
		buf = slices.Grow(m.fullBuffers.Get(), fullBufferSize)
		defer m.fullBuffers.Put(buf)
	}
	_, err = s.eachBlock(ctx, remote, o, buf, func(blockEntry, []byte) error { return nil })
	return err
}

// verifyLastFrame finds an object that is missing or too short, but not wrong bytes in its blocks.
func verifyLastFrame(ctx context.Context, s partitionStore, _ *metadata.RemoteLog, o *metadata.RemoteObject) error {
	_, err := s.readLastFrame(ctx, o)
	return err
}

// findDamagedOffsets returns the offsets that a remote log needs, and that a damaged remote segment cannot serve. No two ranges
// touch. If the index is damaged, it returns a loss as its error.
func (s partitionStore) findDamagedOffsets(ctx context.Context, remote *metadata.RemoteLog, o *metadata.RemoteObject) (
	damaged []metadata.OffsetRange, _ error) {
	readFrame := func(pos, size int64) ([]byte, error) {
		content, err := s.readFrame(ctx, o, pos, make([]byte, size))
		if err != nil && ctx.Err() == nil && s.failed.isLasting(s.refOf(o)) {
			err = errUnreadable
		}
		return content, err
	}
	content, err := readFrame(o.IndexPos, o.ObjectSize-o.IndexPos)
	if err != nil {
		return nil, err
	}
	index, err := parseIndex(content, o)
	if err != nil {
		return nil, err
	}
	for i, b := range index.blocks {
		offsets, isNeeded := index.neededOffsets(i, o, remote)
		if !isNeeded {
			continue
		}
		_, err := readFrame(b.Pos, b.Size)
		switch last := len(damaged) - 1; {
		case err == nil:
		case !isLoss(err):
			return nil, err
		case last >= 0 && damaged[last].To == offsets.From:
			damaged[last].To = offsets.To
		default:
			damaged = append(damaged, offsets)
		}
	}
	return damaged, nil
}
