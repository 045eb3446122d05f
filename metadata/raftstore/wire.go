package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Commands and their results are sent between nodes as Go values in this encoding:
//
//	bool, uint*       uvarint
//	int*              varint
//	float64           8 bytes, big-endian
//	string            uvarint length, bytes
//	slice, map        uvarint length + 1, 0 for nil; elements, or keys and values
//	array             its elements; bytes as they are
//	pointer           0 for nil, else 1 and the value
//	struct            uvarint size in bytes, the fields in order
//	error             varint code, 0 for nil; string message
//
// New fields may be added at the end of a struct. A node that does not know them skips them, and a node that does not
// receive them leaves them zero. The type and the position of a field must never change. A field or a procedure that the other
// node must not ignore is used only at a [metadata.Level] that has it.

// maxDecodedBytes bounds what one message may take in memory.
const maxDecodedBytes = 512 << 20

var (
	errBadMessage = errors.New("malformed message")

	errorType = reflect.TypeFor[error]()
)

// appendValue appends the encoding of v. It panics on types that are not in the table above.
func appendValue(dst []byte, v reflect.Value) []byte {
	switch v.Kind() {
	case reflect.Bool:
		if v.Bool() {
			return append(dst, 1)
		}
		return append(dst, 0)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return binary.AppendUvarint(dst, v.Uint())
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return binary.AppendVarint(dst, v.Int())
	case reflect.Float64:
		return binary.BigEndian.AppendUint64(dst, math.Float64bits(v.Float()))
	case reflect.String:
		dst = binary.AppendUvarint(dst, uint64(v.Len()))
		return append(dst, v.String()...)
	case reflect.Slice:
		if v.IsNil() {
			return append(dst, 0)
		}
		dst = binary.AppendUvarint(dst, uint64(v.Len())+1)
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return append(dst, v.Bytes()...)
		}
		for i := range v.Len() {
			dst = appendValue(dst, v.Index(i))
		}
		return dst
	case reflect.Array:
		for i := range v.Len() {
			if v.Type().Elem().Kind() == reflect.Uint8 {
				dst = append(dst, byte(v.Index(i).Uint()))
			} else {
				dst = appendValue(dst, v.Index(i))
			}
		}
		return dst
	case reflect.Map:
		if v.IsNil() {
			return append(dst, 0)
		}
		dst = binary.AppendUvarint(dst, uint64(v.Len())+1)
		for entries := v.MapRange(); entries.Next(); {
			dst = appendValue(appendValue(dst, entries.Key()), entries.Value())
		}
		return dst
	case reflect.Pointer:
		if v.IsNil() {
			return append(dst, 0)
		}
		return appendValue(append(dst, 1), v.Elem())
	case reflect.Struct:
		var fields []byte
		for i := range v.NumField() {
			fields = appendValue(fields, v.Field(i))
		}
		dst = binary.AppendUvarint(dst, uint64(len(fields)))
		return append(dst, fields...)
	case reflect.Interface:
		if v.Type() == errorType {
			err, _ := v.Interface().(error)
			return appendError(dst, err)
		}
	}
	panic(fmt.Sprintf("raftstore: values of type %v cannot be encoded", v.Type()))
}

// appendError encodes the parts of an error that a client gets: code and message.
func appendError(dst []byte, err error) []byte {
	var withMessage *protocol.Error
	var code protocol.ErrorCode
	message := ""
	switch {
	case err == nil:
	case errors.As(err, &withMessage):
		code, message = withMessage.Code, withMessage.Message
	case !errors.As(err, &code):
		code = protocol.ErrUnknownServerError
	}
	dst = binary.AppendVarint(dst, int64(code))
	dst = binary.AppendUvarint(dst, uint64(len(message)))
	return append(dst, message...)
}

// decoder decodes values from a message.
type decoder struct {
	src    []byte
	budget int // bytes of memory that decoding may still allocate
}

// decodeValue decodes the output of appendValue and stores the result in out, which must be a pointer.
func decodeValue(src []byte, out any) error {
	d := &decoder{src: src, budget: maxDecodedBytes}
	return d.value(reflect.ValueOf(out).Elem())
}

func (d *decoder) uvarint() (uint64, error) {
	x, n := binary.Uvarint(d.src)
	if n <= 0 {
		return 0, errBadMessage
	}
	d.src = d.src[n:]
	return x, nil
}

func (d *decoder) bytes(n uint64) ([]byte, error) {
	if n > uint64(len(d.src)) {
		return nil, errBadMessage
	}
	b := d.src[:n]
	d.src = d.src[n:]
	return b, nil
}

