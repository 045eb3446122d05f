package tiering

import (
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// uploadTries is how often an object is tried, each time under a new name, before the partition waits for the next pass.
const uploadTries = 3

// upload writes one object with the batches from offset from on, and reads its index back. The object ends with the block that
// reaches offset to, or when it is full. The result is nil if there is no such batch. It counts only once it is committed.
func (m *Manager) upload(ctx context.Context, p ledPartition, from, to int64) (c *metadata.RemoteSegment, epochs []metadata.EpochStart, err error) {
	w, _ := m.writers.Get().(*objectWriter)
	if w == nil {
		w = new(objectWriter)
	}
	defer m.writers.Put(w)
	for range uploadTries {
		var f framer
		began, highWatermark := m.opts.Now(), p.log.HighWatermark()
		if c, f, err = m.newCopy(ctx, p.id, from); err != nil {
			return nil, nil, err
		}
		if epochs, err = w.write(f, c, p.log, to, p.upTo); err != nil || c.Size == 0 {
			return nil, nil, err
		}
		if err = m.copyPace.Admit(ctx, c.ObjectSize, func() float64 { return float64(m.opts.Settings().CopyRate) }); err != nil {
			break
		}
		if err = m.opts.Store.Put(ctx, f.name, w.object); err == nil {
			_, err = readIndex(ctx, m.opts.Store, f, c)
		}
		if m.Copies.count(c.ObjectSize, err); err == nil {
			if c.TimeMs = m.opts.Now().UnixMilli(); c.EndOffset >= highWatermark {
				c.CompleteMs = began.UnixMilli()
			}
			return c, epochs, nil
		}
	}
	return nil, nil, err
}

// newCopy names an object. In a cluster with a key it first gets the topic's key.
func (m *Manager) newCopy(ctx context.Context, p metadata.PartitionID, from int64) (*metadata.RemoteSegment, framer, error) {
	image := m.image.Load()
	if t := image.TopicByID(p.TopicID); t != nil && t.ObjectKey == nil && image.OperatorKey() != "" {
		if err := m.opts.Metadata.CreateObjectKey(ctx, t.ID); err != nil {
			return nil, framer{}, err
		}
		image = m.image.Load()
	}
	t, bucket := image.TopicByID(p.TopicID), image.BucketOwnership()
	if t == nil {
		return nil, framer{}, protocol.ErrUnknownTopicOrPartition
	}
	c := &metadata.RemoteSegment{
		ID:         metadata.ObjectID{Generation: bucket.Generation, Round: bucket.Round, Random: int64(m.opts.Rand() >> 1)},
		BaseOffset: from, EndOffset: from, MaxTimestamp: -1, IsSealed: image.OperatorKey() != "",
	}
	f, err := newFramer(t, p.Partition, c)
	return c, f, err
}

// objectWriter has the buffers of one upload.
type objectWriter struct{ object, block []byte }

// write fills w.object and completes c. It checks each batch, so that a damaged replica does not become the only copy.
func (w *objectWriter) write(f framer, c *metadata.RemoteSegment, l *log.Log, to int64, upTo log.UpTo) (epochs []metadata.EpochStart, err error) {
	var index objectIndex
	for w.object = w.object[:0]; c.EndOffset < to && c.Size <= maxObjectSize-blockSize; {
		data, err := l.ReadLocal(c.EndOffset, blockSize, upTo, true)
		if err == nil {
			w.block, err = data.Region.AppendStored(w.block[:0])
			data.Region.Release()
		}
		if err != nil {
			return nil, err
		}
		if len(w.block) == 0 {
			break
		}
		e := blockEntry{Pos: int64(len(w.object)), EndOffset: c.EndOffset, MaxTimestamp: -1}
		if epochs, err = e.addBatches(w.block, epochs); err != nil {
			return nil, fmt.Errorf("the batch at offset %d of %v is damaged: %w", e.EndOffset, l.Partition(), err)
		}
		if len(w.object) > blockSize {
			w.object = slices.Grow(w.object, max(0, maxObjectSize+64*keys.Overhead-len(w.object)))
		}
		w.object = f.appendFrame(w.object, w.block)
		e.Size = int64(len(w.object)) - e.Pos
		index.blocks = append(index.blocks, e)
		c.EndOffset, c.MaxTimestamp, c.Size = e.EndOffset, max(c.MaxTimestamp, e.MaxTimestamp), c.Size+int64(len(w.block))
	}
	if index.aborted, err = l.AbortedTxns(c.BaseOffset, c.EndOffset); err != nil {
		return nil, err
	}
	c.IndexPos = int64(len(w.object))
	w.object = f.appendFrame(w.object, index.encode())
	c.ObjectSize = int64(len(w.object))
	return epochs, nil
}

// addBatches moves the entry's end past the batches, and appends the leader epochs that begin in them.
func (e *blockEntry) addBatches(batches []byte, epochs []metadata.EpochStart) ([]metadata.EpochStart, error) {
	for len(batches) > 0 {
		h, err := protocol.ParseBatch(batches)
		switch {
		case err != nil:
			return nil, err
		case h.Size() > len(batches), h.NextOffset() <= e.EndOffset:
			return nil, protocol.ErrBatchLength
		}
		if err := protocol.CheckCRC(batches[:h.Size()]); err != nil {
			return nil, err
		}
		if n := len(epochs); n == 0 || epochs[n-1].Epoch != h.LeaderEpoch {
			epochs = append(epochs, metadata.EpochStart{Epoch: h.LeaderEpoch, StartOffset: e.EndOffset})
		}
		e.EndOffset, e.MaxTimestamp, batches = h.NextOffset(), max(e.MaxTimestamp, h.MaxTimestamp), batches[h.Size():]
	}
	return epochs, nil
}

// readFrame fills buf with the frame at pos, and returns its content.
func readFrame(ctx context.Context, store objectstore.Store, f framer, pos int64, buf []byte) ([]byte, error) {
	if err := store.Read(ctx, f.name, pos, buf); err != nil {
		return nil, err
	}
	return f.open(buf, pos)
}

func readIndex(ctx context.Context, store objectstore.Store, f framer, c *metadata.RemoteSegment) (*objectIndex, error) {
	content, err := readFrame(ctx, store, f, c.IndexPos, make([]byte, c.ObjectSize-c.IndexPos))
	if err != nil {
		return nil, err
	}
	return parseIndex(content, c)
}
