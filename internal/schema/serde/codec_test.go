package serde

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

func codecOf(t testing.TB, kind sr.SchemaType, text string) *Codec {
	t.Helper()
	c, err := newCodec(7, sr.Schema{Type: kind, Schema: text}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

const (
	header = "\x00\x00\x00\x00\x07"
	list   = `{"type":"record","name":"L","namespace":"x","fields":[{"name":"n","type":"int","default":3},{"name":"next","type":["null","L"],"default":null}]}`
	order  = `syntax="proto3"; package shop; import "google/protobuf/any.proto";
		message Order { int32 id = 1; repeated Order parts = 2; google.protobuf.Any extra = 3; repeated bool flags = 4; }
		message Other { message Inner { string s = 1; } }`
)

func TestDataAndJSON(t *testing.T) {
	for _, tt := range []struct {
		kind                  sr.SchemaType
		schema, message, text string
		wire                  string // hex
		back                  string // if it is not text
	}{
		// The first three are the examples of Avro's specification.
		{kind: sr.TypeAvro, schema: `{"type":"record","name":"t","fields":[{"name":"a","type":"long"},{"name":"b","type":"string"}]}`,
			text: `{"a":27,"b":"foo"}`, wire: "3606666f6f"},
		{kind: sr.TypeAvro, schema: `{"type":"array","items":"long"}`, text: `[3,27]`, wire: "04063600"},
		{kind: sr.TypeAvro, schema: `["null","string"]`, text: `{"string":"a"}`, wire: "020261"},
		{kind: sr.TypeAvro, schema: `["null","double","string"]`, text: `"NaN"`, wire: "04064e614e", back: `{"string":"NaN"}`},
		{kind: sr.TypeAvro, schema: `"long"`, text: `-9223372036854775808`, wire: "ffffffffffffffffff01"},
		{kind: sr.TypeAvro, schema: `"float"`, text: `0.1`, wire: "cdcccc3d"},
		{kind: sr.TypeAvro, schema: `"double"`, text: `"-Infinity"`, wire: "000000000000f0ff"},
		{kind: sr.TypeAvro, schema: `"bytes"`, text: `"\u0000ÿ"`, wire: "0400ff"},
		{kind: sr.TypeAvro, schema: `{"type":"map","values":{"type":"enum","name":"E","symbols":["A","B"]}}`, text: `{"é":"B"}`, wire: "0204c3a90200"},
		{kind: sr.TypeAvro, schema: list, text: `{"next":{"n":1}}`, wire: "06020200", back: `{"n":3,"next":{"x.L":{"n":1,"next":null}}}`},
		{kind: sr.TypeJSON, schema: `{"required":["a"]}`, text: `{ "a": 1 }`, wire: "7b2261223a317d", back: `{"a":1}`},
		{kind: sr.TypeProtobuf, schema: order, text: `{"id":150}`, wire: "00089601", back: `{"id":150,"parts":[],"flags":[]}`},
		{kind: sr.TypeProtobuf, schema: order, message: "Other.Inner", text: `{"s":"a"}`, wire: "0402000a0161"},
		{kind: sr.TypeProtobuf, schema: order, text: `{"id":0,"parts":[],"extra":{"@type":"/shop.Other"},"flags":[]}`, wire: "001a0d0a0b2f73686f702e4f74686572"},
	} {
		c := codecOf(t, tt.kind, tt.schema)
		data, err := c.Encode([]byte(tt.text), tt.message)
		if want := hex.EncodeToString([]byte(header)) + tt.wire; err != nil || hex.EncodeToString(data) != want {
			t.Errorf("%s: %x, %v, want %s", tt.text, data, err, want)
			continue
		}
		if tt.back == "" {
			tt.back = tt.text
		}
		if text, err := c.Decode(Prefixed(data), MaxBytes); err != nil || string(text) != tt.back {
			t.Errorf("%s comes back as %s, %v", tt.text, text, err)
		}
		if _, err := c.Decode(Prefixed(data), len(tt.back)-1); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s with one byte less: %v", tt.text, err)
		}
		if text, err := c.Decode(Prefixed(data[:len(data)-1]), MaxBytes); err == nil {
			t.Errorf("%s without its last byte is %s", tt.text, text)
		}
	}
}

func TestDataThatDoesNotMatchSchemaIsRejected(t *testing.T) {
	for _, tt := range []struct {
		kind               sr.SchemaType
		schema, text, want string
	}{
		{sr.TypeAvro, list, `{"next":{"n":2147483648}}`, "not a valid int (at /next/n)"},
		{sr.TypeAvro, list, `{"m":1}`, `no field "m"`},
		{sr.TypeAvro, `{"type":"fixed","name":"F","size":2}`, `"a"`, "not a valid F"},
		{sr.TypeAvro, `"bytes"`, `"€"`, "not a valid bytes"},
		{sr.TypeProtobuf, order, `{"name":1}`, "unknown field"},
		{sr.TypeJSON, `{"properties":{"a":{"items":{"type":"integer"}}}}`, `{"a":[1,1.5]}`, `"type" (at /a/1)`},
		{sr.TypeJSON, `{"unevaluatedProperties":false}`, `{}`, "cannot be checked"},
		{sr.TypeJSON, `{"not":{"pattern":"(?=a)"}}`, `"b"`, "cannot be checked"},
	} {
		if _, err := codecOf(t, tt.kind, tt.schema).Encode([]byte(tt.text), ""); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %s", tt.text, err, tt.want)
		}
	}
}

