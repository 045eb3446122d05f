package rest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/go-json-experiment/json/jsontext"
)

// maxRecords bounds the records of a request of v2. An empty record is three bytes in the request, but a few hundred in
// memory.
const maxRecords = 50_000

// produceRequest is a request of v2.
type produceRequest struct {
	records                []produceRecordV2
	keySchema, valueSchema schemaChoice
}

// produceRecordV2 is a record of such a request. Key and value are valid JSON, or nil.
type produceRecordV2 struct {
	key, value json.RawMessage
	partition  *int32
	timestamp  *int64
}

// requestReader parses a request body in one pass, without copying keys and values. Package encoding/json would scan each of
// them three times, which would dominate the cost of a request.
type requestReader struct {
	*jsontext.Decoder
	body []byte
}

// bodies is a pool of buffers for request bodies. Buffers larger than maxKeptBodyBytes are not returned to it.
var bodies = sync.Pool{New: func() any { return new(bytes.Buffer) }}

const maxKeptBodyBytes = 1 << 20

func releaseBody(body *bytes.Buffer) {
	if body.Reset(); body.Cap() <= maxKeptBodyBytes {
		bodies.Put(body)
	}
}

// readProduceRequest reads the body of a v2 request into the given empty buffer. The keys and values of the result point
// into that buffer.
func (c *apiRequest) readProduceRequest(body *bytes.Buffer) (req produceRequest, err error) {
	if _, err := body.ReadFrom(http.MaxBytesReader(c.w, c.Body, maxBodyBytes)); err != nil || body.Len() == 0 {
		return req, bodyError(err)
	}
	r := requestReader{body: body.Bytes()}
	r.Decoder = jsontext.NewDecoder(body, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	err = r.readObject(func(name string) error {
		switch name {
		case "records":
			return r.readRecords(&req.records)
		case "key_schema":
			return r.decodeInto(&req.keySchema.Text)
		case "key_schema_id":
			return r.decodeInto(&req.keySchema.ID)
		case "value_schema":
			return r.decodeInto(&req.valueSchema.Text)
		case "value_schema_id":
			return r.decodeInto(&req.valueSchema.ID)
		}
		return r.SkipValue()
	})
	if err == nil {
		if _, end := r.ReadToken(); end != io.EOF {
			err = errors.New("unexpected data after the JSON object")
		}
	}
	return req, bodyError(err)
}

func (r requestReader) expect(kind jsontext.Kind) error {
	token, err := r.ReadToken()
	if err == nil && token.Kind() != kind {
		err = fmt.Errorf("%v is expected before byte %d", kind, r.InputOffset())
	}
	return err
}

// readObject reads a JSON object. For each name in it, readObject calls the function member, which must consume the value.
func (r requestReader) readObject(member func(name string) error) error {
	if err := r.expect('{'); err != nil {
		return err
	}
	for r.PeekKind() == '"' {
		name, err := r.ReadToken()
		if err != nil {
			return err
		}
		if err := member(name.String()); err != nil {
			return err
		}
	}
	return r.expect('}')
}

// readRawValue returns the next JSON value as a subslice of r.body, without copying it.
func (r requestReader) readRawValue() (json.RawMessage, error) {
	v, err := r.ReadValue()
	if err != nil {
		return nil, err
	}
	end := int(r.InputOffset())
	return r.body[end-len(v) : end : end], nil
}

func (r requestReader) decodeInto(target any) error {
	v, err := r.readRawValue()
	if err != nil {
		return err
	}
	return json.Unmarshal(v, target)
}

func (r requestReader) readRecords(list *[]produceRecordV2) error {
	if r.PeekKind() == 'n' {
		return r.SkipValue()
	}
	if err := r.expect('['); err != nil {
		return err
	}
	for r.PeekKind() == '{' {
		if len(*list) == maxRecords {
			return errorf(http.StatusRequestEntityTooLarge, "The request has more than %d records", maxRecords)
		}
		*list = append(*list, produceRecordV2{})
		record := &(*list)[len(*list)-1]
		err := r.readObject(func(name string) (err error) {
			switch name {
			case "key":
				record.key, err = r.readRawValue()
			case "value":
				record.value, err = r.readRawValue()
			case "partition":
				err = r.decodeInto(&record.partition)
			case "timestamp":
				err = r.decodeInto(&record.timestamp)
			default: // reject unknown fields, such as headers, instead of silently dropping them
				err = errorf(codeUnprocessable, "Record %d: v2 has no field %.100q", len(*list), name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return r.expect(']')
}
