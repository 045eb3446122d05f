package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// CodecSealed marks a sealed batch, which is the stored form of a batch in an encrypted topic. It is not one of Kafka's codecs: a
// client can neither write nor receive such a batch. The layout, with sizes in bytes:
//
//	header            61   the client's header, except for the length, the CRC and this codec
//	records                only in a control batch, unencrypted, so that recovery can read markers without a key
//	original codec     1   in bits 0-2; the other bits are the version of this format, 0
//	box                    the encrypted records of any other batch, see package internal/base/keys
//
// The box also authenticates all bytes of the batch that precede it. While the box is sealed or opened, the CRC field among those bytes
// holds the partition number, so the batch cannot be opened as part of another partition.
const CodecSealed Codec = 7

// SealOverhead is how many bytes a batch grows when it is sealed.
const SealOverhead = 41

// ErrSealed says that the records of a sealed batch were asked for without a key.
var ErrSealed = errors.New("the batch is encrypted")

// Cipher encrypts and authenticates. A box is the result of an encryption, and is SealOverhead-1 bytes larger than its content.
// The context is authenticated with the content, but is not stored in the box.
type Cipher interface {
	// Seal appends a box to dst.
	Seal(dst, content, context []byte) []byte
	// Open verifies and decrypts a box, and returns the content. It overwrites the box.
	Open(box, context []byte) ([]byte, error)
}

// IsSealed reports whether b begins with the header of a sealed batch.
func IsSealed(b []byte) bool {
	return len(b) >= BatchOverhead && b[BatchMagicPos] == 2 && Codec(b[batchAttrPos+1]&attrCodecMask) == CodecSealed
}

// AppendSealed appends the sealed form of one valid batch of magic 2 to dst. The batch must have its final offset and leader
// epoch, and must not lie in the free capacity of dst.
func AppendSealed(dst, batch []byte, partition int32, c Cipher) []byte {
	visible := BatchOverhead
	if batch[batchAttrPos+1]&attrControl != 0 {
		visible = len(batch)
	}
	start := len(dst)
	dst = append(slices.Grow(dst, len(batch)+SealOverhead), batch[:visible]...)
	dst = append(dst, batch[batchAttrPos+1]&attrCodecMask)
	context := dst[start:]
	setSizeAndCodec(context, len(batch)+SealOverhead, CodecSealed)
	binary.BigEndian.PutUint32(context[batchCRCPos:], uint32(partition))
	dst = c.Seal(dst, batch[visible:], context)
	binary.BigEndian.PutUint32(dst[start+batchCRCPos:], BatchCRC(dst[start:]))
	return dst
}

// SplitSealed returns the box of one whole sealed batch and the bytes before it. Both are nil if the batch is too short.
func SplitSealed(batch []byte) (context, box []byte) {
	if len(batch) < BatchOverhead+SealOverhead {
		return nil, nil
	}
	at := BatchOverhead + 1
	if batch[batchAttrPos+1]&attrControl != 0 {
		at = len(batch) - SealOverhead + 1
	}
	return batch[:at], batch[at:]
}

// AppendOpened reverses [AppendSealed]: it decrypts a sealed batch, and appends the original batch to dst. It overwrites the bytes of
// sealed, which may lie in the free capacity of dst. It does not check the CRC. After an error it has appended nothing.
func AppendOpened(dst, sealed []byte, partition int32, c Cipher) ([]byte, error) {
	context, box := SplitSealed(sealed)
	if box == nil {
		return dst, ErrBatchLength
	}
	codec := context[len(context)-1]
	if codec > attrCodecMask {
		return dst, fmt.Errorf("%w: sealed batch of version %d", ErrBatchMagic, codec>>3)
	}
	binary.BigEndian.PutUint32(context[batchCRCPos:], uint32(partition))
	records, err := c.Open(box, context)
	if err != nil {
		return dst, err
	}
	start := len(dst)
	dst = append(append(dst, context[:len(context)-1]...), records...)
	batch := dst[start:]
	setSizeAndCodec(batch, len(batch), Codec(codec))
	binary.BigEndian.PutUint32(batch[batchCRCPos:], BatchCRC(batch))
	return dst, nil
}

func setSizeAndCodec(header []byte, size int, codec Codec) {
	binary.BigEndian.PutUint32(header[batchLengthPos:], uint32(size-BatchLogOverhead))
	header[batchAttrPos+1] = header[batchAttrPos+1]&^attrCodecMask | byte(codec)
}
