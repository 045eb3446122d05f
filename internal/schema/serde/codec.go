package serde

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"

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

// headerBytes is the size of the header: the magic byte 0 and the four-byte schema id.
const headerBytes = 5

// ID returns the schema id at the start of a key or a value. It returns false if the data does not start with such a header.
// Other binary data can look like a header by chance.
func ID(data []byte) (id int, ok bool) {
	if len(data) < headerBytes || data[0] != 0 {
		return 0, false
	}
	id = int(int32(binary.BigEndian.Uint32(data[1:])))
	return id, id > 0
}

// Codec converts the data of one schema.
type Codec struct {
	ID   int
	Type sr.SchemaType

	avro      *avro.Schema
	protobuf  *protobuf.Schema
	validator *jsonschema.Validator // made by the first Encode
	text      string
	imports   []document.Import
}

func newCodec(id int, s sr.Schema, imports []document.Import) (c *Codec, err error) {
	defer fault.Recover(&err)
	c = &Codec{ID: id, Type: s.Type, text: s.Schema, imports: imports}
	switch s.Type {
	case sr.TypeAvro:
		c.avro, err = avro.ParseWith(document.Stored(), s.Schema, imports...)
	case sr.TypeProtobuf:
		c.protobuf, err = protobuf.ParseWith(document.Stored(), s.Schema, imports...)
	}
	return c, err
}

// Decode returns a key or a value as JSON on one line. It uses the standard JSON encoding of Avro or of Protocol Buffers. It
// returns ErrTooLarge if the JSON would be longer than maxBytes or MaxBytes.
func (c *Codec) Decode(data []byte, maxBytes int) (text json.RawMessage, err error) {
	defer fault.Recover(&err)
	if id, _ := ID(data); id != c.ID {
		return nil, fmt.Errorf("the data does not begin with the schema id %d", c.ID)
	}
	data, maxBytes = data[headerBytes:], min(maxBytes, MaxBytes)
	switch {
	case len(data) > MaxBytes:
		return nil, ErrTooLarge
	case c.avro != nil:
		return c.avro.Decode(data, maxBytes)
	case c.protobuf != nil:
		return c.protobuf.Decode(data, maxBytes)
	case len(data) > maxBytes:
		return nil, ErrTooLarge
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, data); err != nil {
		return nil, err
	}
	return compact.Bytes(), nil
}

// Encode is the reverse of Decode. It fails if the JSON does not fit the schema. For Protobuf, message names the type; ""
// stands for the first message of the schema.
func (c *Codec) Encode(text []byte, message string) (data []byte, err error) {
	defer fault.Recover(&err)
	data = binary.BigEndian.AppendUint32(make([]byte, 1, headerBytes+len(text)), uint32(c.ID))
	if c.protobuf != nil {
		return c.protobuf.Encode(data, text, message)
	}
	v, err := document.ParseData(text)
	if err != nil {
		return nil, err
	}
	if c.avro != nil {
		return c.avro.Encode(data, &v)
	}
	if c.validator == nil {
		if c.validator, err = jsonschema.NewValidator(c.text, c.imports...); err != nil {
			return nil, err
		}
	}
	if err := c.validator.Validate(&v); err != nil {
		return nil, err
	}
	compact := bytes.NewBuffer(data)
	err = json.Compact(compact, text)
	return compact.Bytes(), err
}
