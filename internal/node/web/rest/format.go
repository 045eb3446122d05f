package rest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"strings"

	"encoding/json/jsontext"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// embeddedFormat is how keys and values are written in JSON.
type embeddedFormat string

const (
	formatBinary     embeddedFormat = "binary" // base 64
	formatJSON       embeddedFormat = "json"
	formatAvro       embeddedFormat = "avro"
	formatJSONSchema embeddedFormat = "jsonschema"
	formatProtobuf   embeddedFormat = "protobuf"
)

const formatNames = "binary, json, avro, jsonschema or protobuf"

func (f embeddedFormat) hasSchemas() bool { _, ok := schemaTypes[f]; return ok }

func (f embeddedFormat) isKnown() bool { return f == formatBinary || f == formatJSON || f.hasSchemas() }

// formatFromContentType reads the format of a content type such as application/vnd.kafka.json.v2+json.
func formatFromContentType(contentType string) (embeddedFormat, error) {
	name, _, err := mime.ParseMediaType(contentType)
	rest, isKafkas := strings.CutPrefix(name, "application/vnd.kafka")
	rest, isJSON := strings.CutSuffix(rest, "+json")
	rest = strings.TrimSuffix(strings.TrimSuffix(rest, ".v2"), ".v1") // the formats of v1 are the same
	kind, isNamed := strings.CutPrefix(rest, ".")
	switch {
	case err != nil:
	case isKafkas && isJSON && isNamed && embeddedFormat(kind).isKnown():
		return embeddedFormat(kind), nil
	case isKafkas && isJSON && rest == "", name == "application/vnd.kafka.v2", name == "application/json", name == "application/octet-stream":
		return formatBinary, nil
	}
	return "", errorf(http.StatusUnsupportedMediaType, "HTTP 415 Unsupported Media Type: want application/vnd.kafka.FORMAT.v2+json with the format "+formatNames)
}

func isNull(text json.RawMessage) bool { return len(text) == 0 || string(text) == "null" }

// decode returns the bytes of a key or value, in a format without schemas. text is valid JSON, which decode may change.
// JSON null yields nil.
func (f embeddedFormat) decode(text json.RawMessage) ([]byte, error) {
	has := func(c byte) bool { return bytes.IndexByte(text, c) >= 0 }
	switch {
	case isNull(text):
		return nil, nil
	case f == formatJSON && (text[0] == '"' || (!has(' ') && !has('\n') && !has('\t') && !has('\r'))):
		return text, nil
	case f == formatJSON:
		compact := jsontext.Value(text)
		err := compact.Compact()
		return compact, err
	case text[0] != '"':
		return nil, errors.New("in the format binary, keys and values must be base64 strings; for JSON, name the format json in Content-Type, or the type JSON in v3")
	}
	encoded, err := []byte(text[1:len(text)-1]), error(nil)
	if has('\\') {
		encoded, err = jsontext.AppendUnquote(nil, text)
	}
	b, err2 := base64.StdEncoding.AppendDecode([]byte{}, encoded)
	if err != nil || err2 != nil {
		return nil, errors.New("the key or the value is not valid base64, which the format binary needs; Content-Type, or the type in v3, names the format")
	}
	return b, nil
}

// encode returns a key or a value in JSON. s is needed only for a format with schemas.
func (f embeddedFormat) encode(part serde.Part, s *schemaAccess) (json.RawMessage, error) {
	b := part.Data
	switch {
	case b == nil:
		return json.RawMessage("null"), nil
	case f.hasSchemas():
		return s.decode(part)
	case f == formatBinary:
		return json.Marshal(b) // a string in base 64
	case !json.Valid(b):
		return nil, errorf(codeConversion, "it is not JSON")
	}
	return b, nil
}
