package condition

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/avro"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/protobuf"
)

const order = ` { "id":9007199254740993, "price" : 20.50,"total":"900","paid":true,"note":null,"a\u0062":"x\"]}\\","empty":[ ],
	"customer":{"city":"Tromsø"},"items":[{"name":"cups","n":2},{"name":"green tea","n":1}],"tags":["new",7]} `

func outcome(text, data string, schema document.Type) string {
	c, err := Parse(text)
	if err != nil {
		return "rejected"
	}
	e := Evaluator{Decode: func(r *kgo.Record, isValue bool) ([]byte, document.Type, error) {
		if isValue && schema != nil {
			return r.Value, schema, nil
		}
		return nil, nil, nil
	}}
	headers := []kgo.RecordHeader{{Key: "x-try", Value: []byte("1")}, {Key: "x-try", Value: []byte("10")}, {Key: "flag"}}
	matches, err := e.Test(c, &kgo.Record{Key: []byte("order-7"), Value: []byte(data), Offset: 5, Headers: headers})
	if err != nil {
		return "untested"
	}
	return strconv.FormatBool(matches)
}

func TestConditions(t *testing.T) {
	for want, conditions := range map[string][]string{
		"true": {`value.customer.city == "Tromsø" and value.price == 20.5`, `value.id == 9007199254740993`, `value.price < 20.500000000000000001`,
			`value.total < 1000`, `value.paid`, `!value.missing`, `value.note == null`, `value.a?.b.c == nil`, `value.missing != 1`, `value.ab == 'x"]}\\'`,
			`any(value.items, .name contains "tea" && .n == 1)`, `all(value.items, .n > 0)`, `none(value.tags, # == "old")`, `7 in value.tags`,
			`value.items[-1].n == 1`, `len(value.empty) == 0`, `"note" in value`, `"flag" in headers`, `headers["x-try"] > 9`, `key matches "r-\\d$"`,
			`upper(key) startsWith "ORDER"`, `offset not in [1, 2]`, `value.price * 3 - 0.1 == 61.4`, `value.id % 2 == 1`, `4 < offset < 6`,
			`key.id == 1 || value.paid`, `(value.note ?? 3) == 3`, `value contains "cups"`},
		"false": {`value.id == 9007199254740992`, `value.missing > 1`, `value.missing contains ""`, `key == 7`, `key.id == 1 && false`,
			`key matches "^7"`, `value.items[2].n == 1`},
		"untested": {`key.id != 1`, `!(key > 1)`, `value.items.name == "cups"`, `value.price`, `value.customer == "x"`, `1 / 0 == 1`},
		"rejected": {``, `status = PAID and amount > 5`, `value.status == PAID`, `key == "a" || "b"`, `1 in 1..9`, `repeat(key, 9) == ""`,
			`key matches "a)(b"`, `key matches value`, `let a = 1; a == 1`},
	} {
		for _, text := range conditions {
			if got := outcome(text, order, nil); got != want {
				t.Errorf("%s is %s, not %s", text, got, want)
			}
		}
	}
}

func TestNamesOfAvroAndProtobuf(t *testing.T) {
	a, err1 := avro.Parse(`{"type":"map","values":["null",{"type":"record","name":"n.R","fields":[{"name":"b","type":["int","string"]}]}]}`)
	p, err2 := protobuf.Parse(`syntax = "proto3"; message M { int64 order_id = 1; }`)
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	inAvro := outcome(`value.a.b == "x" && value.a["n.R"].b.string == "x" && value.a.n.R.b.int == null`, `{"a":{"n.R":{"b":{"string":"x"}}}}`, a.Type())
	inProtobuf := outcome(`value.order_id == 7 && value.orderId == "7"`, `{"orderId":"7"}`, p.TypeOf([]byte{0}))
	if inAvro != "true" || inProtobuf != "true" {
		t.Error(inAvro, inProtobuf)
	}
}

