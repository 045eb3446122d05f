package metadata

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A record is encoded as
//
//	type     uvarint
//	version  uvarint, 0 so far
//	size     uvarint, bytes that follow
//	payload
//
// Numbers are (zigzag) varints, strings and byte fields are prefixed with their length, and ids are their 16 bytes. Each
// record has exactly one encoding. record_fields.go lists the fields of each record.

// ErrCorruptRecord says that bytes are not the encoding of a record.
var ErrCorruptRecord = errors.New("corrupt metadata record")

// ErrRecordVersion says that a record comes from a newer version of this program.
var ErrRecordVersion = errors.New("metadata record of an unknown type or version")

// AppendRecord appends the encoding of r to dst.
func AppendRecord(dst []byte, r Record) []byte {
	c := codec{buf: append(dst, byte(r.recordType()), 0)}
	c.encodeSizedRecord(r)
	return c.buf
}

// encodeSizedRecord writes the size and the payload of a record.
func (c *codec) encodeSizedRecord(r Record) {
	// The size precedes the payload but is not known yet. Reserve two bytes, which is what it usually takes.
	start := len(c.buf)
	c.buf = append(c.buf, 0, 0)
	r.codeFields(c)
	size := len(c.buf) - start - 2
	var prefix [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(prefix[:], uint64(size))
	switch {
	case n == 1:
		copy(c.buf[start+1:], c.buf[start+2:])
		c.buf = c.buf[:len(c.buf)-1]
	case n > 2:
		c.buf = append(c.buf, prefix[:n-2]...)
		copy(c.buf[start+n:], c.buf[start+2:start+2+size])
	}
	copy(c.buf[start:], prefix[:n])
}

// AppendRecords appends the number of records, followed by their encodings.
func AppendRecords(dst []byte, records []Record) []byte {
	c := codec{buf: binary.AppendUvarint(dst, uint64(len(records)))}
	for _, r := range records {
		c.buf = append(c.buf, byte(r.recordType()), 0)
		c.encodeSizedRecord(r)
	}
	return c.buf
}

// ParseRecord decodes the record at the start of src and returns the bytes that follow it. It never allocates more than a
// small multiple of len(src), and keeps no reference to src.
func ParseRecord(src []byte) (r Record, rest []byte, err error) {
	c := codec{buf: src, reads: true}
	kind, version, size := c.uvarint(), c.uvarint(), c.uvarint()
	if c.failed || size > uint64(len(c.buf)) {
		return nil, nil, ErrCorruptRecord
	}
	isKnown := kind < uint64(len(recordKinds)) && recordKinds[kind].make != nil
	if !isKnown || version != 0 {
		return nil, nil, fmt.Errorf("%w: type %d, version %d; a newer version of Barnabas may have written it",
			ErrRecordVersion, kind, version)
	}
	rest = c.buf[size:]
	c.buf = c.buf[:size]
	r = recordKinds[kind].make()
	r.codeFields(&c)
	if c.failed || len(c.buf) != 0 {
		return nil, nil, fmt.Errorf("%w of type %d", ErrCorruptRecord, kind)
	}
	return r, rest, nil
}

// ParseRecords decodes the output of AppendRecords. Trailing bytes are an error.
func ParseRecords(src []byte) ([]Record, error) {
	c := codec{buf: src, reads: true}
	count := c.count(0, 3)
	if c.failed {
		return nil, ErrCorruptRecord
	}
	records := make([]Record, 0, count)
	rest := c.buf
	for range count {
		var r Record
		var err error
		if r, rest, err = ParseRecord(rest); err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	if len(rest) != 0 {
		return nil, fmt.Errorf("%w: %d bytes left over", ErrCorruptRecord, len(rest))
	}
	return records, nil
}

// codec either appends fields to buf or reads them from the front of buf. A record lists its fields once for both
// directions, so that encoding and decoding cannot disagree; this is why the functions below take pointers. They do not
// modify the fields when encoding. After the first invalid field the codec is marked as failed and reads only zeros.
type codec struct {
	buf    []byte
	reads  bool
	failed bool
}

func (c *codec) fail() {
	c.failed = true
	c.buf = nil
}

// take returns the next n bytes, or nil if there are fewer.
func (c *codec) take(n int) []byte {
	if n > len(c.buf) {
		c.fail()
		return nil
	}
	b := c.buf[:n]
	c.buf = c.buf[n:]
	return b
}

func (c *codec) uvarint() uint64 {
	v, n := binary.Uvarint(c.buf)
	if n <= 0 {
		c.fail()
		return 0
	}
	c.buf = c.buf[n:]
	return v
}

// count encodes or decodes an element count. When encoding, it writes n. When decoding, it fails if the remaining input is
// too short for that many elements of at least size bytes each.
func (c *codec) count(n, size int) int {
	if !c.reads {
		c.buf = binary.AppendUvarint(c.buf, uint64(n))
		return n
	}
	read := c.uvarint()
	if read > uint64(len(c.buf)/size) {
		c.fail()
		return 0
	}
	return int(read)
}

// codeInteger encodes or decodes an integer that is wider than one byte.
func codeInteger[T ~int16 | ~int32 | ~int64](c *codec, v *T) {
	if !c.reads {
		c.buf = binary.AppendVarint(c.buf, int64(*v))
		return
	}
	read, n := binary.Varint(c.buf)
	if n <= 0 || int64(T(read)) != read {
		c.fail()
		return
	}
	c.buf = c.buf[n:]
	*v = T(read)
}

// codeByte encodes or decodes one byte. Decoding fails unless the byte is less than limit.
func codeByte[T ~uint8 | ~int8](c *codec, v *T, limit int) {
	if !c.reads {
		c.buf = append(c.buf, byte(*v))
	} else if b := c.take(1); b != nil && int(b[0]) < limit {
		*v = T(b[0])
	} else {
		c.fail()
	}
}

func (c *codec) bool(v *bool) {
	var b uint8
	if *v {
		b = 1
	}
	codeByte(c, &b, 2)
	if c.reads {
		*v = b == 1
	}
}

// optionalBool encodes or decodes a *bool as one byte: 0 for nil, 1 for false, 2 for true.
func (c *codec) optionalBool(v **bool) {
	var b uint8
	switch {
	case *v == nil:
	case **v:
		b = 2
	default:
		b = 1
	}
	codeByte(c, &b, 3)
	if c.reads && b > 0 {
		is := b == 2
		*v = &is
	}
}

func (c *codec) string(v *string) {
	n := c.count(len(*v), 1)
	if c.reads {
		*v = string(c.take(n))
	} else {
		c.buf = append(c.buf, *v...)
	}
}

func (c *codec) bytes(v *[]byte) {
	n := c.count(len(*v), 1)
	if c.reads {
		*v = append([]byte{}, c.take(n)...)
	} else {
		c.buf = append(c.buf, *v...)
	}
}

func (c *codec) uuid(v *protocol.UUID) {
	if c.reads {
		copy(v[:], c.take(len(v)))
	} else {
		c.buf = append(c.buf, v[:]...)
	}
}

func (c *codec) float(v *float64) {
	if !c.reads {
		c.buf = binary.BigEndian.AppendUint64(c.buf, math.Float64bits(*v))
	} else if b := c.take(8); b != nil {
		*v = math.Float64frombits(binary.BigEndian.Uint64(b))
	}
}

// brokerIDs encodes or decodes a list of broker ids. A decoded list is never nil.
func (c *codec) brokerIDs(v *[]int32) {
	n := c.count(len(*v), 1)
	if c.reads {
		*v = make([]int32, n)
	}
	for i := range *v {
		codeInteger(c, &(*v)[i])
	}
}

// uuids encodes or decodes a list of UUIDs. A decoded list is never nil.
func (c *codec) uuids(v *[]protocol.UUID) {
	n := c.count(len(*v), len(protocol.UUID{}))
	if c.reads {
		*v = make([]protocol.UUID, n)
	}
	for i := range *v {
		c.uuid(&(*v)[i])
	}
}

// codeList encodes or decodes a list whose elements take at least size bytes each. An empty list is decoded as nil.
func codeList[T any](c *codec, v *[]T, size int, field func(*T)) {
	n := c.count(len(*v), size)
	for i := range n {
		if c.reads {
			*v = append(*v, *new(T))
		}
		field(&(*v)[i])
	}
}

// codeOptional encodes or decodes a value that may be nil.
func codeOptional[T any](c *codec, v **T, field func(*T)) {
	there := *v != nil
	c.bool(&there)
	if there {
		field(derefOrNew(c, v))
	}
}

// derefOrNew returns *v. When decoding, it first allocates a new value for *v to point to.
func derefOrNew[T any](c *codec, v **T) *T {
	if c.reads {
		*v = new(T)
	}
	return *v
}
