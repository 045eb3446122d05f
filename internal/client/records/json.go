package records

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"hash/crc32"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// JSON is a record as consume -o json writes it, one per line, and as produce --json reads it. A key, a value or a header
// has one form that may be edited: its text, or its JSON if it has a schema. Other bytes are in base64, with a checksum.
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

	// A checksum is that of the bytes. If there is JSON, a hyphen and its checksum follow. A line need not have them.
	KeyChecksum   string `json:"keyChecksum,omitempty"`
	ValueChecksum string `json:"valueChecksum,omitempty"`

	PartitionCount int32 `json:"partitionCount,omitempty"` // of Topic
	// OriginalKeyChecksum is that of the key for which Partition was chosen. A line need not have it.
	OriginalKeyChecksum string `json:"originalKeyChecksum,omitempty"`

	Transaction Outcome `json:"transaction,omitempty"`
	Codec       uint8   `json:"codec,omitempty"` // only in a backup: as in the attributes of the record's batch
}

// HeaderJSON is a header of a [JSON] record.
type HeaderJSON struct {
	Key         string  `json:"key"`
	KeyEncoding string  `json:"keyEncoding,omitempty"`
	Value       *string `json:"value"`
	Encoding    string  `json:"encoding,omitempty"`
	KeyChecksum string  `json:"keyChecksum,omitempty"`
	Checksum    string  `json:"checksum,omitempty"`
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

// NewJSON describes a record for a file that is not meant to be edited: all UTF-8 is text, and nothing has a checksum.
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

func appendChecksum(b, data []byte) []byte {
	return hex.AppendEncode(b, binary.BigEndian.AppendUint32(make([]byte, 0, 4), crc32.ChecksumIEEE(data)))
}

// appendKeyChecksum tells a null key from an empty one, because partitioners do so too.
func appendKeyChecksum(b, key []byte) []byte {
	if key == nil {
		return append(b, "none"...)
	}
	return appendChecksum(b, key)
}

// IsNewKey reports whether key differs from the key that the record had when it was consumed. Without a checksum it does not.
func (j *JSON) IsNewKey(key []byte) bool {
	return j.OriginalKeyChecksum != "" && j.OriginalKeyChecksum != string(appendKeyChecksum(nil, key))
}

// IsEdited reports whether keyJson or valueJson differs from what its checksum was made of. Without one, it counts as edited.
func IsEdited(checksum string, text []byte) bool {
	return !strings.HasSuffix(checksum, string(appendChecksum([]byte("-"), text)))
}
