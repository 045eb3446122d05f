// Package recordjson formats the records of the brokers' internal logs as JSON, the way Apache Kafka's kafka-dump-log.sh
// shows them. Their fields are defined in tables_gen.go. The package keeps no state.
package recordjson

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"

	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// Family is the kind of log that records are in.
type Family uint8

// The families of records.
const (
	Groups       Family = iota // __consumer_offsets
	Transactions               // __transaction_state
	Shares                     // __share_group_state
	Metadata                   // __cluster_metadata
	Control                    // control records in __cluster_metadata
	member                     // subscriptions and assignments of the members of a classic group
)

// definitionID identifies a message definition: the key or the value of one record type.
type definitionID struct {
	family Family
	kind   int16
	key    bool
}

// ErrUnknown says that no record has this type.
var ErrUnknown = errors.New("unknown type of record")

// Append appends the key or the value of a record to dst as JSON. b holds the bytes that follow the type and version.
func Append(dst []byte, family Family, kind int16, key bool, version int16, b []byte) ([]byte, error) {
	m, ok := records[definitionID{family: family, kind: kind, key: key}]
	if !ok {
		return dst, ErrUnknown
	}
	r := protocol.NewReader(b)
	w := writer{version: version, flexible: version >= m.Flexible}
	out := w.writeStruct(dst, &r, m.Fields)
	if w.err == nil {
		w.err = r.Err()
	}
	if w.err != nil {
		return dst, fmt.Errorf("%s version %d: %w", m.Name, version, w.err)
	}
	return out, nil
}

// MetadataName returns the name of a metadata record type as Apache Kafka prints it, such as TOPIC_RECORD.
func MetadataName(kind int16) string {
	var s strings.Builder
	for i, c := range records[definitionID{family: Metadata, kind: kind, key: false}].Name {
		if i > 0 && unicode.IsUpper(c) {
			s.WriteByte('_')
		}
		s.WriteRune(unicode.ToUpper(c))
	}
	return s.String()
}

// writer decodes a message of one version and writes it as JSON.
type writer struct {
	version  int16
	flexible bool
	err      error // first error in decoding a tagged field
	// fromConsumers is true if the classic group has the protocol type "consumer", so that the subscriptions and assignments
	// of its members can be decoded.
	fromConsumers bool
}

// writeStruct writes a struct. Tagged fields are written in the order of the definition, not in the order on the wire.
func (w *writer) writeStruct(dst []byte, r *protocol.Reader, fields []schema.Field) []byte {
	texts := make([][]byte, len(fields))
	for i := range fields {
		if f := &fields[i]; f.Versions.Contain(w.version) && !f.Tagged.Contain(w.version) {
			texts[i] = w.writeField(r, f)
		}
	}
	if w.flexible {
		for n := r.TagCount(); n > 0 && r.Err() == nil; n-- {
			tag, value := r.Tag()
			for i := range fields {
				if f := &fields[i]; f.Tagged.Contain(w.version) && uint32(f.Tag) == tag {
					texts[i] = w.writeField(&value, f)
				}
			}
			if w.err == nil {
				w.err = value.Err()
			}
		}
	}
	dst = append(dst, '{')
	first := true
	for i, text := range texts {
		if text == nil {
			continue
		}
		if !first {
			dst = append(dst, ',')
		}
		first = false
		name := fields[i].Name
		dst = append(AppendString(dst, strings.ToLower(name[:1])+name[1:]), ':')
		dst = append(dst, text...)
	}
	return append(dst, '}')
}

func (w *writer) writeField(r *protocol.Reader, f *schema.Field) []byte {
	nullable := f.Nullable.Contain(w.version)
	if !f.Array {
		return w.value(nil, r, f, nullable)
	}
	n := r.NullableArrayLength(w.flexible, 1)
	if n < 0 {
		return []byte("null")
	}
	dst := []byte{'['}
	for i := 0; i < n && r.Err() == nil; i++ {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = w.value(dst, r, f, false)
	}
	return append(dst, ']')
}

func (w *writer) value(dst []byte, r *protocol.Reader, f *schema.Field, nullable bool) []byte {
	switch f.Kind {
	case schema.Bool:
		return strconv.AppendBool(dst, r.Bool())
	case schema.Int8:
		if f.Name == "TransactionStatus" {
			return AppendString(dst, txn.State(r.Int8()).String())
		}
		return strconv.AppendInt(dst, int64(r.Int8()), 10)
	case schema.Int16:
		return strconv.AppendInt(dst, int64(r.Int16()), 10)
	case schema.Uint16:
		return strconv.AppendInt(dst, int64(uint16(r.Int16())), 10)
	case schema.Int32:
		return strconv.AppendInt(dst, int64(r.Int32()), 10)
	case schema.Uint32:
		return strconv.AppendInt(dst, int64(uint32(r.Int32())), 10)
	case schema.Int64:
		return strconv.AppendInt(dst, r.Int64(), 10)
	case schema.Float64:
		return append(dst, config.JavaDouble(math.Float64frombits(uint64(r.Int64())))...)
	case schema.UUID:
		return AppendString(dst, r.UUID().String())
	case schema.Struct:
		if nullable && r.Int8() < 0 {
			return append(dst, "null"...)
		}
		return w.writeStruct(dst, r, f.Fields)
	case schema.String:
		s := r.NullableString(w.flexible)
		if s == nil {
			return append(dst, "null"...)
		}
		if f.Name == "protocolType" {
			w.fromConsumers = string(s) == "consumer"
		}
		return AppendString(dst, string(s))
	}
	b := r.NullableBytes(w.flexible)
	if b == nil {
		return append(dst, "null"...)
	}
	if kind, ok := map[string]int16{"subscription": 0, "assignment": 1}[f.Name]; ok && w.fromConsumers && len(b) >= 2 {
		if out, err := Append(dst, member, kind, false, int16(binary.BigEndian.Uint16(b)), b[2:]); err == nil {
			return out
		}
	}
	return AppendString(dst, base64.StdEncoding.EncodeToString(b))
}

// AppendString writes a string as Apache's JSON library does: only what JSON demands is escaped.
func AppendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for _, c := range s {
		if at := strings.IndexRune("\"\\\b\f\n\r\t", c); at >= 0 {
			dst = append(dst, '\\', `"\bfnrt`[at])
		} else if c < ' ' {
			dst = fmt.Appendf(dst, `\u%04X`, c)
		} else {
			dst = append(dst, string(c)...)
		}
	}
	return append(dst, '"')
}
