package protobuf

import (
	"encoding/base64"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// plainEncoder converts JSON to bytes; see [layout]. Its methods report whether the data is plain.
type plainEncoder struct {
	out   []byte
	steps int
}

// encodePlain appends a message to dst. If it returns false, it may have used the spare capacity of dst.
func (l *layout) encodePlain(dst []byte, v *document.Value) ([]byte, bool) {
	e := plainEncoder{out: dst}
	ok := e.message(l, v, 0)
	return e.out, ok
}

func (e *plainEncoder) message(l *layout, v *document.Value, depth int) bool {
	if l.isTimestamp {
		return e.timestamp(l, v)
	}
	e.steps += 1 + len(l.fields)/4
	if l.isOpaque || v.Kind != document.Object || depth > maxPlainDepth || e.steps > maxPlainSteps {
		return false
	}
	given := slices.Grow(make([]*document.Value, 0, 16), len(l.fields))[:len(l.fields)]
	for k, key := range v.Keys {
		i, ok := l.byName[key]
		if !ok || given[i] != nil {
			return false
		}
		given[i] = &v.Items[k]
	}
	var oneofs uint64
	for _, i := range l.wireOrder {
		f, v := &l.fields[i], given[i]
		if v == nil || v.Kind == document.Null {
			// For a google.protobuf.Value, null is a value.
			if f.isRequired || (v != nil && f.message != nil && f.message().isOpaque) {
				return false
			}
			continue
		}
		if oneofs&f.oneof != 0 || !e.field(f, v, depth) {
			return false
		}
		oneofs |= f.oneof
	}
	return true
}

func (e *plainEncoder) field(f *fieldLayout, v *document.Value, depth int) bool {
	switch {
	case f.isMap:
		return v.Kind == document.Object && e.entries(f, v, depth)
	case !f.isList:
		return e.tagged(f, v, depth, f.hasPresence)
	case v.Kind != document.Array:
		return false
	case f.isPacked && len(v.Items) > 0:
		start := e.begin(f.number)
		for i := range v.Items {
			bits, ok := f.bitsOf(&v.Items[i])
			if !ok {
				return false
			}
			e.appendBits(f, bits)
		}
		e.end(start)
		return true
	}
	for i := range v.Items {
		if !e.tagged(f, &v.Items[i], depth, true) {
			return false
		}
	}
	return true
}

func (e *plainEncoder) entries(f *fieldLayout, v *document.Value, depth int) bool {
	key, value, ok := f.entryFields()
	if !ok {
		return false
	}
	for _, name := range slices.Sorted(slices.Values(v.Keys)) {
		start := e.begin(f.number)
		e.out = protowire.AppendString(protowire.AppendTag(e.out, key.number, key.wire), name)
		if !e.tagged(value, v.Get(name), depth+1, true) {
			return false
		}
		e.end(start)
	}
	return true
}

// tagged appends one value with its tag. Without keepsZero, it leaves out a zero or an empty value.
func (e *plainEncoder) tagged(f *fieldLayout, v *document.Value, depth int, keepsZero bool) bool {
	switch {
	case f.message != nil:
		start := e.begin(f.number)
		ok := e.message(f.message(), v, depth+1)
		e.end(start)
		return ok
	case f.wire != protowire.BytesType:
		bits, ok := f.bitsOf(v)
		if bits != 0 || keepsZero {
			e.out = protowire.AppendTag(e.out, f.number, f.wire)
			e.appendBits(f, bits)
		}
		return ok
	case v.Kind != document.Text:
		return false
	case v.Text == "" && !keepsZero:
		return true
	case f.kind == protoreflect.StringKind:
		e.out = protowire.AppendString(protowire.AppendTag(e.out, f.number, f.wire), v.Text)
		return true
	}
	data, err := base64.StdEncoding.DecodeString(v.Text)
	e.out = protowire.AppendBytes(protowire.AppendTag(e.out, f.number, f.wire), data)
	return err == nil && base64.StdEncoding.EncodedLen(len(data)) == len(v.Text)
}

// begin starts a field whose length is not known yet. It leaves one byte for the length, and returns the position after that.
func (e *plainEncoder) begin(number protowire.Number) int {
	e.out = append(protowire.AppendTag(e.out, number, protowire.BytesType), 0)
	return len(e.out)
}

// end writes the length of the field that began at start.
func (e *plainEncoder) end(start int) {
	var buffer [10]byte
	length := protowire.AppendVarint(buffer[:0], uint64(len(e.out)-start))
	e.out[start-1] = length[0]
	e.out = slices.Insert(e.out, start, length[1:]...)
}

func (e *plainEncoder) appendBits(f *fieldLayout, bits uint64) {
	switch f.wire {
	case protowire.Fixed32Type:
		e.out = protowire.AppendFixed32(e.out, uint32(bits))
	case protowire.Fixed64Type:
		e.out = protowire.AppendFixed64(e.out, bits)
	default:
		e.out = protowire.AppendVarint(e.out, bits)
	}
}

// bitsOf returns a number, a boolean or an enum as it is on the wire.
func (f *fieldLayout) bitsOf(v *document.Value) (_ uint64, ok bool) {
	switch {
	case f.kind == protoreflect.BoolKind:
		return protowire.EncodeBool(v.Text == "true"), v.Kind == document.Boolean
	case f.kind == protoreflect.FloatKind:
		n, err := strconv.ParseFloat(v.Text, 32)
		return uint64(math.Float32bits(float32(n))), err == nil && v.Kind == document.Number
	case f.kind == protoreflect.DoubleKind:
		n, err := strconv.ParseFloat(v.Text, 64)
		return math.Float64bits(n), err == nil && v.Kind == document.Number
	case f.kind == protoreflect.EnumKind && v.Kind == document.Text:
		if symbol := f.enum.ByName(protoreflect.Name(v.Text)); symbol != nil {
			return uint64(symbol.Number()), true
		}
		return 0, false
	}
	// An integer may be in quotes. Go would also take forms that JSON does not have, such as +1 and 01.
	digits := strings.TrimPrefix(v.Text, "-")
	if v.Text != "0" && (digits == "" || digits[0] < '1' || digits[0] > '9') {
		return 0, false
	}
	size := 32
	switch f.kind {
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind, protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		n, err := strconv.ParseUint(v.Text, 10, 64)
		return n, err == nil && (n <= math.MaxUint32 || f.kind == protoreflect.Uint64Kind || f.kind == protoreflect.Fixed64Kind)
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		size = 64
	}
	n, err := strconv.ParseInt(v.Text, 10, size)
	if f.kind == protoreflect.Sint32Kind || f.kind == protoreflect.Sint64Kind {
		return protowire.EncodeZigZag(n), err == nil
	}
	return uint64(n), err == nil
}

func (e *plainEncoder) timestamp(l *layout, v *document.Value) bool {
	at, err := time.Parse(time.RFC3339Nano, v.Text)
	// Go would drop the digits below a nanosecond.
	_, fraction, _ := strings.Cut(v.Text, ".")
	if err != nil || strings.IndexAny(fraction, "Z+-") > 9 || at.Unix() < minSeconds || at.Unix() > maxSeconds {
		return false
	}
	for i, n := range [...]int64{at.Unix(), int64(at.Nanosecond())} {
		if n != 0 {
			e.out = protowire.AppendVarint(protowire.AppendTag(e.out, l.fields[i].number, protowire.VarintType), uint64(n))
		}
	}
	return true
}
