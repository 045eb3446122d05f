package cli

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// masks implements `copy --mask`: it replaces parts of records with values that reveal nothing about the originals. Within
// one run, equal values get equal replacements, so related records stay related.
type masks struct {
	key   [32]byte // random HMAC key from which the replacements are derived
	masks []mask
}

// mask is a part of a record: the whole key or value, a header, or a field of a JSON document.
type mask struct {
	text   string
	part   string   // key, value or header
	header string   // name of the header
	path   []string // path of the field in the document; empty masks the whole part
	found  int      // number of times that the mask has matched
}

// parseMasks parses the values of --mask, such as "value", "key.id", "value.customer.email" or "header.NAME".
func parseMasks(texts []string) (*masks, error) {
	m := &masks{}
	rand.Read(m.key[:])
	for _, text := range texts {
		part, rest, hasRest := strings.Cut(text, ".")
		switch {
		case part == "header" && rest != "":
			m.masks = append(m.masks, mask{text: text, part: part, header: rest})
		case (part == "key" || part == "value") && !hasRest:
			m.masks = append(m.masks, mask{text: text, part: part})
		case (part == "key" || part == "value") && !strings.Contains("."+rest+".", ".."):
			m.masks = append(m.masks, mask{text: text, part: part, path: strings.Split(rest, ".")})
		default:
			return nil, badUsage("--mask %s: want value, key, value.FIELD.FIELD, key.FIELD or header.NAME", text)
		}
	}
	return m, nil
}

// apply masks a record in place. It returns an error if a field is to be masked in a key or value that is not JSON, because
// the sensitive data might otherwise be copied unmasked.
func (m *masks) apply(r *kgo.Record) error {
	for i := range m.masks {
		k := &m.masks[i]
		part := &r.Value
		switch k.part {
		case "header":
			for j := range r.Headers {
				if r.Headers[j].Key == k.header {
					r.Headers[j].Value = []byte(m.word(r.Headers[j].Value))
					k.found++
				}
			}
			continue
		case "key":
			part = &r.Key
		}
		if *part == nil {
			continue // null stays null, so a tombstone remains a tombstone
		}
		if len(k.path) == 0 {
			*part = []byte(m.word(*part))
			k.found++
			continue
		}
		document, err := decodeDocument(*part)
		if err != nil {
			return fmt.Errorf("the %s at offset %d of %s-%d is not JSON, so %s cannot be masked in it (--mask %s masks all of it): %w",
				k.part, r.Offset, r.Topic, r.Partition, strings.Join(k.path, "."), k.part, err)
		}
		found, err := m.field(document, k.path)
		if err != nil {
			return fmt.Errorf("%s cannot be masked at offset %d of %s-%d: %w", k.text, r.Offset, r.Topic, r.Partition, err)
		}
		if found {
			k.found++
		}
		var b bytes.Buffer
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false)
		if err := e.Encode(document); err != nil {
			return err
		}
		*part = bytes.TrimSuffix(b.Bytes(), []byte("\n"))
	}
	return nil
}

// unused returns the first mask that matched no record. Its name may be misspelled, in which case the data that it should
// have hidden is in the copy.
func (m *masks) unused() string {
	for _, k := range m.masks {
		if k.found == 0 {
			return k.text
		}
	}
	return ""
}

func decodeDocument(b []byte) (document any, err error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if err := d.Decode(&document); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON document")
	}
	return document, nil
}

// field masks the field at path within v, descending into every element of any arrays along the path. It reports whether the
// field was found. It returns an error if a string along the path looks like an embedded JSON document that contains the
// field.
func (m *masks) field(v any, path []string) (found bool, err error) {
	switch v := v.(type) {
	case string:
		if strings.Contains(v, `"`+path[0]) {
			return false, fmt.Errorf("the field %s is inside of a string; mask all of that string", path[0])
		}
	case []any:
		for _, e := range v {
			here, err := m.field(e, path)
			if err != nil {
				return false, err
			}
			found = found || here
		}
	case map[string]any:
		inner, ok := v[path[0]]
		switch {
		case !ok:
			return false, nil
		case len(path) > 1:
			return m.field(inner, path[1:])
		}
		v[path[0]] = m.value(inner)
		return true, nil
	}
	return found, nil
}

// value returns a replacement for v that has the same JSON type.
func (m *masks) value(v any) any {
	switch v := v.(type) {
	case string:
		return m.word([]byte(v))
	case json.Number:
		return json.Number(fmt.Sprint(m.number(v.String())))
	case bool:
		return false
	case []any:
		for i := range v {
			v[i] = m.value(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = m.value(v[name])
		}
	}
	return v
}

// number returns the replacement of a number. Distinct integers must stay distinct, because compaction keeps only one record
// per key. A 32-bit integer maps to another 32-bit integer with the same sign; a larger integer maps to a 53-bit one.
func (m *masks) number(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 32)
	switch {
	case strings.ContainsAny(text, ".eE"):
		return int64(binary.BigEndian.Uint32(m.digest([]byte(text))) % 1_000_000)
	case err != nil:
		return 1<<52 | int64(binary.BigEndian.Uint64(m.digest([]byte(text)))>>12)
	case n < 0:
		return ^int64(m.permute(uint32(^n)))
	}
	return int64(m.permute(uint32(n)))
}

// permute is a permutation of the 31-bit numbers. It applies a 32-bit Feistel network repeatedly until the result fits in 31
// bits.
func (m *masks) permute(n uint32) uint32 {
	for {
		for round := range byte(4) {
			n = n<<16 | (n>>16 ^ uint32(binary.BigEndian.Uint16(m.digest([]byte{round, byte(n >> 8), byte(n)}))))
		}
		if n < 1<<31 {
			return n
		}
	}
}

func (m *masks) word(b []byte) string { return "masked-" + hex.EncodeToString(m.digest(b)[:8]) }

func (m *masks) digest(b []byte) []byte {
	h := hmac.New(sha256.New, m.key[:])
	h.Write(b)
	return h.Sum(nil)
}
