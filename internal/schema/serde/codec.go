package serde

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"weak"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/schema/avro"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/jsonschema"
	"github.com/barnabas-broker/barnabas/internal/schema/protobuf"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// MaxBytes bounds a key or a value, as JSON and in the format of its schema.
const MaxBytes = document.MaxDataBytes

// ErrTooLarge means that a key or a value is too large, too deep or too complex to be converted. The data may still be
// valid.
var ErrTooLarge = document.ErrDataTooLarge

// maxHeldBytes is the size of the largest schema, with its imports, whose parsed form a Codec holds on to.
const maxHeldBytes = 128 << 10

// Codec converts the data of one schema.
type Codec struct {
	ID   int // 0 if the schema was found by its GUID
	Type sr.SchemaType

	style   avro.Style
	text    string
	imports []document.Import
	size    int // of text and imports

	// A large schema takes tens of megabytes when it is parsed, and a server has codecs for many requests. So it is parsed only
	// during a conversion, of which few run at a time, and the garbage collector may drop it between two conversions.
	held   *parsedSchema // nil for a large schema, and for one with a large validator
	cached weak.Pointer[parsedSchema]
	err    error // why the schema cannot be parsed
}

// parsedSchema has the field for the type of its schema.
type parsedSchema struct {
	avro      *avro.Schema
	protobuf  *protobuf.Schema
	validator *jsonschema.Validator // made by the first Encode
	jsonType  document.Type         // made by the first TypeOf
}

func newCodec(id int, s sr.Schema, imports []document.Import) (c *Codec, err error) {
	defer fault.Recover(&err)
	c = &Codec{ID: id, Type: s.Type, text: s.Schema, imports: imports, size: len(s.Schema)}
	for _, i := range imports {
		c.size += len(i.Text)
	}
	if c.size <= maxHeldBytes {
		c.held, err = c.parsed()
	}
	return c, err
}

// Clone returns a codec of the same schema for another goroutine.
func (c *Codec) Clone() *Codec {
	if c == nil {
		return nil
	}
	clone := *c
	clone.held, clone.cached = nil, weak.Pointer[parsedSchema]{}
	if c.held != nil {
		clone.held = &parsedSchema{avro: c.held.avro, protobuf: c.held.protobuf} // these two are immutable
	}
	return &clone
}

func (c *Codec) parsed() (*parsedSchema, error) {
	if p := cmp.Or(c.held, c.cached.Value()); p != nil || c.err != nil {
		return p, c.err
	}
	p := new(parsedSchema)
	switch c.Type {
	case sr.TypeAvro:
		p.avro, c.err = avro.ParseWith(document.Stored(), c.text, c.imports...)
	case sr.TypeProtobuf:
		p.protobuf, c.err = protobuf.ParseWith(document.Stored(), c.text, c.imports...)
	}
	c.cached = weak.Make(p)
	return p, c.err
}

// Decode returns a key or a value as JSON on one line. It uses the standard JSON encoding of Avro or of Protocol Buffers. It
// returns ErrTooLarge if the JSON would be longer than maxBytes or MaxBytes.
func (c *Codec) Decode(part Part, maxBytes int) (json.RawMessage, error) {
	return c.decodeAs(c.style, part, maxBytes)
}

// DecodeBare is Decode with Avro in the style [avro.Bare].
func (c *Codec) DecodeBare(part Part, maxBytes int) (json.RawMessage, error) {
	return c.decodeAs(avro.Bare, part, maxBytes)
}

func (c *Codec) decodeAs(style avro.Style, part Part, maxBytes int) (text json.RawMessage, err error) {
	defer fault.Recover(&err)
	switch {
	case !part.HasSchema() || part.Schema.ID != c.ID:
		return nil, errors.New("the record does not name this schema")
	case len(part.Data) > MaxBytes+idBytes:
		return nil, ErrTooLarge
	}
	p, err := c.parsed()
	data, maxBytes := part.body(c.Type == sr.TypeProtobuf), min(maxBytes, MaxBytes)
	switch {
	case err != nil:
		return nil, err
	case p.avro != nil:
		return p.avro.DecodeAs(style, data, maxBytes)
	case p.protobuf != nil:
		return p.protobuf.Decode(data, maxBytes)
	case len(data) > maxBytes:
		return nil, ErrTooLarge
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, data); err != nil {
		return nil, err
	}
	return compact.Bytes(), nil
}

