package protobuf

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// plainDecoder converts bytes to JSON; see [layout]. Its methods report whether the data is plain.
type plainDecoder struct {
	out             []byte
	steps, maxBytes int
}

// fieldValue is one value of a field. The zero value is the field's default.
type fieldValue struct {
	field int // index into layout.fields
	bits  uint64
	data  []byte
}

// decodePlain returns the JSON of a message.
func (l *layout) decodePlain(data []byte, maxBytes int) ([]byte, bool) {
	d := plainDecoder{out: make([]byte, 0, max(0, min(3*len(data)+32, maxBytes, 64<<10))), maxBytes: maxBytes}
	ok := d.message(l, data, 0)
	return d.out, ok && len(d.out) <= maxBytes
}

func (d *plainDecoder) step() bool {
	d.steps++
	return d.steps <= maxPlainSteps && len(d.out) <= d.maxBytes
}

// split appends the values of a message's known fields, in the order of the JSON.
func (d *plainDecoder) split(values []fieldValue, l *layout, data []byte) (_ []fieldValue, ok bool) {
	for next := 0; len(data) > 0; {
		number, wire, size := protowire.ConsumeTag(data)
		if size < 0 || number > protowire.MaxValidNumber || wire == protowire.StartGroupType || !d.step() {
			return nil, false
		}
		data = data[size:]
		v, size := consumeFieldValue(wire, data)
		if size < 0 {
			return nil, false
		}
		data = data[size:]
		if next == len(l.fields) || l.fields[next].number != number { // mostly it is the field after the last one
			known, isKnown := l.byNumber[number]
			if !isKnown {
				continue
			}
			next = known
		}
		v.field = next
		next++
		switch f := &l.fields[v.field]; {
		case wire == f.wire:
			values = append(values, v)
		case wire == protowire.BytesType && f.isList:
			for packed := v.data; len(packed) > 0; packed = packed[size:] {
				var item fieldValue
				if item, size = consumeFieldValue(f.wire, packed); size < 0 || !d.step() {
					return nil, false
				}
				values = append(values, fieldValue{field: v.field, bits: item.bits})
			}
		default:
			return nil, false
		}
	}
	slices.SortStableFunc(values, func(a, b fieldValue) int { return a.field - b.field })
	return values, true
}

// consumeFieldValue returns a negative size for malformed data.
func consumeFieldValue(wire protowire.Type, data []byte) (v fieldValue, size int) {
	switch wire {
	case protowire.VarintType:
		v.bits, size = protowire.ConsumeVarint(data)
	case protowire.Fixed64Type:
		v.bits, size = protowire.ConsumeFixed64(data)
	case protowire.Fixed32Type:
		bits, size := protowire.ConsumeFixed32(data)
		return fieldValue{bits: uint64(bits)}, size
	case protowire.BytesType:
		v.data, size = protowire.ConsumeBytes(data)
	default:
		size = -1
	}
	return v, size
}

func (d *plainDecoder) message(l *layout, data []byte, depth int) bool {
	if l.isOpaque || depth > maxPlainDepth {
		return false
	}
	values, ok := d.split(make([]fieldValue, 0, 12), l, data)
	if !ok || l.isTimestamp {
		return ok && d.timestamp(values)
	}
	d.out = append(d.out, '{')
	var oneofs uint64
	for i := range l.fields {
		f, count := &l.fields[i], 0
		for count < len(values) && values[count].field == i {
			count++
		}
		if !d.step() {
			return false
		}
		if count == 0 && f.hasPresence {
			continue
		}
		d.out = append(d.out, f.jsonName...)
		if oneofs&f.oneof != 0 || !d.field(f, values[:count], depth) {
			return false
		}
		d.out, oneofs, values = append(d.out, ','), oneofs|f.oneof, values[count:]
	}
	d.close('}')
	return true
}

// close ends an object or a list, in place of the comma after its last member.
func (d *plainDecoder) close(bracket byte) {
	if last := len(d.out) - 1; d.out[last] == ',' {
		d.out = d.out[:last]
	}
	d.out = append(d.out, bracket)
}

