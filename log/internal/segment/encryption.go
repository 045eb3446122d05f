package segment

import (
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A log with a [Config.Cipher] stores its batches encrypted. To seal a batch means to encrypt and authenticate it, and to open a
// batch means to verify and decrypt it. [protocol.CodecSealed] describes the format. The leader seals a batch after it has
// assigned the offsets. Recovery, indexes, the journal, followers and moves between directories work on the sealed bytes.
//
// Invariant: a sealed batch enters a log only after the log's Config has the key for it. So a reader that first finds the batch
// and then loads the Config always gets the key.

var errNotSealed = errors.New("it is in clear, and the topic has always been encrypted")

// AppendOpened checks one stored batch, decrypts it if it is sealed, and appends it to dst. It may overwrite the bytes of stored. To
// decrypt in place, the caller may pass a slice stored that lies in the unused capacity of dst.
func (c *Config) AppendOpened(dst, stored []byte, partition int32) ([]byte, error) {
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

// BatchOpener decrypts a copy of a batch, for callers that still need the stored bytes afterwards.
type BatchOpener struct {
	buf    []byte
	header protocol.RecordBatch
}

// Open returns the header and the bytes of an opened copy, which are valid until the next call. Without encryption it returns its
// arguments.
func (o *BatchOpener) Open(c *Config, partition int32, h *protocol.RecordBatch, stored []byte) (*protocol.RecordBatch, []byte, error) {
	if c.Cipher == nil && !protocol.IsSealed(stored) {
		return h, stored, nil
	}
	o.buf = append(o.buf[:0], stored...)
	batch, err := c.AppendOpened(o.buf[:0], o.buf, partition)
	if err == nil {
		o.header, err = protocol.ParseBatch(batch)
	}
	return &o.header, batch, err
}

// CheckHasKey returns an error if a batch from the leader is sealed with a key that this broker has not yet learned from the
// metadata. The follower then fetches the batch again. A future log needs no check, because it copies only batches that the
// current log has accepted.
func (set *Set) CheckHasKey(batch []byte) error {
	if !protocol.IsSealed(batch) || set.IsFuture() {
		return nil
	}
	_, box := protocol.SplitSealed(batch)
	id := keys.IDOf(box)
	if c := set.Config().Cipher; c != nil {
		if _, ok := c.Ring().Find(id); ok {
			return nil
		}
	}
	return fmt.Errorf("%w, which this broker does not have yet", &keys.UnknownKeyError{ID: id})
}

// IsEncrypted reports whether the region may contain sealed batches. If so, only replicas may get the stored bytes, and clients
// must get the result of [Region.AppendOpened].
func (r *Region) IsEncrypted() bool { return r.encrypted != nil }

// AppendOpened appends the batches of the region to dst as clients get them, that is, decrypted. It decrypts in place, so dst
// needs no more capacity than for [Region.AppendStored]. In an encrypted region it stops at the first batch that is incomplete or
// fails authentication, and returns the earlier batches together with a [DamageError] or a [CorruptBatchError].
func (r *Region) AppendOpened(dst []byte) ([]byte, error) {
	stored, err := r.AppendStored(dst)
	if err != nil || r.encrypted == nil {
		return stored, err
	}
	set := r.encrypted.set
	cfg := set.Config()
	for dst, stored = stored[:len(dst)], stored[len(dst):]; len(stored) > 0; {
		_, _, size, err := protocol.PeekBatch(stored)
		if err == nil && size > len(stored) {
			err = protocol.ErrBatchTruncated
		}
		if err == nil {
			dst, err = cfg.AppendOpened(dst, stored[:size], set.Partition.Partition)
		}
		if err != nil {
			pos := r.pos + r.size - int64(len(stored))
			if damage := r.findDamage(pos); damage != nil {
				return dst, damage
			}
			return dst, &CorruptBatchError{Path: r.encrypted.Path, Pos: pos, Err: err}
		}
		stored = stored[size:]
	}
	return dst, nil
}

// findDamage is called if a batch of the region, at the file position pos, cannot be opened. It returns the damage there as a
// [DamageError], or nil if there is none, as when a key is missing.
func (r *Region) findDamage(pos int64) *DamageError {
	o := r.encrypted
	if o.Segment == nil {
		return nil // a block from the object store
	}
	v, err := o.set.OpenVerifier(o.Segment)
	if err != nil {
		return nil
	}
	defer v.Close()
	v.OpensAll = true
	err = v.seekBack(pos-1, math.MaxInt64)
	for more := true; more && err == nil && v.Pos <= pos; {
		more, err = v.Advance(0)
		if damage, ok := errors.AsType[*DamageError](err); ok {
			if v.Pos > pos {
				return damage
			}
			more, err = true, nil
		}
	}
	return nil
}

// AppendAsStored appends batch to dst as the log would have stored it at offset.
func (set *Set) AppendAsStored(dst, batch []byte, offset int64) []byte {
	protocol.SetBatchOffset(batch, offset, set.EpochForOffset(offset))
	if cipher := set.Config().Cipher; cipher != nil {
		batch = protocol.AppendSealed(nil, batch, set.Partition.Partition, cipher)
	}
	return append(dst, batch...)
}
