package tiering

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A remote segment is a frame for each block of whole batches, and a last frame with the index. A manifest is one
// frame. docs/internals/disk-format.md has the bytes.
const (
	blockSize     = 1 << 20  // unless one batch is larger
	maxObjectSize = 16 << 20 // of the batches, unless the last one is larger than a block
	dataPrefix    = "v1/data/"
)

// The versions of an index. It has the lower one unless a block is compressed.
const (
	indexVersion           = 1
	compressedIndexVersion = 2
)

// Folders returns the prefixes under which a cluster writes to its store.
func Folders() []string { return []string{dataPrefix, statePrefix, ownerPrefix} }

// errDamaged says that the store has returned other bytes than it was given.
var errDamaged = errors.New("the object is damaged")

// isLoss reports whether the store has responded, and no longer has the object as it was written.
// Any other error, such as a timeout or a missing bucket, says nothing about the object. It must lead to another try,
// and never to a repair or a lost range.
func isLoss(err error) bool {
	isMissing := errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrTooShort)
	return isMissing || errors.Is(err, errDamaged)
}

// partitionPrefix returns the folder of a partition. It has the topic's id, so a new topic of the same name shares no
// object with a deleted one.
func partitionPrefix(p metadata.PartitionID) string {
	return fmt.Sprintf("%s%x/%08x/", dataPrefix, p.TopicID[:], p.Partition)
}

func topicPrefix(id protocol.UUID) string { return fmt.Sprintf("%s%x/", dataPrefix, id[:]) }

// objectName is what the key of a remote segment or a manifest says. Its offsets are those of the whole object.
// The key has them so that the garbage collection can judge an object that no metadata describes, without reading it.
type objectName struct {
	id        metadata.ObjectID
	base, end int64
}

// nameOf undoes the cuts of an entry, so all parts of one object have the same name.
func nameOf(o *metadata.RemoteObject) objectName {
	return objectName{id: o.ID, base: o.BaseOffset - o.CutBefore, end: o.EndOffset + o.CutAfter}
}

// withoutEnd returns the key up to the end offset, which a writer does not know yet.
func (n objectName) withoutEnd(p metadata.PartitionID) string {
	return fmt.Sprintf("%s%016x-%08x-%016x-%016x", partitionPrefix(p), n.base, n.id.Generation, n.id.Round, n.id.Random)
}

func (n objectName) key(p metadata.PartitionID) string {
	return fmt.Sprintf("%s-%016x", n.withoutEnd(p), n.end)
}

// ObjectKey returns the key of an object in the store. All have the same length, and none shows the name of a topic.
func ObjectKey(p metadata.PartitionID, o *metadata.RemoteObject) string { return nameOf(o).key(p) }

// parseObjectKey reverses [ObjectKey]. It reports false for any other key, such as that of a file that a person has
// put there.
func parseObjectKey(key string) (p metadata.PartitionID, n objectName, ok bool) {
	r := hexReader{rest: key}
	r.expect(dataPrefix)
	r.bytes(p.TopicID[:], "/")
	p.Partition = int32(r.number(8, "/"))
	n.base = r.number(16, "-")
	n.id.Generation = int32(r.number(8, "-"))
	n.id.Round = r.number(16, "-")
	n.id.Random = r.number(16, "-")
	n.end = r.number(16, "")
	return p, n, r.isComplete()
}

// hexReader reads the fields of a key. A sweep reads millions, for which fmt.Sscanf is too slow. It takes only what
// %0*x writes for a number that is not negative, so a key and its fields determine each other.
//
// A failure is remembered, so the caller reads all fields and then asks isComplete once.
type hexReader struct {
	rest   string
	failed bool
}

func (r *hexReader) expect(text string) {
	rest, isThere := strings.CutPrefix(r.rest, text)
	r.rest = rest
	r.failed = r.failed || !isThere
}

// digits reads up to 16 digits.
func (r *hexReader) digits(count int) (n uint64) {
	if len(r.rest) < count {
		r.failed = true
		return 0
	}
	for _, c := range []byte(r.rest[:count]) {
		switch {
		case '0' <= c && c <= '9':
			n = n<<4 | uint64(c-'0')
		case 'a' <= c && c <= 'f':
			n = n<<4 | uint64(c-'a'+10)
		default:
			r.failed = true
		}
	}
	r.rest = r.rest[count:]
	return n
}

// number reads a field of 8 or 16 digits, and the text after it.
func (r *hexReader) number(digits int, after string) int64 {
	n := r.digits(digits)
	isNegative := n>>(4*digits-1) != 0
	r.failed = r.failed || isNegative
	r.expect(after)
	return int64(n)
}

func (r *hexReader) bytes(dst []byte, after string) {
	for i := range dst {
		dst[i] = byte(r.digits(2))
	}
	r.expect(after)
}

func (r *hexReader) isComplete() bool { return !r.failed && r.rest == "" }

// framer writes and checks the frames of one object. A frame is valid only under the object's name and at its position.
type framer struct {
	name   string
	cipher *keys.Cipher // with a key of this object alone; if it is nil, a frame is its content and a CRC-32C
}

// newFramer returns the framer of an object. It goes by the object and not by the cluster, so objects from before the
// cluster had a key stay readable.
func newFramer(t *metadata.Topic, p metadata.PartitionID, o *metadata.RemoteObject) (framer, error) {
	f := framer{name: nameOf(o).withoutEnd(p)}
	if !o.IsSealed {
		return f, nil
	}
	if t.ObjectKey == nil {
		return f, fmt.Errorf("the metadata lacks the key of %s", f.name)
	}
	f.cipher = keys.NewCipher("object "+f.name, *t.ObjectKey)
	return f, nil
}

