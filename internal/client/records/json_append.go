package records

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
)

// Decoded is a key or a value as JSON, with the schema that the record names. The zero value stands for data that is not decoded.
type Decoded struct {
	JSON       []byte // on one line
	SchemaID   int
	SchemaGUID string
}

// AppendJSON appends a consumed record as one line in the form of [JSON]. It is several times as fast as package json.
// partitionCount is that of the record's topic, or 0 to leave out the fields by which produce checks the partition.
func AppendJSON(b []byte, r *kgo.Record, partitionCount int32, key, value Decoded) []byte {
	b = appendString(append(b, `{"topic":`...), []byte(r.Topic))
	b = strconv.AppendInt(append(b, `,"partition":`...), int64(r.Partition), 10)
	b = strconv.AppendInt(append(b, `,"offset":`...), r.Offset, 10)
	b = strconv.AppendInt(append(b, `,"timestamp":`...), r.Timestamp.UnixMilli(), 10)
	if outcome := OutcomeOf(r); outcome != Committed {
		b = appendString(append(b, `,"transaction":`...), []byte(outcome))
	}
	switch r.Attrs.TimestampType() {
	case 0:
		b = append(b, `,"timestampType":"CreateTime"`...)
	case 1:
		b = append(b, `,"timestampType":"LogAppendTime"`...)
	}
	b = key.appendBytes(append(b, `,"key":`...), r.Key, hasHeader(r, schemaid.KeyHeader), "keyEncoding", "keyChecksum")
	b = value.appendBytes(append(b, `,"value":`...), r.Value, hasHeader(r, schemaid.ValueHeader), "valueEncoding", "valueChecksum")
	before := `,"headers":[{"key":`
	for _, h := range r.Headers {
		b = Decoded{}.appendBytes(append(b, before...), []byte(h.Key), false, "keyEncoding", "keyChecksum")
		b = Decoded{}.appendBytes(append(b, `,"value":`...), h.Value, false, "encoding", "checksum")
		before = `},{"key":`
	}
	if len(r.Headers) > 0 {
		b = append(b, "}]"...)
	}
	b = key.appendFields(b, "key")
	b = value.appendFields(b, "value")
	if partitionCount > r.Partition {
		b = strconv.AppendInt(append(b, `,"partitionCount":`...), int64(partitionCount), 10)
	}
	if partitionCount > 0 {
		b = append(appendKeyChecksum(append(b, `,"originalKeyChecksum":"`...), r.Key), '"')
	}
	return append(b, "}\n"...)
}

func (d Decoded) appendFields(b []byte, name string) []byte {
	switch {
	case d.JSON == nil:
		return b
	case d.SchemaGUID != "":
		b = fmt.Appendf(b, `,"%sSchemaGuid":%q`, name, d.SchemaGUID)
	case d.SchemaID != 0:
		b = fmt.Appendf(b, `,"%sSchemaId":%d`, name, d.SchemaID)
	}
	return fmt.Appendf(b, `,"%sJson":%s`, name, d.JSON)
}

func hasHeader(r *kgo.Record, key string) bool {
	return slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == key })
}

// appendBytes appends a text, or else base64 with its fields. Data with a schema is never a text, even if it looks like one.
func (d Decoded) appendBytes(b, data []byte, hasSchemaHeader bool, encodingField, checksumField string) []byte {
	switch {
	case data == nil:
		return append(b, "null"...)
	case d.JSON == nil && !hasSchemaHeader && isTextInLine(data):
		return appendString(b, data)
	}
	b = base64.StdEncoding.AppendEncode(append(b, '"'), data)
	b = append(append(b, `","`...), encodingField...)
	b = append(append(b, `":"base64","`...), checksumField...)
	b = appendChecksum(append(b, `":"`...), data)
	if d.JSON != nil {
		b = appendChecksum(append(b, '-'), d.JSON)
	}
	return append(b, '"')
}

// isTextInLine is [IsText], and also takes two usual texts with control characters: FIX messages, and logs with ANSI colors.
func isTextInLine(data []byte) bool {
	if bytes.HasPrefix(data, []byte("8=FIX")) {
		return utf8.Valid(data)
	}
	for {
		text, rest, hasEscape := bytes.Cut(data, []byte("\x1b["))
		if isText := IsText(text); !isText || !hasEscape {
			return isText
		}
		if data = bytes.TrimLeft(rest, "0123456789;"); !bytes.HasPrefix(data, []byte("m")) {
			return false
		}
	}
}

// JSONBytes estimates the size that AppendJSON needs for a key or a value, without its quotes.
func JSONBytes(data []byte) (size int) {
	if !isTextInLine(data) {
		return base64.StdEncoding.EncodedLen(len(data))
	}
	for _, c := range data {
		size += int(escapes[c][7])
	}
	return size
}

// escapes has for each byte what stands for it in a string of JSON: up to six bytes, and their count in the last place.
var escapes = func() (all [256][8]byte) {
	const named, names, digits = "\"\\\n\r\t", `"\nrt`, "0123456789abcdef"
	for c := range all {
		all[c] = [8]byte{byte(c), 7: 1}
		if i := strings.IndexByte(named, byte(c)); i >= 0 {
			all[c] = [8]byte{'\\', names[i], 7: 2}
		} else if c < ' ' {
			all[c] = [8]byte{'\\', 'u', '0', '0', digits[c>>4], digits[c&15], 7: 6}
		}
	}
	return all
}()

// appendString appends valid UTF-8 as a string of JSON. Its loop has no branch, because values are often JSON with many quotes.
func appendString(b, text []byte) []byte {
	const pieceBytes = 64
	var out [8*pieceBytes + 8]byte
	b = append(b, '"')
	for len(text) > 0 {
		piece, end := text[:min(len(text), pieceBytes)], uint(0)
		for _, c := range piece {
			*(*[8]byte)(out[end%(8*pieceBytes):]) = escapes[c] // the remainder only spares the check of the bounds
			end += uint(escapes[c][7])
		}
		b, text = append(b, out[:end]...), text[len(piece):]
	}
	return append(b, '"')
}
