package kraftlog

import (
	"github.com/barnabas-broker/barnabas/protocol"
)

// decoder reads fields in Kafka's flexible encoding.
type decoder struct {
	protocol.Reader
	badTag bool // a tagged field could not be read
}

func newDecoder(b []byte) *decoder { return &decoder{Reader: protocol.NewReader(b)} }

func (d *decoder) failed() bool { return d.badTag || d.Err() != nil }

// arrayLength reads the length of an array, or -1 if the array is null. The argument size is the minimum size of an element in
// bytes; it is used to reject a length that the remaining input cannot hold.
func (d *decoder) arrayLength(size int) int { return d.NullableArrayLength(true, size) }

// bytes returns a copy of a byte field, nil if it is null.
func (d *decoder) bytes() []byte {
	b := d.NullableBytes(true)
	if b == nil {
		return nil
	}
	return append([]byte{}, b...)
}

// nullableString returns nil for null.
func (d *decoder) nullableString() *string {
	b := d.NullableString(true)
	if b == nil {
		return nil
	}
	s := string(b)
	return &s
}

// string reads a string that must not be null.
func (d *decoder) string() string { return string(d.String(true)) }

// brokerIDs reads a list of broker ids. It returns nil if the list is null.
func (d *decoder) brokerIDs() []int32 { return decodeArray(d, 4, d.Int32) }

func (d *decoder) uuids() []protocol.UUID { return decodeArray(d, len(protocol.UUID{}), d.UUID) }

func decodeArray[T any](d *decoder, size int, read func() T) []T {
	n := d.arrayLength(size)
	if n < 0 || d.failed() {
		return nil
	}
	out := make([]T, n)
	for i := range out {
		out[i] = read()
	}
	return out
}

// taggedFields calls fn with each tagged field, and skips what fn does not read. fn may be nil.
func (d *decoder) taggedFields(fn func(tag uint32, in *decoder)) {
	for n := d.TagCount(); n > 0 && !d.failed(); n-- {
		tag, value := d.Tag()
		if fn != nil && !d.failed() {
			in := &decoder{Reader: value}
			fn(tag, in)
			d.badTag = in.failed()
		}
	}
}