func TestWorkForOneRecordIsBounded(t *testing.T) {
	many := string(binary.AppendVarint(nil, 200_000))
	for name, tt := range map[string]struct {
		kind         sr.SchemaType
		schema, data string
	}{
		"values without bytes": {sr.TypeAvro, `{"type":"array","items":"null"}`, many + "\x00"},
		"depth":                {sr.TypeAvro, list, strings.Repeat("\x00\x02", 300) + "\x00\x00"},
		"escapes":              {sr.TypeAvro, `"string"`, many + strings.Repeat("\x01", 200_000)},
		"empty messages":       {sr.TypeProtobuf, order, "\x00" + strings.Repeat("\x12\x00", 50_000)},
		"packed values":        {sr.TypeProtobuf, order, "\x00\x22" + string(binary.AppendUvarint(nil, 200_000)) + strings.Repeat("\x01", 200_000)},
	} {
		if _, err := codecOf(t, tt.kind, tt.schema).Decode(Prefixed([]byte(header+tt.data)), 1<<20); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// Each level has the next one twice.
	record, choice := `"null"`, `"20":false`
	for i := 19; i >= 0; i-- {
		next := fmt.Sprintf(`"R%d","default":{}`, i+1)
		first := record + `,"default":{}`
		if i == 19 {
			first, next = `"null","default":null`, `"null","default":null`
		}
		record = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s},{"name":"b","type":%s}]}`, i, first, next)
		choice += fmt.Sprintf(`,"%d":{"anyOf":[{"$ref":"#/$defs/%d"},{"$ref":"#/$defs/%[2]d"}]}`, i, i+1)
	}
	for _, c := range []*Codec{codecOf(t, sr.TypeAvro, record),
		codecOf(t, sr.TypeJSON, `{"$ref":"#/$defs/0","$defs":{`+choice+`}}`), codecOf(t, sr.TypeJSON, `{"$ref":"#"}`)} {
		if _, err := c.Encode([]byte(`{}`), ""); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: %v", c.Type, err)
		}
	}
}

func TestHeaderNamesTheSchema(t *testing.T) {
	const guid, written = "\x010123456789abcdef", "30313233-3435-3637-3839-616263646566"
	for _, tt := range []struct {
		headers [][]byte
		want    Name
	}{
		{nil, Name{ID: 7}},
		{[][]byte{nil}, Name{ID: 7}},
		{[][]byte{[]byte(guid)}, Name{GUID: written}},
		{[][]byte{[]byte(guid), {0, 0, 0, 0, 9}}, Name{ID: 9}},
		{[][]byte{[]byte(guid[:16])}, Name{}},
	} {
		r := &kgo.Record{Key: []byte(header), Value: []byte(header)}
		for _, value := range tt.headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: ValueHeader, Value: value})
		}
		if key, value := KeyOf(r).Schema, ValueOf(r).Schema; key.ID != 7 || value != tt.want {
			t.Errorf("%q: the key has %v and the value %v, want %v", tt.headers, key, value, tt.want)
		}
	}

	// For Protobuf, the header also names the message.
	c := codecOf(t, sr.TypeProtobuf, order)
	part := func(index, data string) Part {
		return ValueOf(&kgo.Record{Value: []byte(data), Headers: []kgo.RecordHeader{{Key: ValueHeader, Value: []byte(header + index)}}})
	}
	if text, err := c.Decode(part("\x04\x02\x00", "\x0a\x01a"), MaxBytes); string(text) != `{"s":"a"}` {
		t.Errorf("%s, %v", text, err)
	}
	if data, err := c.Replace(part("\x00", ""), []byte(`{"id":1}`)); string(data) != "\x08\x01" {
		t.Errorf("%x, %v", data, err)
	}
}

func TestLargeSchemaIsNotHeldBetweenConversions(t *testing.T) {
	c := codecOf(t, sr.TypeAvro, `{"type":"int","a":"`+strings.Repeat("a", maxHeldBytes)+`"}`)
	for range 2 {
		if text, err := c.Decode(Prefixed([]byte(header+"\x02")), MaxBytes); string(text) != "1" {
			t.Errorf("%s, %v", text, err)
		}
		runtime.GC()
		if c.held != nil || c.cached.Value() != nil {
			t.Error("the parsed schema is still in memory")
		}
	}
}

func TestLargeValidatorIsNotHeldBetweenConversions(t *testing.T) {
	for schema, want := range map[string]bool{
		`{"properties":{"id":{"type":"integer"}}}`:                true,
		`{"allOf":[{}` + strings.Repeat(`,{}`, 100) + `]}`:        false,
		`{"$ref":"https://json-schema.org/draft/2020-12/schema"}`: false,
	} {
		c := codecOf(t, sr.TypeJSON, schema)
		for range 2 {
			if _, err := c.Encode([]byte(`{}`), ""); err != nil {
				t.Fatalf("%.60s: %v", schema, err)
			}
			runtime.GC()
			if got := c.held != nil || c.cached.Value() != nil; got != want {
				t.Errorf("%.60s: in memory: %t, want %t", schema, got, want)
			}
		}
	}
}

// Data may be rejected. If it is not, its JSON stands for data with the same JSON.
func FuzzDecode(f *testing.F) {
	codecs := []*Codec{codecOf(f, sr.TypeAvro, list), codecOf(f, sr.TypeProtobuf, order)}
	f.Add([]byte("\x06\x02\x02\x00"))
	f.Add([]byte("\x00\x08\x96\x01\x12\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, c := range codecs {
			text, err := c.Decode(Prefixed(append([]byte(header), data...)), MaxBytes)
			if err != nil || (c.Type == sr.TypeProtobuf && data[0] != 0) {
				continue
			}
			written, err := c.Encode(text, "")
			if errors.Is(err, ErrTooLarge) {
				continue
			}
			if again, _ := c.Decode(Prefixed(written), MaxBytes); !bytes.Equal(again, text) {
				t.Fatalf("%s comes back as %s, %v", text, again, err)
			}
		}
	})
}

func TestLongsCostFewRequests(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if r.URL.Path == "/schemas/ids/7" {
			fmt.Fprint(w, `{"schema":"\"long\""}`)
		} else {
			http.Error(w, `{"error_code":40403}`, http.StatusNotFound)
		}
	}))
	defer server.Close()
	registry, err := sr.NewClient(sr.URLs(server.URL))
	if err != nil {
		t.Fatal(err)
	}
	schemas := NewReadableSchemas(registry)
	for n := range uint64(3000) {
		key := binary.BigEndian.AppendUint64(nil, (n+1)*0x9e3779b97f4a7c15>>11)
		if _, err := schemas.CodecOf(t.Context(), Prefixed(key)); !errors.Is(err, ErrLong) {
			t.Fatal(err)
		}
	}
	if _, err := schemas.CodecOf(t.Context(), Prefixed([]byte(header+"\x80\x80\x01"))); err != nil || requests.Load() > 40 {
		t.Errorf("%d requests; a key with a schema: %v", requests.Load(), err)
	}
}
