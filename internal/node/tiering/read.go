package tiering

import (
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// blocksAhead is how many blocks are downloaded ahead of a consumer.
const blocksAhead = 6

// errUnavailable is what clients get. They retry it, and learn nothing about the store.
var errUnavailable error = &protocol.Error{Code: protocol.ErrKafkaStorageError, Message: "The records are in the object store, which cannot be read now."}

// Offsets implements [log.Remote].
func (m *Manager) Offsets(l *log.Log) log.RemoteOffsets {
	remote := m.remoteLog(idOf(l))
	return log.RemoteOffsets{Start: remote.StartOffset, Verified: remote.VerifiedOffset, End: remote.EndOffset()}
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
	return maxTimestamp(nil, m.remoteLog(idOf(l)).Segments)
}

// Block implements [log.Remote].
func (m *Manager) Block(l *log.Log, offset, minTimestamp int64, reader string) (*log.RemoteBlock, error) {
	image, localStart := m.image.Load(), l.LocalStartOffset()
	remote := image.RemoteLog(idOf(l))
	if remote.IsWhole || offset < remote.StartOffset {
		return nil, errUnavailable // the records were deleted a moment ago, which the next read says
	}
	r := objectReader{m: m, topic: image.TopicByID(remote.TopicID), partition: remote.Partition, reader: reader, wake: l.WakeReaders}
	copies := remote.SegmentsFrom(offset)
	for i, c := range copies {
		if c.MaxTimestamp < minTimestamp {
			continue
		}
		if minTimestamp != log.AnyTimestamp && c.BaseOffset >= localStart {
			break // a search for recent records does not depend on the store
		}
		index, err := r.index(c)
		if err != nil {
			return nil, err
		}
		for j, b := range index.blocks {
			if b.EndOffset <= offset || b.MaxTimestamp < minTimestamp {
				continue
			}
			e, err := r.block(c, b)
			if err != nil {
				return nil, err
			}
			block := &log.RemoteBlock{Object: e.object, Batches: e.batches, EndOffset: b.EndOffset, Aborted: index.aborted, Release: func() { m.blocks.release(e) }}
			if minTimestamp == log.AnyTimestamp {
				r.readAhead(copies[i:], b.EndOffset, localStart)
			} else {
				block.LaterTimestamp = maxTimestamp(index.blocks[j+1:], copies[i+1:])
			}
			return block, nil
		}
	}
	return nil, nil
}

func maxTimestamp(blocks []blockEntry, copies []*metadata.RemoteSegment) int64 {
	largest := int64(-1)
	for _, b := range blocks {
		largest = max(largest, b.MaxTimestamp)
	}
	for _, c := range copies {
		largest = max(largest, c.MaxTimestamp)
	}
	return largest
}

// objectReader gets frames of one partition through the caches.
type objectReader struct {
	m         *Manager
	topic     *metadata.Topic
	partition int32
	reader    string
	wake      func() // see download
}

// readAhead begins the downloads of the first blocks between two offsets.
func (r objectReader) readAhead(copies []*metadata.RemoteSegment, from, to int64) {
	r.wake = nil
	left := blocksAhead
	for _, c := range copies {
		if left <= 0 || c.BaseOffset >= to {
			return
		}
		index, err := r.index(c)
		if err != nil {
			left -= 1 + int(c.Size/blockSize)
			continue
		}
		for _, b := range index.blocks {
			if b.EndOffset > from && from < to && left > 0 {
				if e, err := r.block(c, b); err == nil {
					r.m.blocks.release(e)
				}
				from, left = b.EndOffset, left-1
			}
		}
	}
}

func (r objectReader) index(c *metadata.RemoteSegment) (*objectIndex, error) {
	e, err := r.m.indexes.get(r.download(c, c.IndexPos, c.ObjectSize-c.IndexPos))
	if err != nil {
		return nil, err
	}
	defer r.m.indexes.release(e)
	return e.index, nil
}

func (r objectReader) block(c *metadata.RemoteSegment, b blockEntry) (*entry, error) {
	return r.m.blocks.get(r.download(c, b.Pos, b.Size))
}

func (r objectReader) download(c *metadata.RemoteSegment, pos, size int64) download {
	return download{id: frameID{c.ID, pos}, size: size, reader: r.reader, wake: r.wake, run: func(buf []byte) (frame, error) {
		f, err := r.read(c, pos, buf)
		r.m.Fetches.count(size, err)
		if r.m.report("read", err); err != nil {
			return f, errUnavailable
		}
		return f, nil
	}}
}

func (r objectReader) read(c *metadata.RemoteSegment, pos int64, buf []byte) (frame, error) {
	m := r.m
	if m.opts.Store == nil {
		return frame{}, ErrNoStore
	}
	m.readers <- struct{}{}
	defer func() { <-m.readers }()
	f, err := newFramer(r.topic, r.partition, c)
	if err == nil {
		err = m.fetchPace.Admit(m.ctx, int64(len(buf)), func() float64 { return float64(m.opts.Settings().FetchRate) })
	}
	if err == nil {
		buf, err = readFrame(m.ctx, m.opts.Store, f, pos, buf)
	}
	if err != nil || pos < c.IndexPos {
		return frame{object: f.name, batches: buf}, err
	}
	index, err := parseIndex(buf, c)
	return frame{index: index}, err
}
