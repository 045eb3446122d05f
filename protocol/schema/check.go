package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// The reasons why Check rejects a body. A FieldError wraps them.
var (
	ErrVersion    = errors.New("version is not served")
	ErrTruncated  = errors.New("body ends before the value does")
	ErrCount      = errors.New("count exceeds what the body can hold")
	ErrNull       = errors.New("null is not allowed")
	ErrVarint     = errors.New("variable-length integer is too long")
	ErrLength     = errors.New("length is impossible")
	ErrTag        = errors.New("tagged field is not of the size it declares")
	ErrTagVersion = errors.New("tagged field is newer than the version")
	ErrMemory     = errors.New("decoded request exceeds the memory limit")
)

// FieldError names the message and the field for which Check has rejected a body.
type FieldError struct {
	Message string // "FetchRequest"
	Version int16
	Field   string // name in Apache's definitions; "" if the error concerns no particular field
	Pos     int    // position in the body
	Err     error
}

func (e *FieldError) Error() string {
	if e.Field == "" {
		return fmt.Sprintf("%s v%d, byte %d: %v", e.Message, e.Version, e.Pos, e.Err)
	}
	return fmt.Sprintf("%s v%d, field %s, byte %d: %v", e.Message, e.Version, e.Field, e.Pos, e.Err)
}

// Unwrap returns the reason.
func (e *FieldError) Unwrap() error { return e.Err }

// Limits are the limits for Check. The zero value sets none.
type Limits struct {
	MemoryBytes int // Check returns ErrMemory if decoding would need more than this
}

// Estimate is the cost of decoding a body.
type Estimate struct {
	MemoryBytes   int // upper bound on what kmsg's ReadFrom allocates, not counting the body
	Elements      int // total number of elements in all arrays
	RepeatedBytes int // sum of [Repeated] over the names in the body
	TrailingBytes int // bytes after the last field; Apache ignores them, and so does kmsg
}

// ordinaryNameBytes is longer than any valid topic name.
const ordinaryNameBytes = 256

// Repeated estimates the bytes needed to repeat a name once for each array element that belongs to it. For example, error
// messages and audit events repeat a topic's name for each of its partitions, so one very long name can cost much memory.
// Only the part of the name beyond ordinaryNameBytes counts.
func Repeated(nameBytes, elements int) int { return max(0, nameBytes-ordinaryNameBytes) * elements }

// Check walks the body of a request, which begins after the request header. It returns an error if the body cannot be
// decoded, and otherwise an estimate of what decoding costs. It allocates nothing unless it rejects the body. Its
// running time is linear in the size of the body, whatever counts the body claims.
//
// Check is as strict as Apache Kafka's decoders: every count and length must fit into the bytes that are left, null
// must be allowed where it is used, and a known tagged field must not be newer than the version. Unknown tags are
// skipped. It is stricter in cases that do not occur with real clients. A known tagged field must fill exactly the
// size it declares; Apache Kafka does not check that. A length or tag count of 2^31 or more is rejected; Apache Kafka
// reads it as negative. A variable-length integer of more than 32 bits is rejected; Apache Kafka drops the excess bits.
// The marker of a nullable struct must be -1 or not negative. As in Apache Kafka, tags may come in any order and more
// than once, and bytes after the last field are only counted.
func Check(key, version int16, body []byte, limits Limits) (Estimate, error) {
	api := Lookup(key)
	if api == nil || version < api.Min || version > api.Max {
		return Estimate{}, versionError(key, version)
	}
	w := newWalker(&api.Request, version, body, limits)
	return w.walkMessage(&api.Request)
}

// CheckResponse checks the body of a response from another broker by the same rules as Check, and returns the number of
// bytes after the last field.
func CheckResponse(key, version int16, body []byte) (trailingBytes int, err error) {
	return CheckResponseWithin(key, version, body, Limits{})
}

// CheckResponseWithin is CheckResponse with limits.
func CheckResponseWithin(key, version int16, body []byte, limits Limits) (trailingBytes int, err error) {
	api := Lookup(key)
	if api == nil || version < api.Min || version > api.Max {
		return 0, versionError(key, version)
	}
	w := newWalker(&api.Response, version, body, limits)
	e, err := w.walkMessage(&api.Response)
	return e.TrailingBytes, err
}

