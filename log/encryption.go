package log

import (
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A log with a [Config.Cipher] stores its batches sealed, see [protocol.CodecSealed]. The leader seals them once they have
// their offsets. Recovery, indexes, the journal, followers and moves between directories handle the sealed bytes.
//
// Invariant: a batch enters a log only after the log's Config has its key. So a reader that loads the Config after it has
// found the batch has the key.

var errNotSealed = errors.New("it is in clear, and the topic has always been encrypted")

// errLacksKey is an error after which clients try again, because the key may be about to come.
var errLacksKey = protocol.Errorf(protocol.ErrKafkaStorageError, "The topic must be encrypted, and the cluster has no key yet.")

// isMarker reports whether a batch ends a transaction. A marker has no data of a client, so it needs no key.
func isMarker(batch []byte) bool {
	h, err := protocol.ParseRecordBatch(batch)
	return err == nil && h.IsControl()
}

// appendOpened appends one stored batch to dst as its producer has written it. It overwrites the stored batch, which may lie in
// the free capacity of dst.
func (c *Config) appendOpened(dst, stored []byte, partition int32) ([]byte, error) {
	offset, _, _, err := protocol.PeekBatch(stored)
	if err == nil {
		err = protocol.CheckCRC(stored)
	}
	switch isSealed := protocol.IsSealed(stored); {
	case err != nil:
	case isSealed && c.Cipher == nil:
		err = protocol.ErrSealed
	case isSealed:
		dst, err = protocol.AppendOpened(dst, stored, partition, c.Cipher)
	case c.SealedOnly:
		err = errNotSealed
	default:
		dst = append(dst, stored...)
	}
	if err != nil {
		return dst, fmt.Errorf("batch at offset %d: %w", offset, err)
	}
	return dst, nil
}

// batchOpener opens batches whose stored form is still needed.
type batchOpener struct {
	buf    []byte
	header protocol.RecordBatch
}

// open returns the header and the bytes of an opened copy, which are valid until the next call. Without encryption it returns its
// arguments.
func (o *batchOpener) open(c *Config, partition int32, h *protocol.RecordBatch, stored []byte) (*protocol.RecordBatch, []byte, error) {
	if c.Cipher == nil && !protocol.IsSealed(stored) {
		return h, stored, nil
	}
	o.buf = append(o.buf[:0], stored...)
	batch, err := c.appendOpened(o.buf[:0], o.buf, partition)
	if err == nil {
		o.header, err = protocol.ParseBatch(batch)
	}
	return &o.header, batch, err
}

// checkHasKey returns an error if a batch from the leader is sealed with a key that this broker has not yet learned from the
// metadata. The follower then fetches it again. A future log copies only batches that the current log has taken.
func (l *Log) checkHasKey(batch []byte) error {
	if !protocol.IsSealed(batch) || l.IsFuture() {
		return nil
	}
	_, box := protocol.SplitSealed(batch)
	id := keys.IDOf(box)
	if c := l.Config().Cipher; c != nil {
		if _, ok := c.Ring().Find(id); ok {
			return nil
		}
	}
	return fmt.Errorf("%w, which this broker does not have yet", &keys.UnknownKeyError{ID: id})
}

// IsEncrypted reports whether the region may hold sealed batches. Only replicas may then get its bytes as they are.
func (r *Region) IsEncrypted() bool { return r.encrypted != nil }

// AppendOpened appends the batches of the region to dst as clients get them. It needs no more capacity than AppendStored. If the
// region is encrypted, it stops before the first batch that is not authentic or not whole, and returns the earlier ones together
// with a [CorruptBatchError].
func (r *Region) AppendOpened(dst []byte) ([]byte, error) {
	stored, err := r.AppendStored(dst)
	if err != nil || r.encrypted == nil {
		return stored, err
	}
	l := r.encrypted.log
	cfg := l.Config()
	for dst, stored = stored[:len(dst)], stored[len(dst):]; len(stored) > 0; {
		_, _, size, err := protocol.PeekBatch(stored)
		if err == nil && size > len(stored) {
			err = protocol.ErrBatchTruncated
		}
		if err == nil {
			dst, err = cfg.appendOpened(dst, stored[:size], l.partition.Partition)
		}
		if err != nil {
			return dst, &CorruptBatchError{Path: r.encrypted.path, Pos: r.pos + r.size - int64(len(stored)), Err: err}
		}
		stored = stored[size:]
	}
	return dst, nil
}

// checkGapIsAuthentic opens the batch that a search has passed last. It is called if no batch holds the wanted offset. Compaction
// leaves such gaps, but so does a changed offset or length, and consumers would then skip records without an error.
func (o *openSegment) checkGapIsAuthentic(scan *batchScanner) error {
	passed := Region{file: o.file, pos: scan.passedPos, size: scan.passedSize, encrypted: o}
	_, err := passed.AppendOpened(nil)
	return err
}
