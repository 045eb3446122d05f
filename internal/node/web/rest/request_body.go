package rest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"encoding/json/jsontext"
)

// requestReader decodes the JSON of a request into a struct that lists all that the request may contain. Every body of this
// API goes through it, so no field can be ignored: one that the struct lacks is rejected by name.
//
// A field has the tag `json:"name"`, and `required:"true"` if it must be there and not null. A list may have the tag
// `max:"length"`. As in Confluent's API, a number or a boolean may be in quotes, and a string may be a number or a boolean.
//
// It reads in one pass, and a [json.RawMessage] points into the text. Package encoding/json would scan each key and value
// three times, which would dominate the cost of a produce request.
type requestReader struct {
	jsontext.Decoder
	text    []byte
	invalid int // the status for valid JSON that does not fit the struct
}

// selfReader is a type that reads its own JSON, because it is too frequent for reflection.
type selfReader interface{ readFrom(*requestReader) error }

// decode reads one JSON value into the struct that target points to. An empty text counts as {}. The error is an [Error].
func (r *requestReader) decode(text []byte, target any) error {
	r.text = text
	if len(bytes.TrimSpace(text)) == 0 {
		r.text = []byte("{}")
	}
	if !utf8.Valid(text) { // the decoder would replace such bytes, and so make different keys equal
		return errorf(http.StatusBadRequest, "The request is not UTF-8")
	}
	// Duplicate names and escaped halves of surrogate pairs are the client's affair in its keys and values. In the fields of a request,
	// readStruct rejects duplicates.
	r.Reset(bytes.NewBuffer(r.text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if err := r.readValue(reflect.ValueOf(target).Elem(), ""); err != nil {
		return bodyError(err)
	}
	if _, end := r.ReadToken(); end != io.EOF { //nolint:errorlint // only a bare io.EOF is the end of the body
		return errorf(http.StatusBadRequest, "The request has unexpected data after its JSON object")
	}
	return nil
}

// decodeBody reads the body of a request without records into the struct that target points to.
func (c *apiRequest) decodeBody(target any) error {
	text, err := io.ReadAll(http.MaxBytesReader(c.w, c.Body, maxListBytes))
	if err != nil {
		return bodyError(err)
	}
	return c.newRequestReader().decode(text, target)
}

func (c *apiRequest) newRequestReader() *requestReader {
	if isV3(c.Request) {
		return &requestReader{invalid: http.StatusBadRequest}
	}
	return &requestReader{invalid: codeUnprocessable}
}

// bodyError converts an error from reading the request body to the error for the client.
func bodyError(err error) error {
	if _, isOwn := errors.AsType[*Error](err); isOwn {
		return err
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errorf(http.StatusRequestEntityTooLarge, "The request is larger than %d bytes", large.Limit)
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return errorf(http.StatusBadRequest, "The request is not valid JSON at byte %d: %.200v", syntax.ByteOffset, syntax.Err)
	}
	return errorf(http.StatusBadRequest, "The request cannot be read to its end")
}

// reject returns an error about the name or the value that was read last. It names that by its JSON pointer (RFC 6901).
func (r *requestReader) reject(format string, args ...any) error {
	subject := "The request"
	if pointer := r.StackPointer(); pointer != "" {
		subject = fmt.Sprintf("The field %.200s", pointer[1:])
	}
	return errorf(r.invalid, "%s %s", subject, fmt.Sprintf(format, args...))
}

func (r *requestReader) rejectUnknown(known ...string) error {
	if len(known) == 0 {
		return r.reject("is not supported: this request has no fields")
	}
	return r.reject("is not supported: the fields here are %s", strings.Join(known, ", "))
}

func (r *requestReader) readValue(v reflect.Value, tag reflect.StructTag) (err error) {
	if r.PeekKind() == 'n' && r.StackDepth() > 0 {
		if err := r.SkipValue(); err != nil || tag.Get("required") == "" {
			return err
		}
		return r.reject("must not be null")
	}
	switch target := v.Addr().Interface().(type) {
	case selfReader:
		return target.readFrom(r)
	case *json.RawMessage:
		*target, err = r.readRawValue()
		return err
	case *time.Time:
		return r.readScalar("a time such as 2026-01-31T12:00:00Z", func(text string) error { return target.UnmarshalText([]byte(text)) })
	case *[]byte:
		return r.readScalar("a string in base64", func(text string) error {
			*target, err = base64.StdEncoding.DecodeString(text)
			return err
		})
	case *string:
		return r.readScalar("a string", func(text string) error {
			*target = text
			return nil
		})
	case *bool:
		return r.readScalar("true or false", func(text string) error {
			*target, err = strconv.ParseBool(text)
			return err
		})
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return r.readValue(v.Elem(), tag)
	case reflect.Struct:
		return r.readStruct(v)
	case reflect.Slice:
		return r.readList(v, tag)
	}
	n, err := r.readInteger(v.Type().Bits())
	v.SetInt(n)
	return err
}

// readScalar passes the text of a string, a number or a boolean to parse. want describes the values that parse accepts.
func (r *requestReader) readScalar(want string, parse func(text string) error) error {
	if kind := r.PeekKind(); kind == '{' || kind == '[' {
		if err := r.SkipValue(); err != nil {
			return err
		}
		return r.reject("must be %s", want)
	}
	token, err := r.ReadToken()
	if err == nil && parse(token.String()) != nil {
		return r.reject("must be %s", want)
	}
	return err
}

func (r *requestReader) readInteger(bits int) (n int64, err error) {
	want := "an integer of 32 bits"
	if bits != 32 {
		want = fmt.Sprintf("an integer of %d bits", bits)
	}
	err = r.readScalar(want, func(text string) (err error) {
		n, err = strconv.ParseInt(text, 10, bits)
		return err
	})
	return n, err
}

// readRawValue returns the next JSON value as a subslice of r.text, without copying it.
func (r *requestReader) readRawValue() (json.RawMessage, error) {
	v, err := r.ReadValue()
	if err != nil {
		return nil, err
	}
	end := int(r.InputOffset())
	return r.text[end-len(v) : end : end], nil
}

// begin reads the first token of an object or a list.
func (r *requestReader) begin(kind jsontext.Kind, want string) error {
	if r.PeekKind() == kind {
		_, err := r.ReadToken()
		return err
	}
	if err := r.SkipValue(); err != nil {
		return err
	}
	return r.reject("must be %s", want)
}

// readObject reads a JSON object. For each name in it, readObject calls the function member, which must consume the value.
func (r *requestReader) readObject(member func(name string) error) error {
	if err := r.begin('{', "an object"); err != nil {
		return err
	}
	for {
		name, err := r.ReadToken()
		if err != nil || name.Kind() == '}' {
			return err
		}
		if err := member(name.String()); err != nil {
			return err
		}
	}
}

// readElements reads a JSON array. For each element, it calls the function element, which must consume it.
func (r *requestReader) readElements(element func() error) error {
	if err := r.begin('[', "a list"); err != nil {
		return err
	}
	for r.PeekKind() != ']' {
		if err := element(); err != nil {
			return err
		}
	}
	_, err := r.ReadToken()
	return err
}

func (r *requestReader) readList(v reflect.Value, tag reflect.StructTag) error {
	most, err := strconv.Atoi(tag.Get("max"))
	if err != nil {
		most = maxListLength
	}
	v.Set(reflect.MakeSlice(v.Type(), 0, 0)) // an empty list differs from a missing one
	return r.readElements(func() error {
		n := v.Len()
		v.Grow(1)
		v.SetLen(n + 1)
		if err := r.readValue(v.Index(n), `required:"true"`); err != nil || n < most {
			return err
		}
		return r.reject("is one too many: the list may have %d elements", most)
	})
}

func (r *requestReader) readStruct(v reflect.Value) error {
	s := shapeOf(v.Type())
	var seen uint64 // a bit for each field
	err := r.readObject(func(name string) error {
		i := slices.Index(s.names, name)
		if i < 0 {
			return r.rejectUnknown(s.names...)
		}
		if seen&(1<<i) != 0 {
			return r.reject("appears twice")
		}
		seen |= 1 << i
		return r.readValue(v.FieldByIndex(s.fields[i].Index), s.fields[i].Tag)
	})
	for i, name := range s.names {
		if err == nil && s.required&^seen&(1<<i) != 0 {
			return r.reject("lacks %s", name)
		}
	}
	return err
}

// structShape lists the fields of a struct that have a name in JSON.
type structShape struct {
	names    []string
	fields   []reflect.StructField
	required uint64 // a bit for each field
}

// shapes caches a *structShape for each reflect.Type.
var shapes sync.Map

func shapeOf(t reflect.Type) *structShape {
	if known, ok := shapes.Load(t); ok {
		return known.(*structShape)
	}
	s := &structShape{}
	for _, f := range reflect.VisibleFields(t) {
		name := f.Tag.Get("json")
		if name == "" {
			continue
		}
		if f.Tag.Get("required") != "" {
			s.required |= 1 << len(s.names)
		}
		s.names, s.fields = append(s.names, name), append(s.fields, f)
	}
	shapes.Store(t, s)
	return s
}
