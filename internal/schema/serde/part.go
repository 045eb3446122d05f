package serde

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
)

// The headers in which Confluent's serializers can name the schema of a record's key and of its value.
const (
	KeyHeader   = schemaid.KeyHeader
	ValueHeader = schemaid.ValueHeader
)

const idBytes = schemaid.PrefixBytes

// Name names a schema by its id or by its GUID. The zero value names none.
type Name struct {
	ID   int
	GUID string // as the registry writes it, with hyphens
}

// String returns the id or the GUID.
func (n Name) String() string {
	if n.GUID != "" {
		return n.GUID
	}
	return strconv.Itoa(n.ID)
}

// Part is the key or the value of a record, with the schema that the record names for it.
type Part struct {
	Data   []byte // as it is in the record
	Schema Name

	isInHeader bool
	index      []byte // what follows the name in the header: for Protobuf, the path to the message's type
}

// Prefixed returns the Part of data whose record has no headers. Other binary data can look by chance as if it began with an id.
func Prefixed(data []byte) Part {
	return Part{Data: data, Schema: Name{ID: int(schemaid.ParsePrefix(data).ID)}}
}

// KeyOf returns the key of a record.
func KeyOf(r *kgo.Record) Part { return NewPart(r.Key, lastHeader(r, KeyHeader)) }

// ValueOf returns the value of a record.
func ValueOf(r *kgo.Record) Part { return NewPart(r.Value, lastHeader(r, ValueHeader)) }

// SchemaHeaders returns the headers of a record that KeyOf and ValueOf use, in a new slice.
func SchemaHeaders(r *kgo.Record) (headers []kgo.RecordHeader) {
	for _, key := range [...]string{KeyHeader, ValueHeader} {
		if value := lastHeader(r, key); value != nil {
			headers = append(headers, kgo.RecordHeader{Key: key, Value: value})
		}
	}
	return headers
}

func lastHeader(r *kgo.Record, key string) []byte {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == key {
			return h.Value
		}
	}
	return nil
}

// NewPart returns a key or a value. header is the value of the record's last KeyHeader or ValueHeader, or nil. As in Confluent's
// deserializer for Java, the start of the data counts only without one.
func NewPart(data, header []byte) Part {
	if header == nil || data == nil {
		return Prefixed(data)
	}
	p := Part{Data: data, isInHeader: true}
	p.Schema, p.index = ParseHeader(header)
	return p
}

// ParseHeader returns the schema that the value of a KeyHeader or a ValueHeader names, and the bytes after the name.
func ParseHeader(value []byte) (name Name, rest []byte) {
	found, rest := schemaid.ParseHeader(value)
	if rest != nil && found.ID == 0 {
		return Name{GUID: schemaid.FormatGUID(found.GUID)}, rest
	}
	return Name{ID: int(found.ID)}, rest
}

// HasSchema reports whether the record names a schema for the part.
func (p Part) HasSchema() bool { return p.Schema != Name{} }

// MayBeLong reports whether Kafka's LongSerializer may have written the part. From 2^24 on, its numbers begin like an id.
func (p Part) MayBeLong() bool { return len(p.Data) == 8 && !p.isInHeader }

// body returns what follows the name of the schema. For Protobuf it begins with the path to the message's type.
func (p Part) body(isProtobuf bool) []byte {
	switch {
	case !p.isInHeader:
		return p.Data[idBytes:]
	case isProtobuf:
		return slices.Concat(p.index, p.Data)
	}
	return p.Data
}
