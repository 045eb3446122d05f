package tiering

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// So many blocks are downloaded ahead of a consumer. The number doubles with each block that it has read to the end,
	// so a look at one record costs little. The cache may allow fewer.
	minBlocksAhead = 6
	maxBlocksAhead = 36
	// downloadsPerReader turns ReaderThreads into requests. A read of Apache Kafka streams a whole segment.
	downloadsPerReader = 4
)

// Offsets implements [log.Remote].
// Like the other methods of that interface it may be called with a log's lock held, so it only reads the image.
func (m *Manager) Offsets(l *log.Log) log.RemoteOffsets {
	remote := m.remoteLog(idOf(l))
	return log.RemoteOffsets{Exists: remote.Exists, Start: remote.StartOffset, End: remote.EndOffset(),
		Next: remote.NextOffset()}
}

// Epochs implements [log.Remote].
func (m *Manager) Epochs(l *log.Log) (epochs []log.EpochEntry) {
	for _, e := range m.remoteLog(idOf(l)).Epochs {
		epochs = append(epochs, log.EpochEntry(e))
	}
	return epochs
}

// MaxTimestamp implements [log.Remote].
func (m *Manager) MaxTimestamp(l *log.Log) int64 {
	remote := m.remoteLog(idOf(l))
	return maxTimestamp(nil, newCursor(&remote, 0).rest())
}

func maxTimestamp(blocks []blockEntry, objects []*metadata.RemoteObject) int64 {
	largest := int64(-1)
	for _, b := range blocks {
		largest = max(largest, b.MaxTimestamp)
	}
	for _, o := range objects {
		largest = max(largest, o.MaxTimestamp)
	}
	return largest
}

// Block implements [log.Remote].
//
// It runs on the goroutine of a request. If a frame is not in a cache, it starts the download and returns a
// [log.PendingError]. The caller then asks again, and each call gets one step further: window, index, block.
func (m *Manager) Block(l *log.Log, offset, minTimestamp int64, principal string) (*log.RemoteBlock, error) {
	localStart := l.LocalStartOffset() // first: records are in the remote log before they leave the disk
	image := m.image.Load()
	remote := image.RemoteLog(idOf(l))
	s, err := m.partitionStore(image, remote.PartitionID)
	isDeleted := err != nil || remote.Backup != nil || offset < remote.StartOffset
	if isDeleted {
		return nil, log.ErrRemoteUnavailable // the records were deleted a moment ago, which the next read says
	}
	r := &reader{m: m, store: s, remote: &remote, localStart: localStart, minTimestamp: minTimestamp,
		principal: principal, wake: l.WakeReaders, pace: consumerPace{claimTimeout: claimTime}}
	if r.isConsumer() {
		r.pace = m.visits.note(position{remote.PartitionID, offset})
	}
	return r.findBlock(offset)
}

// reader is one call of [Manager.Block]. It gets frames through the caches, and never waits for the store.
type reader struct {
	m            *Manager
	store        partitionStore
	remote       *metadata.RemoteLog
	localStart   int64 // from this offset on, the log serves the records itself
	minTimestamp int64 // [log.AnyTimestamp] for a consumer

	// For the caches; see download.
	principal string
	wake      func()
	pace      consumerPace
}

func (r *reader) isConsumer() bool { return r.minTimestamp == log.AnyTimestamp }

// findBlock returns nil if the log has the next records itself. It fails at a gap that no operator has accepted.
func (r *reader) findBlock(offset int64) (*log.RemoteBlock, error) {
	c := newCursor(r.remote, offset)
	// Invariant: the offsets from the one asked for to below passed are accepted losses, or have too old timestamps.
	// A search by time takes a gap for too old if the object after it is. For a consumer no object is too old.
	passed := r.remote.SkipAccepted(offset)
	for o := c.next(); o != nil && passed < r.localStart; o = c.next() {
		switch {
		case o.MaxTimestamp < r.minTimestamp:
		case o.BaseOffset > passed:
			r.m.requestCheck(r.store.id)
			return nil, log.ErrRemoteUnavailable
		case o.IsManifest():
			children, err := r.expand(o, passed)
			if err != nil {
				return nil, err
			}
			c.push(children)
			continue
		default:
			block, err := r.readBlock(c, o, passed)
			if block != nil || err != nil {
				return block, err
			}
		}
		passed = r.remote.SkipAccepted(o.EndOffset)
	}
	// The objects end before the local log begins. Going on with the log would skip the offsets in between.
	if passed < r.localStart {
		r.m.requestCheck(r.store.id)
		return nil, log.ErrGapBeforeLog
	}
	return nil, nil
}

// readBlock returns the first block of a remote segment that ends above offset and has the wanted timestamp, or nil.
// later has the objects after that segment.
//
// The block stays in use in the cache until its Release is called.
func (r *reader) readBlock(later *cursor, o *metadata.RemoteObject, offset int64) (*log.RemoteBlock, error) {
	index, err := r.index(o)
	if err != nil {
		return nil, err
	}
	for i, b := range index.blocks {
		end := min(b.EndOffset, o.EndOffset)
		_, isNeeded := index.neededOffsets(i, o, r.remote)
		if !isNeeded || end <= offset || b.MaxTimestamp < r.minTimestamp {
			continue
		}
		e, err := r.block(o, b)
		if err != nil {
			return nil, err
		}
		block := &log.RemoteBlock{Object: e.object, Batches: e.batches, EndOffset: end, Aborted: index.aborted,
			NextOffset: end}
		block.Release = func() { r.release(e, block) }
		if o.IsCut() || end == o.EndOffset {
			if block.Batches, err = batchesBetween(e.batches, max(offset, o.BaseOffset), o.EndOffset); err != nil {
				block.Release()
				return nil, log.ErrRemoteUnavailable
			}
		}
		// A segment can end after its last batch, if the topic was once compacted. A consumer would never get past it.
		if len(block.Batches) == 0 {
			block.Release()
			continue
		}
		if r.isConsumer() {
			// The next blocks may be in this same segment.
			later.push([]*metadata.RemoteObject{o})
			r.readAhead(later, end)
		} else {
			block.LaterTimestamp = maxTimestamp(index.blocks[i+1:], later.rest())
		}
		return block, nil
	}
	return nil, nil
}