// context returns what the seal or the checksum covers beside the content. So a store cannot return the frame of
// another object or position unnoticed.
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

// segmentIndex is the content of a remote segment's last frame.
type segmentIndex struct {
	blocks []blockEntry
	// aborted has all aborted transactions with records or a marker in the segment, so a read needs no other object.
	aborted []log.AbortedTxn
}

// blockEntry describes one block. It begins at the end offset of the block before it.
type blockEntry struct {
	Pos, Size    int64 // of the frame
	PlainSize    int64 // of its batches if they are compressed, else 0
	EndOffset    int64
	MaxTimestamp int64
}

// storedBlock is a blockEntry in the store. The order and the sizes of the fields are the format.
type storedBlock struct {
	Pos                     int64
	PlainSize, Size         uint32
	EndOffset, MaxTimestamp int64
}

type indexHeader struct{ Version, Blocks, Aborted uint32 }

const indexEntrySize = 32 // of both kinds

// plainSize returns the size of the batches in compressed blocks.
func (x *segmentIndex) plainSize() (size int64) {
	for _, e := range x.blocks {
		size += e.PlainSize
	}
	return size
}

func (x *segmentIndex) version() uint32 {
	if x.plainSize() > 0 {
		return compressedIndexVersion
	}
	return indexVersion
}

func isIndexVersion(version uint32) bool {
	return version == indexVersion || version == compressedIndexVersion
}

func (x *segmentIndex) encode() (b []byte) {
	header := indexHeader{Version: x.version(), Blocks: uint32(len(x.blocks)), Aborted: uint32(len(x.aborted))}
	stored := make([]storedBlock, len(x.blocks))
	for i, e := range x.blocks {
		stored[i] = storedBlock{Pos: e.Pos, PlainSize: uint32(e.PlainSize), Size: uint32(e.Size), EndOffset: e.EndOffset, MaxTimestamp: e.MaxTimestamp}
	}
	for _, part := range []any{header, stored, x.aborted} {
		b, _ = binary.Append(b, binary.BigEndian, part) // all have fixed sizes
	}
	return b
}

// parseIndex decodes the index of o, and checks that its blocks fill the object and end where it ends.
func parseIndex(b []byte, o *metadata.RemoteObject) (*segmentIndex, error) {
	var h indexHeader
	n, err := binary.Decode(b, binary.BigEndian, &h)
	entries := int64(h.Blocks) + int64(h.Aborted)
	// The counts are compared with the length before anything is allocated for them.
	hasHeader := err == nil && isIndexVersion(h.Version)
	if !hasHeader || entries*indexEntrySize != int64(len(b)-n) {
		return nil, fmt.Errorf("an index of version %d and %d bytes: %w", h.Version, len(b), errDamaged)
	}
	x := &segmentIndex{blocks: make([]blockEntry, h.Blocks), aborted: make([]log.AbortedTxn, h.Aborted)}
	stored := make([]storedBlock, h.Blocks)
	_, _ = binary.Decode(b[n:], binary.BigEndian, stored)                                 // the length is checked above
	_, _ = binary.Decode(b[n+len(x.blocks)*indexEntrySize:], binary.BigEndian, x.aborted) // the length is checked above
	for i, e := range stored {
		x.blocks[i] = blockEntry{Pos: e.Pos, PlainSize: int64(e.PlainSize), Size: int64(e.Size), EndOffset: e.EndOffset, MaxTimestamp: e.MaxTimestamp}
	}
	if x.version() != h.Version || x.plainSize() > maxPlainSize {
		return nil, fmt.Errorf("an index of version %d with %d bytes in compressed blocks: %w", h.Version, x.plainSize(), errDamaged)
	}
	pos, offset := int64(0), nameOf(o).base
	for _, e := range x.blocks {
		isNextFrame := e.Pos == pos && 0 < e.Size && e.Size <= o.IndexPos-pos
		if !isNextFrame || e.EndOffset <= offset {
			return nil, fmt.Errorf("the block at position %d: %w", pos, errDamaged)
		}
		pos, offset = pos+e.Size, e.EndOffset
	}
	if pos != o.IndexPos || offset != nameOf(o).end {
		return nil, fmt.Errorf("the blocks end at offset %d: %w", offset, errDamaged)
	}
	return x, nil
}

// checkBlock rejects batches outside the offsets of their object. Forged ones would hide those of a sealed object.
func checkBlock(batches []byte, o *metadata.RemoteObject) error {
	name := nameOf(o)
	within, err := batchesBetween(batches, name.base, name.end)
	if err == nil && len(within) != len(batches) {
		return fmt.Errorf("a batch outside the offsets from %d to %d: %w", name.base, name.end, errDamaged)
	}
	return err
}

// batchesBetween returns those of some whole batches whose last offset lies from from to below to.
// The last offset decides, so a batch that lies across a cut belongs to exactly one of the two parts.
func batchesBetween(batches []byte, from, to int64) ([]byte, error) {
	first, end := 0, 0
	for end < len(batches) {
		h, err := protocol.ParseBatch(batches[end:])
		if err != nil || h.Size() > len(batches)-end {
			return nil, fmt.Errorf("a batch at position %d of its block: %w", end, errDamaged)
		}
		if h.LastOffset() >= to {
			break
		}
		end += h.Size()
		if h.LastOffset() < from {
			first = end
		}
	}
	return batches[first:end], nil
}