func versionError(key, version int16) error {
	name := fmt.Sprintf("key %d", key)
	if api := Lookup(key); api != nil {
		name = api.Request.Name
	}
	return &FieldError{Message: name, Version: version, Err: ErrVersion}
}

// walker steps through a body. It stops at the first error, which it keeps in err.
type walker struct {
	body     []byte
	pos      int
	version  int16
	flexible bool

	memory, memoryMax int
	elements          int
	repeated          int

	err   error
	field string
}

func newWalker(m *Message, version int16, body []byte, limits Limits) walker {
	w := walker{body: body, version: version, flexible: version >= m.Flexible, memoryMax: limits.MemoryBytes}
	if w.memoryMax <= 0 {
		w.memoryMax = math.MaxInt
	}
	return w
}

func (w *walker) walkMessage(m *Message) (Estimate, error) {
	if !w.chargeAllocation(int(m.GoSize)) || !w.walkFields(m.Fields) {
		return Estimate{}, &FieldError{Message: m.Name, Version: w.version, Field: w.field, Pos: w.pos, Err: w.err}
	}
	return Estimate{MemoryBytes: w.memory, Elements: w.elements, RepeatedBytes: w.repeated, TrailingBytes: w.remaining()}, nil
}

// kmsg stores the unknown tags of a struct in a map. These are the estimated sizes of one such map and of one entry. The
// entry size is doubled, because the map grows by doubling.
const (
	tagMapBytes  = 400
	tagSlotBytes = 200
)

func (w *walker) remaining() int { return len(w.body) - w.pos }

func (w *walker) fail(f *Field, err error) bool {
	if w.err == nil {
		w.err = err
		if f != nil {
			w.field = f.Name
		}
	}
	return false
}

// chargeAllocation accounts for one allocation of n bytes, plus the overhead from rounding up to a size class of Go's allocator.
func (w *walker) chargeAllocation(n int) bool {
	if n == 0 {
		return true
	}
	w.memory += n + min(n/4, 8<<10) + 16
	if w.memory > w.memoryMax {
		return w.fail(nil, ErrMemory)
	}
	return true
}

// skip advances over n bytes.
func (w *walker) skip(f *Field, n int) bool {
	if n > w.remaining() {
		return w.fail(f, ErrTruncated)
	}
	w.pos += n
	return true
}

func (w *walker) uvarint(f *Field) (uint32, bool) {
	if w.pos < len(w.body) && w.body[w.pos] < 0x80 {
		w.pos++
		return uint32(w.body[w.pos-1]), true
	}
	var v uint32
	for i := range 5 {
		if w.pos >= len(w.body) {
			return 0, w.fail(f, ErrTruncated)
		}
		b := w.body[w.pos]
		w.pos++
		if i == 4 && b > 0x0f {
			break
		}
		v |= uint32(b&0x7f) << (7 * i)
		if b < 0x80 {
			return v, true
		}
	}
	return 0, w.fail(f, ErrVarint)
}

// length reads a string, bytes or array length; -1 is null. wide is false for strings,
// whose plain form has two bytes.
func (w *walker) length(f *Field, wide bool) (int, bool) {
	switch {
	case w.flexible:
		v, ok := w.uvarint(f)
		if v > math.MaxInt32 {
			return 0, w.fail(f, ErrLength)
		}
		return int(v) - 1, ok
	case wide:
		if w.remaining() < 4 {
			return 0, w.fail(f, ErrTruncated)
		}
		w.pos += 4
		return max(int(int32(binary.BigEndian.Uint32(w.body[w.pos-4:]))), -1), true
	}
	if w.remaining() < 2 {
		return 0, w.fail(f, ErrTruncated)
	}
	w.pos += 2
	return max(int(int16(binary.BigEndian.Uint16(w.body[w.pos-2:]))), -1), true
}

// walkFields walks the fields of one struct and its tag section.
func (w *walker) walkFields(fields []Field) bool {
	longest, elementsBefore := 0, w.elements
	for i := range fields {
		f := &fields[i]
		if !f.Versions.Contain(w.version) || f.Tagged.Contain(w.version) {
			continue
		}
		at := w.pos
		if !w.walkValue(f) {
			return false
		}
		if f.Kind == String && !f.Array && f.Name != "SubscribedTopicRegex" { // a regex can be long, but is not a name
			longest = max(longest, w.pos-at)
		}
	}
	w.repeated += Repeated(longest, w.elements-elementsBefore)
	return !w.flexible || w.walkTags(fields)
}

