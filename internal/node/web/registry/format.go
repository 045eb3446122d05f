package registry

import (
	"crypto/sha256"
	"encoding/json"
	"errors"

	"github.com/barnabas-broker/barnabas/internal/schema/avro"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/jsonschema"
	"github.com/barnabas-broker/barnabas/internal/schema/protobuf"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// Types of schemas.
const (
	typeAvro     = "AVRO"
	typeJSON     = "JSON"
	typeProtobuf = "PROTOBUF"
)

var schemaTypes = []string{typeJSON, typeProtobuf, typeAvro} // in Confluent's order

// parsedSchema is a parsed schema of any type.
type parsedSchema interface {
	// Text returns the text to store, without insignificant parts such as white space. If normalize is true, elements whose
	// order does not matter are sorted.
	Text(normalize bool) string
	// FieldNames returns the names of the fields at the top level.
	FieldNames() []string
	// incompatibilities returns the reasons why a reader with this schema cannot read all data written with the schema writer. Both
	// schemas must have the same type.
	incompatibilities(writer parsedSchema) (problems []string, err error)
}

type (
	avroContent     struct{ *avro.Schema }
	jsonContent     struct{ *jsonschema.Schema }
	protobufContent struct{ *protobuf.Schema }
)

func (c avroContent) incompatibilities(writer parsedSchema) ([]string, error) {
	return c.Reads(writer.(avroContent).Schema)
}

func (c jsonContent) incompatibilities(writer parsedSchema) ([]string, error) {
	return c.Reads(writer.(jsonContent).Schema)
}

func (c protobufContent) incompatibilities(writer parsedSchema) ([]string, error) {
	return c.Reads(writer.(protobufContent).Schema)
}

// parse parses a schema of the given type. It converts a panic into an error, so that a client's schema cannot crash the
// broker. The options are document.Stored() for a schema from the topic, and apiRequest.parseOptions for one from a client.
func parse(options document.Options, kind, text string, imports []document.Import) (c parsedSchema, err error) {
	defer fault.Recover(&err)
	switch kind {
	case typeAvro:
		s, err := avro.ParseWith(options, text, imports...)
		return avroContent{s}, err
	case typeJSON:
		s, err := jsonschema.ParseWith(options, text, imports...)
		return jsonContent{s}, err
	case typeProtobuf:
		s, err := protobuf.ParseWith(options, text, imports...)
		return protobufContent{s}, err
	}
	return nil, errorf(codeInvalidSchema, "This registry cannot read schemas of the type %.100s", kind)
}

// canonicalDigest returns a schema's form: a digest that is the same for equal schemas. It returns "" if this registry cannot parse
// the schema. Schemas are equal only if their references are equal too. The referenced schemas are not read, because they
// may come later in the topic.
func canonicalDigest(kind, text string, references []Reference) (form string) {
	form, err := canonicalForm(kind, text, len(references) > 0)
	if err != nil {
		return ""
	}
	return digestCanonicalForm(kind, form, references)
}

// digestCanonicalForm computes the result of canonicalDigest from the result of canonicalForm.
func digestCanonicalForm(kind, form string, references []Reference) string {
	head, err := json.Marshal(struct {
		Type       string
		References []Reference
	}{kind, references})
	if err != nil {
		return ""
	}
	digest := sha256.Sum256(append(head, form...))
	return string(digest[:])
}

func canonicalForm(kind, text string, refers bool) (form string, err error) {
	defer fault.Recover(&err)
	switch {
	case kind == typeProtobuf:
		return protobuf.CanonicalForm(text)
	case kind == typeAvro && !refers:
		parsed, err := avro.ParseWith(document.Stored(), text)
		if err != nil {
			return "", err
		}
		return parsed.Text(true), nil
	case kind == typeAvro, kind == typeJSON:
		v, err := document.Parse(text, document.Stored().NewBudget())
		return v.Compact(true), err
	}
	return "", errors.New("unknown type")
}
