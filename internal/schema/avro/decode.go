package avro

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Decode converts data that was written with this schema to Avro's JSON encoding. In that encoding, a non-null union value
// is an object whose key is the name of its type, and bytes are a string with one character per byte. A logical type is
// shown as its underlying type. Decode returns [document.ErrDataTooLarge] if the JSON would exceed maxBytes.
func (s *Schema) Decode(data []byte, maxBytes int) ([]byte, error) {
	return s.DecodeAs(Standard, data, maxBytes)
}

// DecodeAs is Decode with a choice of the style.
func (s *Schema) DecodeAs(style Style, data []byte, maxBytes int) ([]byte, error) {
	d := decoder{style: style, rest: data, maxBytes: maxBytes}
	err := d.value(s.root, 0)
	switch {
	case d.err != nil:
		return nil, d.err
	case err != nil:
		return nil, err
	case len(d.rest) > 0:
		return nil, errors.New("there is more data after the value")
	case d.out.Len() > maxBytes:
		return nil, document.ErrDataTooLarge
	}
	return d.out.Bytes(), nil
}

// BinaryFields decodes data, and calls the function each for every value that is not text although the style Readable shows it as a
// string. These are binary values, and strings with invalid UTF-8 or a replacement character.
func (s *Schema) BinaryFields(data []byte, each func([]byte)) error {
	d := decoder{style: Readable, rest: data, maxBytes: document.MaxDataBytes, onBinary: each}
	return d.value(s.root, 0)
}

// decoder converts Avro's binary encoding to JSON. It limits the number of values as well as bytes, because an encoded value
// can be zero bytes long.
type decoder struct {
	style    Style
	rest     []byte
	err      error // set if a read finds the data truncated; that read and all later ones return zero values
	out      bytes.Buffer
	maxBytes int
	values   int
	onBinary func([]byte) // may be nil
}

var errTruncated = errors.New("the data ends within a value")

