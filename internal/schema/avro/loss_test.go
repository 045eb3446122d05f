package avro

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

func TestUnionTakesTheBranchThatLosesLeast(t *testing.T) {
	const (
		coarse  = `{"type":"record","name":"Coarse","fields":[{"name":"x","type":["null","float"]}]}`
		fine    = `{"type":"record","name":"Fine","fields":[{"name":"x","type":"double"}]}`
		decimal = `{"type":"bytes","logicalType":"decimal","precision":30,"scale":20}`
		list    = `{"type":"record","name":"L","fields":[{"name":"n","type":["null","string","L"]},{"name":"x","type":"float"}]}`
	)
	for _, tt := range []struct{ schema, value, want string }{
		{`["null","float","long"]`, `123456789`, `{"long":123456789}`},
		{`["null","float","long"]`, `123456789.0`, `{"long":123456789}`},
		{`["null","float","long"]`, `-1200`, `{"float":-1200}`},
		{`["null","float","double"]`, `59.91273456`, `{"double":59.91273456}`},
		{`["float","double"]`, `0.10`, `{"float":0.1}`},
		{`["float","double"]`, `0`, `{"float":0}`},
		{`["float","double"]`, `1e-60`, `{"double":1e-60}`},
		{`["float","double","string"]`, `0.12345678901234567891`, `{"double":0.12345678901234568}`},
		{`["double","long"]`, `9007199254740993`, `{"long":9007199254740993}`},
		{`["double",` + decimal + `]`, `0.12345678901234567891`, `{"bytes":0.12345678901234567891}`},
		{`[` + decimal + `,"string"]`, `"007"`, `{"string":"007"}`},
		{`["null","float"]`, `59.91273456`, `{"float":59.912735}`}, // as without a union
		{`["float","double"]`, `{"float":59.91273456}`, `{"float":59.912735}`},
		{`[` + coarse + `,` + fine + `]`, `{"x":59.91273456}`, `{"Fine":{"x":59.91273456}}`},
		{`[` + coarse + `,` + fine + `]`, `{"x":0.5}`, `{"Coarse":{"x":{"float":0.5}}}`},
		{`{"type":"array","items":["float","long"]}`, `[59.91273456,1,123456789]`, `[{"float":59.912735},{"float":1},{"long":123456789}]`},
		{list, strings.Repeat(`{"n":`, 30) + "null" + strings.Repeat(`,"x":0.123456789}`, 30),
			strings.Repeat(`{"n":{"L":`, 29) + `{"n":null,"x":0.12345679}` + strings.Repeat(`},"x":0.12345679}`, 29)},
	} {
		s := mustParse(t, tt.schema)
		v, err := document.ParseData([]byte(tt.value))
		if err != nil {
			t.Fatal(err)
		}
		data, err := s.EncodeAs(Readable, nil, &v)
		if err != nil {
			t.Fatalf("%s in %s: %v", tt.value, tt.schema, err)
		}
		if got, err := s.DecodeAs(Readable, data, document.MaxDataBytes); err != nil || string(got) != tt.want {
			t.Errorf("%s in %s: got %s and %v, want %s", tt.value, tt.schema, got, err, tt.want)
		}
	}
}