// release ends the use of a block. A consumer that has not read all of it will come back for the rest.
func (r *reader) release(e *entry, block *log.RemoteBlock) {
	isDrained, next := block.NextOffset >= block.EndOffset, r.pace
	if isDrained && len(e.batches) > blockSize/2 {
		next.blocksAhead = min(2*next.blocksAhead, maxBlocksAhead)
	}
	if r.isConsumer() {
		r.m.visits.expect(position{r.store.id, block.NextOffset}, next)
	}
	r.m.blocks.release(e, isDrained)
}

// readAhead begins the downloads of the first blocks from an offset on.
// It ignores gaps and failures, which the consumer's own read finds when it gets there.
func (r *reader) readAhead(c *cursor, from int64) {
	ahead := *r
	ahead.wake = nil
	left := r.pace.blocksAhead
	for o := c.next(); o != nil && left > 0 && max(from, o.BaseOffset) < r.localStart; o = c.next() {
		if o.EndOffset <= from {
			continue
		}
		if o.IsManifest() {
			children, err := ahead.expand(o, max(from, o.BaseOffset))
			if err != nil {
				return
			}
			c.push(children)
			continue
		}
		index, err := ahead.index(o)
		if err != nil {
			// The index has not arrived, so the blocks of this segment are estimated. Small segments then get their
			// indexes at the same time, and not one after the other.
			left -= 1 + int(o.Size/blockSize)
			continue
		}
		for i, b := range index.blocks {
			_, isNeeded := index.neededOffsets(i, o, r.remote)
			isAhead := from < b.EndOffset && from < min(r.localStart, o.EndOffset)
			if !isNeeded || !isAhead || left <= 0 {
				continue
			}
			if e, err := ahead.block(o, b); err == nil {
				r.m.blocks.release(e, false)
			}
			from = b.EndOffset
			left--
		}
	}
}

// index returns the index of a remote segment. It has no pooled buffer, so it stays valid after its release. An index
// that was read ahead keeps its claim until the consumer comes for it.
func (r *reader) index(o *metadata.RemoteObject) (*segmentIndex, error) {
	id := frameID{object: r.store.refOf(o), pos: o.IndexPos}
	e, err := r.m.indexes.get(r.download(id, o.ObjectSize-o.IndexPos, func(buf []byte) (frame, error) {
		content, err := r.readFrame(o, o.IndexPos, buf)
		if err != nil {
			return frame{}, err
		}
		index, err := parseIndex(content, o)
		return frame{index: index}, err
	}))
	if err != nil {
		return nil, err
	}
	defer r.m.indexes.release(e, r.wake != nil)
	return e.index, nil
}

// block returns the entry of a block, which the caller must release to the cache of blocks.
func (r *reader) block(o *metadata.RemoteObject, b blockEntry) (*entry, error) {
	id := frameID{object: r.store.refOf(o), pos: b.Pos}
	return r.m.blocks.get(r.download(id, max(b.Size, b.PlainSize), func(buf []byte) (frame, error) {
		batches, err := r.readFrame(o, b.Pos, buf[:b.Size])
		if err == nil {
			batches, err = r.store.batchesOf(b, batches, buf)
		}
		if err == nil {
			err = checkBlock(batches, o)
		}
		return frame{object: ObjectKey(r.store.id, o), batches: batches}, err
	}))
}

// download describes a frame to a cache. Clients get no detail of a failure.
//
// run is called on a goroutine of its own, and may outlive the request. It waits until few enough downloads run.
func (r *reader) download(id frameID, size int64, run func(buf []byte) (frame, error)) download {
	m := r.m
	reported := func(buf []byte) (frame, error) {
		began := m.opts.Now()
		f, err := frame{}, ErrNoStore
		if m.opts.Store != nil {
			m.readers <- struct{}{}
			f, err = run(buf)
			<-m.readers
		}
		if err != nil {
			m.requestCheck(r.store.id)
		}
		if isLoss(err) {
			err = fmt.Errorf("%s: %w", partitionPrefix(r.store.id), err)
		}
		m.report(readTask, began, err)
		if err != nil {
			return frame{}, log.ErrRemoteUnavailable
		}
		return f, nil
	}
	return download{id: id, size: size, principal: r.principal, wake: r.wake, claimTimeout: r.pace.claimTimeout, run: reported}
}

// readFrame downloads a frame within the limit of the rate.
func (r *reader) readFrame(o *metadata.RemoteObject, pos int64, buf []byte) ([]byte, error) {
	m := r.m
	rate := func() float64 { return float64(m.opts.Settings().FetchRate) }
	if err := m.fetchPace.Admit(m.ctx, int64(len(buf)), rate); err != nil {
		return nil, err
	}
	content, err := r.store.readFrame(m.ctx, o, pos, buf)
	m.Fetches.count(int64(len(buf)), err)
	return content, err
}