// length reads the length of a slice or map, and charges size bytes per element to the memory budget.
func (d *decoder) length(size uintptr) (n int, isNil bool, err error) {
	x, err := d.uvarint()
	if err != nil || x == 0 {
		return 0, true, err
	}
	x--
	if x > uint64(len(d.src)) { // every element takes a byte or more
		return 0, false, errBadMessage
	}
	d.budget -= int(x) * int(size)
	if d.budget < 0 {
		return 0, false, fmt.Errorf("%w: it would take too much memory", errBadMessage)
	}
	return int(x), false, nil
}

func (d *decoder) value(v reflect.Value) error {
	switch v.Kind() {
	case reflect.Bool:
		x, err := d.uvarint()
		v.SetBool(x != 0)
		return err
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		x, err := d.uvarint()
		if v.OverflowUint(x) {
			return errBadMessage
		}
		v.SetUint(x)
		return err
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		x, n := binary.Varint(d.src)
		if n <= 0 || v.OverflowInt(x) {
			return errBadMessage
		}
		d.src = d.src[n:]
		v.SetInt(x)
		return nil
	case reflect.Float64:
		b, err := d.bytes(8)
		if err == nil {
			v.SetFloat(math.Float64frombits(binary.BigEndian.Uint64(b)))
		}
		return err
	case reflect.String:
		b, err := d.text()
		v.SetString(b)
		return err
	case reflect.Slice:
		return d.slice(v)
	case reflect.Array:
		return d.array(v)
	case reflect.Map:
		return d.mapEntries(v)
	case reflect.Pointer:
		x, err := d.uvarint()
		if err != nil || x == 0 {
			return err
		}
		d.budget -= int(v.Type().Elem().Size())
		if d.budget < 0 {
			return fmt.Errorf("%w: it would take too much memory", errBadMessage)
		}
		v.Set(reflect.New(v.Type().Elem()))
		return d.value(v.Elem())
	case reflect.Struct:
		size, err := d.uvarint()
		if err != nil {
			return err
		}
		b, err := d.bytes(size)
		if err != nil {
			return err
		}
		fields := decoder{src: b, budget: d.budget}
		for i := 0; i < v.NumField() && len(fields.src) > 0; i++ {
			if err := fields.value(v.Field(i)); err != nil {
				return err
			}
		}
		d.budget = fields.budget
		return nil
	case reflect.Interface:
		if v.Type() == errorType {
			err, failed := d.error()
			if err != nil {
				v.Set(reflect.ValueOf(err))
			}
			return failed
		}
	}
	return fmt.Errorf("raftstore: values of type %v cannot be encoded", v.Type())
}

func (d *decoder) text() (string, error) {
	n, err := d.uvarint()
	if err != nil {
		return "", err
	}
	b, err := d.bytes(n)
	return string(b), err
}

func (d *decoder) error() (decoded, failed error) {
	code, n := binary.Varint(d.src)
	if n <= 0 || int64(protocol.ErrorCode(code)) != code {
		return nil, errBadMessage
	}
	d.src = d.src[n:]
	message, err := d.text()
	switch {
	case err != nil || code == 0:
		return nil, err
	case message != "":
		return &protocol.Error{Code: protocol.ErrorCode(code), Message: message}, nil
	}
	return protocol.ErrorCode(code), nil
}

func (d *decoder) slice(v reflect.Value) error {
	n, isNil, err := d.length(v.Type().Elem().Size())
	if err != nil || isNil {
		return err
	}
	if v.Type().Elem().Kind() == reflect.Uint8 {
		b, err := d.bytes(uint64(n))
		v.SetBytes(append([]byte{}, b...))
		return err
	}
	v.Set(reflect.MakeSlice(v.Type(), n, n))
	for i := range n {
		if err := d.value(v.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) array(v reflect.Value) error {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		b, err := d.bytes(uint64(v.Len()))
		if err == nil {
			reflect.Copy(v, reflect.ValueOf(b))
		}
		return err
	}
	for i := range v.Len() {
		if err := d.value(v.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) mapEntries(v reflect.Value) error {
	t := v.Type()
	n, isNil, err := d.length(t.Key().Size() + t.Elem().Size() + 16)
	if err != nil || isNil {
		return err
	}
	v.Set(reflect.MakeMapWithSize(t, n))
	for range n {
		key, element := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		if err := d.value(key); err != nil {
			return err
		}
		if err := d.value(element); err != nil {
			return err
		}
		v.SetMapIndex(key, element)
	}
	return nil
}
