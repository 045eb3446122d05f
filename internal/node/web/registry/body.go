package registry

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"reflect"
	"strings"
	"unicode/utf8"

	"encoding/json/jsontext"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
)

const (
	// bodyBytesPerSchemaByte gives the limit of a request body. A schema is sent as a JSON string, whose escapes can triple its
	// length, and its references need room too.
	bodyBytesPerSchemaByte = 4
	// maxNestedBytes limits an object or a list in a body, which takes many times its length when it is decoded.
	maxNestedBytes = 256 << 10
	// maxFields limits the members of the body itself. The largest request has about 15.
	maxFields = 100
)

// readBody decodes the body of a request, a JSON object, into the struct that v points to; see decodeFields. It also returns
// the object's fields, in which null differs from an absent field.
func (c *apiRequest) readBody(v any) (fields map[string]json.RawMessage, err error) {
	if t := c.Header.Get("Content-Type"); t != "" {
		if kind, _, _ := mime.ParseMediaType(t); !hasWord(jsonTypes, kind) && kind != "application/octet-stream" {
			return nil, errorf(codeUnsupportedContent, "HTTP 415 Unsupported Media Type: %.100s; send Content-Type: %s", t, contentType)
		}
	}
	data, err := c.readBodyBytes()
	if err != nil {
		return nil, err
	}
	// Programs on Windows send files with a byte order mark, which Confluent's registry accepts.
	if data, err = textfile.Decode(data, textfile.AsIs); err != nil || !utf8.Valid(data) {
		return nil, errorf(codeUnprocessable, "The request's body is not UTF-8")
	}
	if hasTooManyFields(data) {
		return nil, errorf(codeUnprocessable, "The request's body has more than %d fields", maxFields)
	}
	if err := json.Unmarshal(data, &fields); err != nil || fields == nil {
		return nil, errorf(codeUnprocessable, "The request's body is not a JSON object")
	}
	return fields, decodeFields(fields, reflect.ValueOf(v).Elem(), "")
}

// hasTooManyFields reports whether a JSON object has more than maxFields members. It keeps none of them in memory.
func hasTooManyFields(data []byte) bool {
	d := jsontext.NewDecoder(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	_, err := d.ReadToken()
	for values := 0; err == nil; values++ {
		if values > 2*maxFields {
			return true
		}
		err = d.SkipValue()
	}
	return false
}

// checkNoBody returns an error if a request that takes no body has one with content.
func (c *apiRequest) checkNoBody() error {
	if c.ContentLength == 0 {
		return nil
	}
	data, err := c.readBodyBytes()
	if err == nil && !isEmpty(data) {
		return errorf(codeUnprocessable, "A %s request takes no body: give its parameters in the query", c.Method)
	}
	return err
}

func (c *apiRequest) readBodyBytes() ([]byte, error) {
	defer c.meter.set(c.meter.set(false))
	maxBytes := int64(bodyBytesPerSchemaByte * c.parseOptions().Limit())
	data, err := io.ReadAll(http.MaxBytesReader(nil, c.Body, maxBytes))
	if _, isTooLarge := errors.AsType[*http.MaxBytesError](err); isTooLarge {
		return nil, errorf(codeSchemaTooLarge, "The request has more than %d bytes", maxBytes)
	}
	if err != nil {
		return nil, errorf(codeUnprocessable, "The request's body cannot be read")
	}
	return data, nil
}

// decodeFields sets the fields of a struct by their JSON names. It rejects by name a field that has the wrong type, or that the
// struct lacks, also in nested objects. An unknown field without content passes, because clients send such fields for
// features that they do not use. path is the beginning of the names in errors.
func decodeFields(fields map[string]json.RawMessage, to reflect.Value, path string) error {
	known := fieldsByName(to)
	for name, value := range fields {
		field, ok := known[name]
		if !ok && !isEmpty(value) {
			return errorf(codeUnprocessable, "This registry does not support the field %.100q", path+name)
		}
		if ok {
			if err := decodeValue(value, field, path+name); err != nil {
				return err
			}
		}
	}
	return nil
}

// fieldsByName returns the fields of a struct by their JSON names.
func fieldsByName(of reflect.Value) map[string]reflect.Value {
	fields := map[string]reflect.Value{}
	for _, f := range reflect.VisibleFields(of.Type()) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			fields[name] = of.FieldByIndex(f.Index)
		}
	}
	return fields
}

func decodeValue(value json.RawMessage, to reflect.Value, name string) error {
	var fields map[string]json.RawMessage
	var items []json.RawMessage
	switch kind := to.Kind(); {
	case string(value) == "null":
		return nil
	case value[0] != '"' && len(value) > maxNestedBytes:
		return errorf(codeSchemaTooLarge, "The field %q has more than %d bytes", name, maxNestedBytes)
	case kind == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		return decodeValue(value, to.Elem(), name)
	case kind == reflect.Struct && json.Unmarshal(value, &fields) == nil:
		return decodeFields(fields, to, name+".")
	case kind == reflect.Slice && json.Unmarshal(value, &items) == nil:
		to.Set(reflect.MakeSlice(to.Type(), len(items), len(items)))
		for i, item := range items {
			if err := decodeValue(item, to.Index(i), name); err != nil {
				return err
			}
		}
	case json.Unmarshal(value, to.Addr().Interface()) != nil:
		return errorf(codeUnprocessable, "The field %q cannot have the value %.100s", name, value)
	}
	return nil
}

// isEmpty reports whether a JSON value has no content.
func isEmpty(value []byte) bool {
	switch string(bytes.TrimSpace(value)) {
	case "", "null", `""`, "[]", "{}":
		return true
	}
	return false
}
