package records

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// JSON is a record as consume -o json writes it, one per line, and as produce --json reads it. Bytes that are not
// valid UTF-8 are base64-encoded, and the matching encoding field says so.
type JSON struct {
	Topic         string       `json:"topic,omitempty"`
	Partition     *int32       `json:"partition,omitempty"`
	Offset        *int64       `json:"offset,omitempty"`
	Timestamp     *int64       `json:"timestamp,omitempty"` // milliseconds since 1970
	TimestampType string       `json:"timestampType,omitempty"`
	Key           *string      `json:"key"`
	KeyEncoding   string       `json:"keyEncoding,omitempty"`
	Value         *string      `json:"value"`
	ValueEncoding string       `json:"valueEncoding,omitempty"`
	Headers       []HeaderJSON `json:"headers,omitempty"`

	// These fields are set for a key or value that was decoded with a schema.
	KeySchema       int             `json:"keySchemaId,omitempty"`
	KeySchemaGUID   string          `json:"keySchemaGuid,omitempty"`
	KeyJSON         json.RawMessage `json:"keyJson,omitempty"`
	ValueSchema     int             `json:"valueSchemaId,omitempty"`
	ValueSchemaGUID string          `json:"valueSchemaGuid,omitempty"`
	ValueJSON       json.RawMessage `json:"valueJson,omitempty"`
	// The checksums show which of the two forms has been edited; see [Checksum].
	KeyChecksum   string `json:"keyChecksum,omitempty"`
	ValueChecksum string `json:"valueChecksum,omitempty"`

	PartitionCount int32 `json:"partitionCount,omitempty"` // of Topic

	Transaction Outcome `json:"transaction,omitempty"`
}

// HeaderJSON is a header of a [JSON] record.
type HeaderJSON struct {
	Key         string  `json:"key"`
	KeyEncoding string  `json:"keyEncoding,omitempty"`
	Value       *string `json:"value"`
	Encoding    string  `json:"encoding,omitempty"`
}

const base64Encoding = "base64"

func encodeBytes(b []byte) (text *string, encoding string) {
	if b == nil {
		return nil, ""
	}
	if utf8.Valid(b) {
		s := string(b)
		return &s, ""
	}
	s := base64.StdEncoding.EncodeToString(b)
	return &s, base64Encoding
}

func decodeBytes(text *string, encoding string) ([]byte, error) {
	switch {
	case text == nil:
		return nil, nil
	case encoding == "":
		return []byte(*text), nil
	case encoding == base64Encoding:
		return base64.StdEncoding.DecodeString(*text)
	}
	return nil, fmt.Errorf("the encoding %q is not base64", encoding)
}

// NewJSON describes a consumed record.
func NewJSON(r *kgo.Record) JSON {
	ms := r.Timestamp.UnixMilli()
	out := JSON{Topic: r.Topic, Partition: &r.Partition, Offset: &r.Offset, Timestamp: &ms}
	switch r.Attrs.TimestampType() {
	case 0:
		out.TimestampType = "CreateTime"
	case 1:
		out.TimestampType = "LogAppendTime"
	}
	out.Key, out.KeyEncoding = encodeBytes(r.Key)
	out.Value, out.ValueEncoding = encodeBytes(r.Value)
	for _, h := range r.Headers {
		key, encoding := encodeBytes(append([]byte{}, h.Key...))
		header := HeaderJSON{Key: *key, KeyEncoding: encoding}
		header.Value, header.Encoding = encodeBytes(h.Value)
		out.Headers = append(out.Headers, header)
	}
	return out
}

// Record returns the record to produce. The topic and offset are dropped, and the partition takes effect only if the
// producer uses manual partitioning.
func (j *JSON) Record() (*kgo.Record, error) {
	r := &kgo.Record{}
	if j.Timestamp != nil {
		r.Timestamp = time.UnixMilli(*j.Timestamp)
	}
	if j.Partition != nil {
		r.Partition = *j.Partition
	}
	var err, err2 error
	r.Key, err = decodeBytes(j.Key, j.KeyEncoding)
	r.Value, err2 = decodeBytes(j.Value, j.ValueEncoding)
	err = errors.Join(err, err2)
	for _, h := range j.Headers {
		key, keyErr := decodeBytes(&h.Key, h.KeyEncoding)
		value, valueErr := decodeBytes(h.Value, h.Encoding)
		err = errors.Join(err, keyErr, valueErr)
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(key), Value: value})
	}
	return r, err
}

// Checksum returns the checksums of the bytes and of the JSON of a key or a value.
func Checksum(data, text []byte) string {
	return fmt.Sprintf("%08x-%08x", crc32.ChecksumIEEE(data), crc32.ChecksumIEEE(text))
}

// Edited reports which forms of a key or a value differ from those that a [Checksum] was made of. Without one, the JSON counts as edited.
func Edited(checksum string, data, text []byte) (isDataEdited, isTextEdited bool) {
	ofData, ofText, _ := strings.Cut(Checksum(data, text), "-")
	return checksum != "" && (data == nil || !strings.HasPrefix(checksum, ofData)), !strings.HasSuffix(checksum, ofText)
}