func (w *walker) walkTags(fields []Field) bool {
	count, ok := w.uvarint(nil)
	if !ok {
		return false
	}
	if int64(count) > int64(w.remaining()/2) { // each tagged field takes at least two bytes
		return w.fail(nil, ErrCount)
	}
	unknown := 0
	for range count {
		number, ok := w.uvarint(nil)
		if !ok {
			return false
		}
		size, ok := w.uvarint(nil)
		if !ok {
			return false
		}
		if size > math.MaxInt32 || int(size) > w.remaining() {
			return w.fail(nil, ErrTag)
		}
		f := taggedField(fields, number)
		if f == nil {
			unknown++
			w.pos += int(size)
			continue
		}
		if !f.Tagged.Contain(w.version) {
			return w.fail(f, ErrTagVersion)
		}
		// A tagged field must end where its size says. Cut the body there for a moment, so
		// that no count inside can reach beyond.
		whole, end := w.body, w.pos+int(size)
		w.body = whole[:end]
		if !w.walkValue(f) {
			return false
		}
		w.body = whole
		if w.pos != end {
			return w.fail(f, ErrTag)
		}
	}
	if unknown > 0 {
		w.memory += tagSlotBytes * unknown
		return w.chargeAllocation(tagMapBytes)
	}
	return true
}

// taggedField finds the field that has the tag in any version. No two fields share a tag; a test checks the table for this.
func taggedField(fields []Field, number uint32) *Field {
	for i := range fields {
		if f := &fields[i]; uint32(f.Tag) == number && f.Tagged.End > 0 {
			return f
		}
	}
	return nil
}

// walkValue walks a field's value: a plain one, a struct, or an array of either.
func (w *walker) walkValue(f *Field) bool {
	if f.Array {
		return w.walkArray(f)
	}
	if f.Kind == Struct && f.Nullable.Contain(w.version) {
		if w.remaining() < 1 {
			return w.fail(f, ErrTruncated)
		}
		present := int8(w.body[w.pos])
		w.pos++
		switch {
		case present == -1:
			return true
		case present < -1:
			return w.fail(f, ErrLength)
		}
		if !w.chargeAllocation(int(f.GoSize)) {
			return false
		}
	}
	return w.walkElement(f)
}

func (w *walker) walkArray(f *Field) bool {
	count, ok := w.length(f, true)
	if !ok {
		return false
	}
	if count < 0 {
		if !f.Nullable.Contain(w.version) {
			return w.fail(f, ErrNull)
		}
		return true
	}
	if count > w.remaining() { // every element takes at least one byte; a test checks the table for this
		return w.fail(f, ErrCount)
	}
	w.elements += count
	if !w.chargeAllocation(count * int(f.GoSize)) {
		return false
	}
	if size := int(fixedSizes[f.Kind]); size > 0 {
		if count > w.remaining()/size {
			return w.fail(f, ErrCount)
		}
		w.pos += count * size
		return true
	}
	for range count {
		if !w.walkElement(f) {
			return false
		}
	}
	return true
}

// walkElement walks a plain value or a struct. The elements of an array are never null.
func (w *walker) walkElement(f *Field) bool {
	switch f.Kind {
	case Struct:
		return w.walkFields(f.Fields)
	case String:
		n, ok := w.length(f, false)
		switch {
		case !ok:
			return false
		case n > math.MaxInt16:
			return w.fail(f, ErrLength)
		case n >= 0:
			return w.skip(f, n) && w.chargeAllocation(n) && (f.Nullable.End == 0 || w.chargeAllocation(16))
		}
	case Bytes, Records:
		n, ok := w.length(f, true)
		switch {
		case !ok:
			return false
		case n >= 0:
			return w.skip(f, n) // kmsg does not copy the bytes, so they cost no memory
		}
	default:
		return w.skip(f, int(fixedSizes[f.Kind]))
	}
	if f.Array || !f.Nullable.Contain(w.version) {
		return w.fail(f, ErrNull)
	}
	return true
}