func TestTypesDecideOrFail(t *testing.T) {
	const noon, aDay = `"2026-12-30T12:00:00.000Z"`, `"\u0000\u0000\u0000\u0000\u0001\u0000\u0000\u0000\u0000\u0000\u0000\u0000"`
	for _, tt := range []struct {
		schema                document.Type
		data, condition, want string
	}{
		{document.Timestamp, noon, `value == "2026-12-30 13:00 +01" && value > "2026-12-30" && value > timestamp && timestamp < "2026-12-30"`, "true"},
		{document.Timestamp, noon, `value > "yesterday"`, "untested"},
		{document.Timestamp, noon, `value != 1798632000000`, "untested"},
		{document.Plain, noon, `value == "2026-12-30T12:00:00Z"`, "false"},
		{document.Plain, `1798632000000`, `value == "2026-12-30T12:00:00Z"`, "untested"},
		{document.LocalTimestamp, `"2026-12-30T12:00:00.000"`, `value == "2026-12-30 12:00"`, "true"},
		{document.LocalTimestamp, `"2026-12-30T12:00:00.000"`, `value == "2026-12-30 12:00Z"`, "untested"},
		{document.TimeOfDay, `"09:30:00.000"`, `value == "09:30" && value < "10:00:00"`, "true"},
		{document.AvroDuration, aDay, `value == "24h" && value < "P1W"`, "true"},
		{document.Duration, `"P1M"`, `value > "1h"`, "untested"},
		{document.Duration, `"90s"`, `value == 90`, "untested"},
		{document.UUID, `"123e4567-e89b-12d3-a456-426614174000"`, `value == "123E4567-E89B-12D3-A456-426614174000"`, "true"},
		{document.Base64, `"+w=="`, `value < "AA=="`, "untested"},
		{document.Plain, `["non-vip"]`, `value matches "vip" || lower(value) contains "vip"`, "untested"},
		{nil, `{"a":"M\u00dcller"}`, `value contains "MÜ" && lower(value) contains "mü"`, "true"},
		{nil, "\xff\xfe", `value == -2 && value + 3 == 1 && value == "fffe" && value == "//4="`, "true"},
		{nil, "\x10\x00\x00\x00", `value == 10000000`, "false"},
		{nil, "\x3f\xf8\x00\x00\x00\x00\x00\x00", `value > 100 || value != 1.5 || value * 2 > 100`, "untested"}, // the double 1.5
		{nil, "\x3f\xf8\x00\x00\x00\x00\x00\x00", `value > 1 && value != 2 && value == 4609434218613702656`, "true"},
		{nil, "\xc1\x1f\xd7\x0a", `-9.99 == value`, "untested"}, // that float
		{nil, "12", `value == 12594`, "false"},
		{nil, "\x02", `value == 2`, "untested"},
	} {
		if got := outcome(tt.condition, tt.data, tt.schema); got != tt.want {
			t.Errorf("%s is %s for %q", tt.condition, got, tt.data)
		}
	}
}

func TestWorkIsBounded(t *testing.T) {
	list := "[" + strings.Repeat("1,", 20_000) + "1]"
	for _, text := range []string{strings.Repeat("all(value, ", 20) + "true" + strings.Repeat(")", 20), `value not matches "(.?){900}x"`} {
		if got := outcome(text, list, nil); got != "untested" {
			t.Errorf("%s is %s", text, got)
		}
	}
	if got := outcome("value"+strings.Repeat(" < (1", 60)+strings.Repeat(") < 1", 60), list, nil); got != "rejected" {
		t.Errorf("nested chains of comparisons are %s", got)
	}
}

func FuzzCondition(f *testing.F) {
	f.Add(`any(value.items, .n > len(value.tags)) || value.z[0] == 1.5`, order)
	f.Fuzz(func(_ *testing.T, text, data string) { outcome(text, data, nil) })
}

func TestJSONIsCheckedAsByTheLibrary(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	const alphabet = "{}[]\",:\\ \n\x00\x1f\xa2\xdc\xff01-+.eEu/tx"
	for range 100_000 {
		text := []byte([]string{order, `[-0.5e+10,false,{},"\u00e9\n"]`, "10"}[random.IntN(3)])
		for range 1 + random.IntN(2) {
			at := random.IntN(len(text))
			text = slices.Replace(text, at, at+random.IntN(2), []byte{alphabet[random.IntN(len(alphabet))]}[:random.IntN(2)]...)
		}
		if random.IntN(10) == 0 {
			text = text[:random.IntN(len(text)+1)]
		}
		v := new(Evaluator).structured(textOrNull(text))
		if (v.kind != kindError) != json.Valid(text) {
			t.Fatalf("%q: %v", text, v.err)
		}
		if v.kind >= kindList {
			v.count()
		}
	}
}
