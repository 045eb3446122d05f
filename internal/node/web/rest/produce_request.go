package rest

import (
	"bytes"
	"encoding/json"
	"net/http"
	"sync"
)

// maxRecords bounds the records of a request of v2. An empty record is three bytes in the request, but a few hundred in
// memory.
const maxRecords = 50_000

// produceRequest is a request of v2.
type produceRequest struct {
	Records       recordsV2 `json:"records"`
	KeySchema     string    `json:"key_schema"`
	KeySchemaID   int32     `json:"key_schema_id"`
	ValueSchema   string    `json:"value_schema"`
	ValueSchemaID int32     `json:"value_schema_id"`
}

type recordsV2 []produceRecordV2

// produceRecordV2 is a record of such a request. Key and value are valid JSON, or nil.
type produceRecordV2 struct {
	key, value json.RawMessage
	partition  *int32
	timestamp  *int64
}

// bodies is a pool of buffers for request bodies. Buffers larger than maxKeptBodyBytes are not returned to it.
var bodies = sync.Pool{New: func() any { return new(bytes.Buffer) }}

const maxKeptBodyBytes = 1 << 20

func releaseBody(body *bytes.Buffer) {
	body.Reset()
	if body.Cap() <= maxKeptBodyBytes {
		bodies.Put(body)
	}
}

// readFrom implements [selfReader].
func (list *recordsV2) readFrom(r *requestReader) error {
	return r.readElements(func() error {
		if len(*list) == maxRecords {
			return errorf(http.StatusRequestEntityTooLarge, "The request has more than %d records", maxRecords)
		}
		*list = append(*list, produceRecordV2{})
		record := &(*list)[len(*list)-1]
		return r.readObject(func(name string) (err error) {
			switch {
			case name == "value" && record.value == nil:
				record.value, err = r.readRawValue()
			case name == "key" && record.key == nil:
				record.key, err = r.readRawValue()
			case name == "partition" && record.partition == nil:
				record.partition, err = readOptionalInteger[int32](r, 32)
			case name == "timestamp" && record.timestamp == nil:
				record.timestamp, err = readOptionalInteger[int64](r, 64)
			case name == "value" || name == "key" || name == "partition" || name == "timestamp":
				err = r.reject("appears twice")
			default:
				err = r.rejectUnknown("key", "value", "partition", "timestamp")
			}
			return err
		})
	})
}

func readOptionalInteger[T int32 | int64](r *requestReader, bits int) (*T, error) {
	if r.PeekKind() == 'n' {
		return nil, r.SkipValue()
	}
	n, err := r.readInteger(bits)
	return new(T(n)), err
}
