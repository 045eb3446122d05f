package tiering

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// An object is a frame for each block of whole batches, and a last frame with the index. docs/internals/disk-format.md has the bytes.
const (
	blockSize     = 1 << 20  // unless one batch is larger
	maxObjectSize = 16 << 20 // of the batches, unless the last one is larger than a block
	indexVersion  = 1
	dataPrefix    = "v1/data/"
)

// errDamaged says that the store has returned other bytes than it was given.
var errDamaged = errors.New("the object is damaged")

func partitionPrefix(p metadata.PartitionID) string {
	return fmt.Sprintf("%s%x/%08x/", dataPrefix, p.TopicID[:], p.Partition)
}

// ObjectName returns the key of a copy in the store. All have the same length, and none shows the name of a topic.
func ObjectName(p metadata.PartitionID, c *metadata.RemoteSegment) string {
	return fmt.Sprintf("%s%016x-%08x-%016x-%016x", partitionPrefix(p), c.BaseOffset, c.ID.Generation, c.ID.Round, uint64(c.ID.Random))
}

// framer writes and checks the frames of one object. A frame is valid only under the object's name and at its position.
type framer struct {
	name   string
	cipher *keys.Cipher // with a key of this object alone; if it is nil, a frame is its content and a CRC-32C
}

func newFramer(t *metadata.Topic, partition int32, c *metadata.RemoteSegment) (framer, error) {
	f := framer{name: ObjectName(metadata.PartitionID{TopicID: t.ID, Partition: partition}, c)}
	if !c.IsSealed {
		return f, nil
	}
	if t.ObjectKey == nil {
		return f, fmt.Errorf("the metadata lacks the key of %s", f.name)
	}
	f.cipher = keys.NewCipher("object "+f.name, *t.ObjectKey)
	return f, nil
}

func (f framer) context(pos int64) []byte {
	return binary.BigEndian.AppendUint64([]byte(f.name), uint64(pos))
}

func (f framer) checksum(content []byte, pos int64) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(f.context(pos), table), table, content)
}

// appendFrame appends a frame to the earlier ones of the object.
func (f framer) appendFrame(object, content []byte) []byte {
	pos := int64(len(object))
	if f.cipher != nil {
		return f.cipher.Seal(object, content, f.context(pos))
	}
	return binary.BigEndian.AppendUint32(append(object, content...), f.checksum(content, pos))
}

// open returns the content of the frame at pos, as a part of frame.
func (f framer) open(frame []byte, pos int64) ([]byte, error) {
	if f.cipher != nil {
		if content, err := f.cipher.Open(frame, f.context(pos)); err == nil {
			return content, nil
		}
	} else if n := len(frame) - crc32.Size; n >= 0 && binary.BigEndian.Uint32(frame[n:]) == f.checksum(frame[:n], pos) {
		return frame[:n], nil
	}
	return nil, fmt.Errorf("%s at position %d: %w", f.name, pos, errDamaged)
}

// objectIndex is the content of an object's last frame.
type objectIndex struct {
	blocks []blockEntry
	// aborted has all aborted transactions with records or a marker in the object, so a read needs no other object.
	aborted []log.AbortedTxn
}

type blockEntry struct {
	Pos, Size    int64 // of the frame
	EndOffset    int64
	MaxTimestamp int64
}

type indexHeader struct{ Version, Blocks, Aborted uint32 }

const indexEntrySize = 32 // of both kinds

func (x *objectIndex) encode() (b []byte) {
	for _, part := range []any{indexHeader{indexVersion, uint32(len(x.blocks)), uint32(len(x.aborted))}, x.blocks, x.aborted} {
		b, _ = binary.Append(b, binary.BigEndian, part) // all have fixed sizes
	}
	return b
}

// parseIndex decodes the index of c, and checks that its blocks fill the object and end where c ends.
func parseIndex(b []byte, c *metadata.RemoteSegment) (*objectIndex, error) {
	var h indexHeader
	n, err := binary.Decode(b, binary.BigEndian, &h)
	if err != nil || h.Version != indexVersion || (int64(h.Blocks)+int64(h.Aborted))*indexEntrySize != int64(len(b)-n) {
		return nil, fmt.Errorf("an index of version %d and %d bytes: %w", h.Version, len(b), errDamaged)
	}
	x := &objectIndex{blocks: make([]blockEntry, h.Blocks), aborted: make([]log.AbortedTxn, h.Aborted)}
	binary.Decode(b[n:], binary.BigEndian, x.blocks)
	binary.Decode(b[n+len(x.blocks)*indexEntrySize:], binary.BigEndian, x.aborted)
	pos, offset := int64(0), c.BaseOffset
	for _, e := range x.blocks {
		if e.Pos != pos || e.Size <= 0 || e.Size > c.IndexPos-pos || e.EndOffset <= offset {
			return nil, fmt.Errorf("the block at position %d: %w", pos, errDamaged)
		}
		pos, offset = pos+e.Size, e.EndOffset
	}
	if pos != c.IndexPos || offset != c.EndOffset {
		return nil, fmt.Errorf("the blocks end at offset %d: %w", offset, errDamaged)
	}
	return x, nil
}
