package records

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// LineParser reads lines in the form of [JSON]. It is several times as fast as package json. And it rejects what that package would
// change silently: a field that appears twice, and a text that is not UTF-8. Only keyJson and valueJson may have these, because they
// show stored data as it is. One goroutine at a time may use a LineParser.
type LineParser struct {
	decoder jsontext.Decoder
	input   bytes.Buffer
	line    []byte
	spare   []byte // its capacity is for the next texts with escapes

	// The fields point to the variables below them.
	lineFields, headerFields []lineField
	parsed                   JSON
	key, value               encodedBytes
	headerKey, headerValue   encodedBytes
	headers                  [][2]encodedBytes
}

// lineField is a field of a JSON object, with a pointer to the variable that gets its value.
type lineField struct {
	name   string
	target any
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
	return p
}

// Parse sets the key, the value, the headers, the timestamp and the partition of a new record. These may point into the line. It returns
// the other fields of the line, which are valid until the next call.
func (p *LineParser) Parse(line []byte, r *kgo.Record) (*JSON, error) {
	p.parsed, p.key, p.value, p.headers = JSON{}, encodedBytes{}, encodedBytes{}, p.headers[:0]
	p.line, p.input = line, *bytes.NewBuffer(line)
	p.decoder.Reset(&p.input, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if err := p.readObject(p.lineFields); err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(line[p.decoder.InputOffset():])) > 0 {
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

func (p *LineParser) readObject(fields []lineField) error {
	if token, err := p.decoder.ReadToken(); err != nil || token.Kind() != '{' {
		return errors.New("it is not a JSON object")
	}
	var seen uint64 // a bit for each field
	for i := -1; p.decoder.PeekKind() != '}'; {
		name, err := p.readValue()
		if err != nil {
			return err
		}
		if i = findField(fields, name, i+1); i < 0 {
			return fmt.Errorf("it has the unknown field %.100s", name)
		}
		if seen&(1<<i) != 0 {
			return fmt.Errorf("it has the field %s twice", fields[i].name)
		}
		seen |= 1 << i
		if err := p.readField(fields[i].target); err != nil {
			return fmt.Errorf("%s: %w", fields[i].name, err)
		}
	}
	_, err := p.decoder.ReadToken()
	return err
}

// findField returns the index of a field, or -1. The fields of a line mostly have the order of the list, so the search begins at likely.
// As in package json, the case of a name does not matter.
func findField(fields []lineField, quoted []byte, likely int) int {
	for i := likely; i < len(fields); i++ {
		if fields[i].name == string(quoted[1:len(quoted)-1]) {
			return i
		}
	}
	name, _ := jsontext.AppendUnquote(make([]byte, 0, 32), quoted) // no field has a name that is not UTF-8
	return slices.IndexFunc(fields, func(f lineField) bool { return len(f.name) == len(name) && strings.EqualFold(f.name, string(name)) })
}

// readValue returns the next JSON value as a part of the line.
func (p *LineParser) readValue() ([]byte, error) {
	value, err := p.decoder.ReadValue()
	if err != nil {
		if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
			err = syntax.Err
		}
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, errors.New("the line ends within its JSON object")
		}
		return nil, err
	}
	end := int(p.decoder.InputOffset())
	return p.line[end-len(value) : end : end], nil
}

func (p *LineParser) readField(target any) error {
	if _, isHeaders := target.(*[][2]encodedBytes); isHeaders && p.decoder.PeekKind() == '[' {
		return p.readHeaders()
	}
	value, err := p.readValue()
	if raw, isRaw := target.(*json.RawMessage); isRaw {
		*raw = value
		return err
	}
	if err != nil || value[0] == 'n' {
		return err
	}
	switch target := target.(type) {
	case *[]byte:
		*target, err = p.unquote(value)
	case *string:
		value, err = p.unquote(value)
		*target = string(value)
	case **int32:
		*target = new(int32)
		err = parseInteger(value, *target)
	case **int64:
		*target = new(int64)
		err = parseInteger(value, *target)
	case *int32:
		err = parseInteger(value, target)
	case *int:
		err = parseInteger(value, target)
	case *uint8:
		err = parseInteger(value, target)
	default:
		err = errors.New("it must be a list")
	}
	return err
}

func (p *LineParser) readHeaders() error {
	_, err := p.decoder.ReadToken()
	for err == nil && p.decoder.PeekKind() != ']' {
		p.headerKey, p.headerValue = encodedBytes{}, encodedBytes{}
		err = p.readObject(p.headerFields)
		p.headers = append(p.headers, [2]encodedBytes{p.headerKey, p.headerValue})
	}
	if err == nil {
		_, err = p.decoder.ReadToken()
	}
	return err
}

// unquote returns the content of a JSON string, which is never nil.
func (p *LineParser) unquote(value []byte) ([]byte, error) {
	if value[0] != '"' {
		return nil, errors.New("it must be a string")
	}
	if text := value[1 : len(value)-1 : len(value)-1]; bytes.IndexByte(text, '\\') < 0 && utf8.Valid(text) {
		return text, nil
	}
	if cap(p.spare) < len(value) {
		p.spare = make([]byte, 0, max(len(value), 32<<10))
	}
	text, err := jsontext.AppendUnquote(p.spare, value)
	if err != nil {
		return nil, errors.New("it is not UTF-8; other bytes need the encoding base64")
	}
	p.spare = text[len(text):]
	return slices.Clip(text), nil
}

func parseInteger[T int | int32 | int64 | uint8](value []byte, target *T) error {
	n, err := strconv.ParseInt(string(value), 10, 64)
	ok := err == nil
	if !ok && jsontext.Value(value).Kind() == '0' {
		n, ok = (&document.Value{Kind: document.Number, Text: string(value)}).Integer()
	}
	*target = T(n)
	if !ok || int64(*target) != n {
		return fmt.Errorf("%.50s is not an integer, or is too large", value)
	}
	return nil
}