// Encode is the reverse of Decode, for data that begins with the id of its schema. It fails if the JSON does not fit the schema.
// For Protobuf, message names the type; "" stands for the first message of the schema.
func (c *Codec) Encode(text []byte, message string) (data []byte, err error) {
	defer fault.Recover(&err)
	p, err := c.parsed()
	if err != nil {
		return nil, err
	}
	data = binary.BigEndian.AppendUint32(make([]byte, 1, idBytes+len(text)), uint32(c.ID))
	if p.protobuf != nil {
		return p.protobuf.Encode(data, text, message)
	}
	parser := document.NewDataParser()
	defer parser.Release()
	v, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}
	if p.avro != nil {
		return p.avro.EncodeAs(c.style, data, v)
	}
	if p.validator == nil {
		if p.validator, err = jsonschema.NewValidator(c.text, c.imports...); err != nil {
			return nil, err
		}
		if p.validator.Size() > maxExpansion*(c.size+entryBytes) {
			c.held = nil // Schemas counts only the text
		}
	}
	if err := p.validator.Validate(v); err != nil {
		return nil, err
	}
	if !hasWhiteSpace(text) {
		return append(data, text...), nil
	}
	compact := bytes.NewBuffer(data)
	err = json.Compact(compact, text)
	return compact.Bytes(), err
}

// hasWhiteSpace reports whether valid JSON has white space outside its strings.
func hasWhiteSpace(text []byte) bool {
	isInString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			isInString = !isInString
		case c == '\\':
			i++
		case c <= ' ' && !isInString:
			return true
		}
	}
	return false
}

// Replace encodes JSON that is to take the place of a decoded part, in a record that keeps its headers.
func (c *Codec) Replace(part Part, text []byte) (data []byte, err error) {
	defer fault.Recover(&err)
	p, err := c.parsed()
	if err != nil {
		return nil, err
	}
	if p.protobuf != nil {
		return replaceMessage(p.protobuf, part, part.body(true), text)
	}
	data, err = c.Encode(text, "")
	if err != nil || !part.isInHeader {
		return data, err
	}
	return data[idBytes:], nil
}

// HidesFields reports whether the JSON of a part lacks fields of its data, because the schema does not have them.
func (c *Codec) HidesFields(part Part) bool {
	p, err := c.parsed()
	return err == nil && p.protobuf != nil && p.protobuf.HasUnknownFields(part.body(true))
}

// BinaryFields calls each for the fields of a part that are strings in its JSON, but no text.
func (c *Codec) BinaryFields(part Part, each func([]byte)) error {
	switch p, err := c.parsed(); {
	case err != nil:
		return err
	case p.avro != nil:
		return p.avro.BinaryFields(part.body(false), each)
	case p.protobuf != nil:
		return p.protobuf.BinaryFields(part.body(true), each)
	}
	return nil
}

// TypeOf returns the type of the JSON that Decode has returned for a part.
func (c *Codec) TypeOf(part Part) document.Type {
	p, err := c.parsed()
	switch {
	case err != nil:
		return nil
	case p.avro != nil:
		return p.avro.Type()
	case p.protobuf != nil:
		return p.protobuf.TypeOf(part.body(true))
	case p.jsonType == nil:
		p.jsonType = document.Plain // the data can be read without its schema
		if s, err := jsonschema.ParseWith(document.Stored(), c.text, c.imports...); err == nil {
			p.jsonType = s.Type()
		}
	}
	return p.jsonType
}

// replaceMessage keeps what the part has before its Protobuf message.
func replaceMessage(s *protobuf.Schema, part Part, body, text []byte) ([]byte, error) {
	old, encoded, err := s.Reencode(body, text)
	if err != nil {
		return nil, err
	}
	if len(old) > len(part.Data) {
		return nil, errors.New("the header that names the schema has extra bytes")
	}
	return slices.Insert(encoded, 0, part.Data[:len(part.Data)-len(old)]...), nil
}
