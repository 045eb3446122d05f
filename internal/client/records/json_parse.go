package records

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// LineParser reads lines in the form of [JSON]. It is several times as fast as package json. And it rejects what that package would
// change silently: a field that appears twice, and a text that is not UTF-8. Only keyJson and valueJson may have these, because they
// show stored data as it is. One goroutine at a time may use a LineParser.
type LineParser struct {
	lineScanner

	// The fields point to the variables below them.
	lineFields, headerFields []lineField
	parsed                   JSON
	key, value               encodedBytes
	headerKey, headerValue   encodedBytes
	headers                  [][2]encodedBytes
	hasValue                 bool

	lineMemory, headerMemory []fieldMemory // for each field
}

// lineField is a field of a JSON object, with a pointer to the variable that gets its value.
type lineField struct {
	name   string
	target any
}

// fieldMemory spares an allocation for each field of each line.
type fieldMemory struct {
	text  string // the last one; most lines repeat it
	small int32
	large int64
}

// encodedBytes are the fields of a key or a value.
type encodedBytes struct {
	text               []byte // nil for null
	encoding, checksum string
}

// NewLineParser returns a parser.
func NewLineParser() *LineParser {
	p := &LineParser{}
	j := &p.parsed
	p.lineFields = []lineField{{"topic", &j.Topic}, {"partition", &j.Partition}, {"offset", &j.Offset}, {"timestamp", &j.Timestamp},
		{"transaction", (*string)(&j.Transaction)}, {"timestampType", &j.TimestampType},
		{"key", &p.key.text}, {"keyEncoding", &j.KeyEncoding}, {"keyChecksum", &j.KeyChecksum},
		{"value", &p.value.text}, {"valueEncoding", &j.ValueEncoding}, {"valueChecksum", &j.ValueChecksum}, {"headers", &p.headers},
		{"keySchemaId", &j.KeySchema}, {"keySchemaGuid", &j.KeySchemaGUID}, {"keyJson", &j.KeyJSON},
		{"valueSchemaId", &j.ValueSchema}, {"valueSchemaGuid", &j.ValueSchemaGUID}, {"valueJson", &j.ValueJSON},
		{"partitionCount", &j.PartitionCount}, {"originalKeyChecksum", &j.OriginalKeyChecksum}, {"codec", &j.Codec}}
	p.headerFields = []lineField{{"key", &p.headerKey.text}, {"keyEncoding", &p.headerKey.encoding}, {"keyChecksum", &p.headerKey.checksum},
		{"value", &p.headerValue.text}, {"encoding", &p.headerValue.encoding}, {"checksum", &p.headerValue.checksum}}
	p.lineMemory, p.headerMemory = make([]fieldMemory, len(p.lineFields)), make([]fieldMemory, len(p.headerFields))
	return p
}

// Parse sets the key, the value, the headers, the timestamp and the partition of a new record. These may point into the line. It returns
// the other fields of the line, which are valid until the next call.
func (p *LineParser) Parse(line []byte, r *kgo.Record) (*JSON, error) {
	p.parsed, p.key, p.value, p.headers = JSON{}, encodedBytes{}, encodedBytes{}, p.headers[:0]
	p.line, p.pos, p.hasValue = line, 0, false
	if err := p.readObject(p.lineFields, p.lineMemory); err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(line[p.pos:])) > 0 {
		return nil, errors.New("there is something after the JSON value")
	}
	j := &p.parsed
	if j.Timestamp != nil {
		r.Timestamp = time.UnixMilli(*j.Timestamp)
	}
	if j.Partition != nil {
		r.Partition = *j.Partition
	}
	var err, valueErr error
	r.Key, err = encodedBytes{p.key.text, j.KeyEncoding, j.KeyChecksum}.decode("the key", "keyChecksum and any keyJson")
	r.Value, valueErr = encodedBytes{p.value.text, j.ValueEncoding, j.ValueChecksum}.decode("the value", "valueChecksum and any valueJson")
	err = cmp.Or(err, valueErr)
	r.Headers = slices.Grow(r.Headers, len(p.headers))
	for _, h := range p.headers {
		key, keyErr := h[0].decode("a header's key", "its keyChecksum")
		value, valueErr := h[1].decode("a header", "its checksum")
		err = cmp.Or(err, keyErr, valueErr)
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(key), Value: value})
	}
	return j, err
}

// HasValue reports whether the last line has the field value, which may be null, or the field valueJson.
func (p *LineParser) HasValue() bool { return p.hasValue || p.parsed.ValueJSON != nil }