func (d *decoder) readLong() int64 {
	n, size := binary.Varint(d.rest)
	if size <= 0 {
		d.rest, d.err = nil, errTruncated
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) take(size int64) (b []byte) {
	if size < 0 || size > int64(len(d.rest)) {
		d.rest, d.err = nil, errTruncated
		return nil
	}
	b, d.rest = d.rest[:size], d.rest[size:]
	return b
}

func (d *decoder) value(n *node, depth int) error {
	d.values++
	if d.values > document.MaxDataValues || depth > document.MaxDepth || d.out.Len() > d.maxBytes {
		return document.ErrDataTooLarge
	}
	if n.logical != nil && d.style != Standard {
		return n.logical.decode(d)
	}
	switch n.kind {
	case kindNull:
		d.out.WriteString("null")
	case kindBoolean:
		b := d.take(1)
		if b == nil || b[0] > 1 {
			return document.Mismatchf("a boolean must be 0 or 1")
		}
		d.out.WriteString(strconv.FormatBool(b[0] == 1))
	case kindInt, kindLong:
		i := d.readLong()
		if n.kind == kindInt && int64(int32(i)) != i {
			return document.Mismatchf("%d is not an int", i)
		}
		d.out.Write(strconv.AppendInt(d.out.AvailableBuffer(), i, 10))
	case kindFloat:
		if b := d.take(4); b != nil {
			d.decodeFloat(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
		}
	case kindDouble:
		if b := d.take(8); b != nil {
			d.decodeFloat(math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
		}
	case kindString:
		return d.decodeStringOrBytes(d.take(d.readLong()), false)
	case kindBytes:
		return d.decodeStringOrBytes(d.take(d.readLong()), true)
	case kindFixed:
		return d.decodeStringOrBytes(d.take(n.size), true)
	case kindEnum:
		i := d.readLong()
		if i < 0 || i >= int64(len(n.symbols)) {
			return document.Mismatchf("the enum has no symbol %d", i)
		}
		document.AppendText(&d.out, n.symbols[i])
	case kindUnion:
		return d.decodeUnion(n, depth)
	case kindRecord:
		return d.record(n, depth)
	default:
		return d.decodeBlocks(n, depth)
	}
	return d.err
}

// decodeFloat writes a number. NaN and the infinities, which JSON cannot express, are written as strings, as Java's encoder does.
func (d *decoder) decodeFloat(f float64, bits int) {
	switch {
	case math.IsNaN(f):
		d.out.WriteString(`"NaN"`)
	case math.IsInf(f, 1):
		d.out.WriteString(`"Infinity"`)
	case math.IsInf(f, -1):
		d.out.WriteString(`"-Infinity"`)
	case f != 0 && (math.Abs(f) < 1e-6 || math.Abs(f) >= 1e21):
		d.out.Write(strconv.AppendFloat(d.out.AvailableBuffer(), f, 'e', -1, bits))
	default:
		d.out.Write(strconv.AppendFloat(d.out.AvailableBuffer(), f, 'f', -1, bits))
	}
}

// decodeStringOrBytes writes a string, or bytes if isBinary is true.
func (d *decoder) decodeStringOrBytes(b []byte, isBinary bool) error {
	if d.out.Len()+len(b) > d.maxBytes {
		return document.ErrDataTooLarge
	}
	if d.onBinary != nil && (isBinary || bytes.ContainsRune(b, utf8.RuneError)) {
		d.onBinary(b)
	}
	if isBinary {
		characters := bytes.NewBuffer(make([]byte, 0, len(b)))
		for _, c := range b {
			characters.WriteRune(rune(c))
		}
		b = characters.Bytes()
	}
	// Escapes can make a text six times as long, so the size is checked after each piece.
	d.out.WriteByte('"')
	var quoted bytes.Buffer
	for len(b) > 0 && d.out.Len() <= d.maxBytes {
		end := min(len(b), 1<<14)
		for most := min(len(b), end+3); end < most && b[end]&0xc0 == 0x80; {
			end++ // do not split a UTF-8 sequence
		}
		quoted.Reset()
		document.AppendText(&quoted, string(b[:end]))
		d.out.Write(quoted.Bytes()[1 : quoted.Len()-1])
		b = b[end:]
	}
	d.out.WriteByte('"')
	return d.err
}

func (d *decoder) decodeUnion(n *node, depth int) error {
	i := d.readLong()
	if i < 0 || i >= int64(len(n.branches)) {
		return document.Mismatchf("the union has no branch %d", i)
	}
	branch := n.branches[i]
	if branch.kind == kindNull {
		d.out.WriteString("null")
		return d.err
	}
	if d.style == Bare {
		return d.value(branch, depth+1)
	}
	d.out.WriteByte('{')
	document.AppendText(&d.out, branch.fullName().String())
	d.out.WriteByte(':')
	err := d.value(branch, depth+1)
	d.out.WriteByte('}')
	return err
}

func (d *decoder) record(n *node, depth int) error {
	d.out.WriteByte('{')
	for i := range n.fields {
		f := &n.fields[i]
		if i > 0 {
			d.out.WriteByte(',')
		}
		document.AppendText(&d.out, f.name)
		d.out.WriteByte(':')
		if err := d.value(f.of, depth+1); err != nil {
			return document.InField(f.name, err)
		}
	}
	d.out.WriteByte('}')
	return nil
}

// decodeBlocks reads an array or a map, which is encoded as blocks of items, each preceded by its item count. A negative count is
// followed by the block's size in bytes.
func (d *decoder) decodeBlocks(n *node, depth int) error {
	brackets := "[]"
	if n.kind == kindMap {
		brackets = "{}"
	}
	d.out.WriteByte(brackets[0])
	separator := ""
	for signed := d.readLong(); signed != 0; signed = d.readLong() {
		count := uint64(signed)
		if signed < 0 {
			count = -count
			d.readLong()
		}
		for range count {
			d.out.WriteString(separator)
			separator = ","
			if n.kind == kindMap {
				if err := d.decodeStringOrBytes(d.take(d.readLong()), false); err != nil {
					return err
				}
				d.out.WriteByte(':')
			}
			if err := d.value(n.items, depth+1); err != nil {
				return err
			}
		}
	}
	d.out.WriteByte(brackets[1])
	return d.err
}