func (d *plainDecoder) field(f *fieldLayout, values []fieldValue, depth int) bool {
	switch {
	case f.isMap:
		return d.entries(f, values, depth)
	case !f.isList && len(values) == 0:
		return d.value(f, fieldValue{}, depth)
	case !f.isList:
		return len(values) == 1 && d.value(f, values[0], depth)
	}
	d.out = append(d.out, '[')
	for _, v := range values {
		if !d.value(f, v, depth) {
			return false
		}
		d.out = append(d.out, ',')
	}
	d.close(']')
	return true
}

func (d *plainDecoder) entries(f *fieldLayout, values []fieldValue, depth int) bool {
	key, value, ok := f.entryFields()
	if !ok && len(values) > 0 {
		return false
	}
	entries := make([][2]fieldValue, len(values))
	for i, v := range values {
		parts, ok := d.split(entries[i][:0], f.message(), v.data)
		if !ok || len(parts) != 2 || parts[0].field == parts[1].field {
			return false
		}
	}
	slices.SortFunc(entries, func(a, b [2]fieldValue) int { return bytes.Compare(a[0].data, b[0].data) })
	d.out = append(d.out, '{')
	for i, entry := range entries {
		if isRepeated := i > 0 && bytes.Equal(entry[0].data, entries[i-1][0].data); isRepeated || !d.value(key, entry[0], depth) {
			return false
		}
		d.out = append(d.out, ':')
		if !d.value(value, entry[1], depth+1) {
			return false
		}
		d.out = append(d.out, ',')
	}
	d.close('}')
	return true
}

func (d *plainDecoder) value(f *fieldLayout, v fieldValue, depth int) bool {
	if len(d.out)+len(v.data) > d.maxBytes {
		return false
	}
	var err error
	switch f.kind {
	case protoreflect.MessageKind:
		return d.message(f.message(), v.data, depth+1)
	case protoreflect.StringKind:
		d.out, err = jsontext.AppendQuote(d.out, v.data)
	case protoreflect.BytesKind:
		d.out = append(base64.StdEncoding.AppendEncode(append(d.out, '"'), v.data), '"')
	case protoreflect.BoolKind:
		d.out = strconv.AppendBool(d.out, v.bits != 0)
	case protoreflect.FloatKind:
		return d.float(float64(math.Float32frombits(uint32(v.bits))), 32)
	case protoreflect.DoubleKind:
		return d.float(math.Float64frombits(v.bits), 64)
	case protoreflect.EnumKind:
		symbol := f.enum.ByNumber(protoreflect.EnumNumber(v.bits))
		if symbol == nil {
			return false
		}
		d.out = append(append(append(d.out, '"'), symbol.Name()...), '"')
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		d.out = strconv.AppendInt(d.out, int64(int32(v.bits)), 10)
	case protoreflect.Sint32Kind:
		d.out = strconv.AppendInt(d.out, protowire.DecodeZigZag(v.bits&math.MaxUint32), 10)
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		d.out = strconv.AppendUint(d.out, v.bits&math.MaxUint32, 10)
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		d.out = append(strconv.AppendInt(append(d.out, '"'), int64(v.bits), 10), '"')
	case protoreflect.Sint64Kind:
		d.out = append(strconv.AppendInt(append(d.out, '"'), protowire.DecodeZigZag(v.bits), 10), '"')
	default:
		d.out = append(strconv.AppendUint(append(d.out, '"'), v.bits, 10), '"')
	}
	return err == nil
}

func (d *plainDecoder) float(n float64, size int) bool {
	if math.IsNaN(n) || math.IsInf(n, 0) {
		return false
	}
	d.out = jsontext.AppendFloat(d.out, n, size)
	return true
}

func (d *plainDecoder) timestamp(values []fieldValue) bool {
	var parts [2]int64
	for _, v := range values {
		parts[v.field] = int64(v.bits)
	}
	seconds, nanos := parts[0], parts[1]
	if seconds < minSeconds || seconds > maxSeconds || nanos < 0 || nanos >= 1e9 {
		return false
	}
	d.out = time.Unix(seconds, nanos).UTC().AppendFormat(append(d.out, '"'), "2006-01-02T15:04:05.000000000")
	for _, zeros := range [...]string{"000", "000", ".000"} { // the fraction has 0, 3, 6 or 9 digits
		d.out = bytes.TrimSuffix(d.out, []byte(zeros))
	}
	d.out = append(d.out, `Z"`...)
	return true
}