// decode returns the bytes. what and removable name the field and those that protect it, for an error.
func (e encodedBytes) decode(what, removable string) (data []byte, err error) {
	switch {
	case e.text == nil:
		return nil, nil
	case e.encoding == "":
		data = e.text
	case e.encoding == base64Encoding:
		data, err = base64.StdEncoding.AppendDecode([]byte{}, e.text)
	default:
		return nil, fmt.Errorf("the encoding %.100q is not base64", e.encoding)
	}
	if e.checksum != "" && (err != nil || !strings.HasPrefix(e.checksum, string(appendChecksum(nil, data)))) {
		return nil, fmt.Errorf("the bytes of %s do not match their checksum: edit the line by field, or remove %s if other bytes are intended", what, removable)
	}
	return data, err
}

func (p *LineParser) readObject(fields []lineField, memory []fieldMemory) error {
	if !p.accept('{') {
		return errors.New("it is not a JSON object")
	}
	var seen uint64 // a bit for each field
	for i := -1; !p.accept('}'); {
		if seen != 0 && !p.accept(',') {
			return p.unexpected("a comma")
		}
		if p.peek() != '"' {
			return p.unexpected("a name")
		}
		name, err := p.readString()
		if err != nil {
			return err
		}
		if i = findField(fields, name, i+1); i < 0 {
			return fmt.Errorf("it has the unknown field %.100q", name)
		}
		if seen&(1<<i) != 0 {
			return fmt.Errorf("it has the field %s twice", fields[i].name)
		}
		seen |= 1 << i
		if !p.accept(':') {
			return p.unexpected("a colon")
		}
		if err := p.readField(fields[i].target, &memory[i]); err != nil {
			return fmt.Errorf("%s: %w", fields[i].name, err)
		}
	}
	return nil
}

// findField returns the index of a field, or -1. The fields of a line mostly have the order of the list, so the search begins at likely.
// As in package json, the case of a name does not matter.
func findField(fields []lineField, name []byte, likely int) int {
	for i := likely; i < len(fields); i++ {
		if fields[i].name == string(name) {
			return i
		}
	}
	return slices.IndexFunc(fields, func(f lineField) bool { return len(f.name) == len(name) && strings.EqualFold(f.name, string(name)) })
}

func (p *LineParser) readField(target any, memory *fieldMemory) (err error) {
	first := p.peek()
	switch target := target.(type) {
	case *[]byte:
		p.hasValue = p.hasValue || target == &p.value.text
		if first == '"' {
			*target, err = p.readString()
			return err
		}
	case *string:
		if first == '"' {
			text, err := p.readString()
			if string(text) != memory.text {
				memory.text = string(text)
			}
			*target = memory.text
			return err
		}
	case *[][2]encodedBytes:
		if p.accept('[') {
			return p.readHeaders()
		}
	case *json.RawMessage:
		*target, err = p.readValue()
		return err
	}
	value, err := p.readValue()
	if err != nil || first == 'n' {
		return err
	}
	switch target := target.(type) {
	case **int32:
		*target = &memory.small
		return parseInteger(value, *target)
	case **int64:
		*target = &memory.large
		return parseInteger(value, *target)
	case *int32:
		return parseInteger(value, target)
	case *int:
		return parseInteger(value, target)
	case *uint8:
		return parseInteger(value, target)
	case *[][2]encodedBytes:
		return errors.New("it must be a list")
	}
	return errors.New("it must be a string")
}

func (p *LineParser) readHeaders() error {
	for !p.accept(']') {
		if len(p.headers) > 0 && !p.accept(',') {
			return p.unexpected("a comma")
		}
		p.headerKey, p.headerValue = encodedBytes{}, encodedBytes{}
		if err := p.readObject(p.headerFields, p.headerMemory); err != nil {
			return err
		}
		p.headers = append(p.headers, [2]encodedBytes{p.headerKey, p.headerValue})
	}
	return nil
}

func parseInteger[T int | int32 | int64 | uint8](value []byte, target *T) error {
	small, err := strconv.Atoi(string(value))
	n, ok := int64(small), err == nil
	if !ok && jsontext.Value(value).Kind() == '0' {
		n, ok = (&document.Value{Kind: document.Number, Text: string(value)}).Integer()
	}
	*target = T(n)
	if !ok || int64(*target) != n {
		return fmt.Errorf("%.50s is not an integer, or is too large", value)
	}
	return nil
}
