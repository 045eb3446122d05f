package protobuf

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

const (
	plainFields = `E e=20; string s=1; bytes by=2; bool ok=3; float f=4; double d=5; int32 i32=6; int64 i64=7; uint32 u32=8; uint64 u64=9;
		sint32 s32=10; sint64 s64=11; fixed32 f32=12; fixed64 f64=13; sfixed32 sf32=14; sfixed64 sf64=15; M m=16; google.protobuf.Timestamp at=17;
		google.protobuf.Value v=18; string snake_case=19;`
	compositeFields = `oneof first { string a=31; M b=30; } oneof second { int32 c=29; } optional int32 opt=40; repeated sint32 ns=41; repeated string ss=42;
		repeated M ms=43; repeated double ds=44 [packed=false]; repeated E es=45; map<string,int64> counts=46; map<string,M> byName=47; map<int32,bool> flags=48;`
	wellKnownImports = `import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto"; `
)

// randomMessage returns JSON that is mostly valid for the fields above. @ stands for another message.
func randomMessage(random *rand.Rand, depth int) string {
	integers := []string{`0`, `1`, `-1`, `300`, `"7"`, `"-7"`, `2147483647`, `4294967295`, `"18446744073709551615"`, `-9223372036854775808`, `1.0`, `"01"`, `-0`}
	floats := []string{`0`, `-0`, `1.5`, `0.1`, `1e21`, `1e-7`, `0.000001`, `3.4e39`, `"NaN"`, `"1"`}
	texts := []string{`""`, `"a"`, `"é\n\"\\\u0001<\u2028\u007f\b"`, `"` + strings.Repeat("x", 200) + `"`, `1`}
	choices := map[string][]string{"e": {`"A"`, `"B"`, `1`, `7`, `"C"`, `"1"`}, "s": texts, "by": {`""`, `"AQI="`, `"AQI"`, `"-_8="`},
		"ok": {`true`, `false`, `"true"`},
		"f":  floats, "d": floats, "m": {`@`}, "v": {`1`}, "snake_case": texts, "snakeCase": texts, "a": texts, "b": {`@`}, "unknown": {`1`},
		"at": {`"1970-01-01T00:00:00Z"`, `"2026-01-31T12:00:00.120+02:00"`, `"1960-01-31T12:00:00.000000001Z"`, `"2026-01-31T12:00:00.000100Z"`,
			`"2026-01-31T12:00:00.0000000001Z"`, `"0000-01-01T00:00:00Z"`},
		"ns": {`[]`, `[0,-1,300]`, `[null]`, `1`}, "ss": {`[]`, `["","a"]`}, "ms": {`[@,@]`}, "ds": {`[0,1.5]`}, "es": {`["A","B"]`},
		"counts": {`{}`, `{"b":0,"":"5","a":1}`, `{"a":null}`}, "byName": {`{"z":@,"y":@}`}, "flags": {`{"1":true}`, `{}`}}
	for name := range strings.FieldsSeq("i32 i64 u32 u64 s32 s64 f32 f64 sf32 sf64 c opt") {
		choices[name] = integers
	}
	var names, members []string
	for name := range choices {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, i := range random.Perm(len(names))[:random.IntN(2*depth+1)] {
		value := choices[names[i]][random.IntN(len(choices[names[i]]))]
		if random.IntN(20) == 0 {
			value = "null"
		}
		for strings.Contains(value, "@") {
			value = strings.Replace(value, "@", randomMessage(random, depth-1), 1)
		}
		members = append(members, `"`+names[i]+`":`+value)
	}
	return "{" + strings.Join(members, ",") + "}"
}

func TestPlainDataIsConvertedAsByTheLibrary(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	const enum = " enum E { A=0; B=1; }"
	optionalFields := "optional " + strings.ReplaceAll(strings.TrimSuffix(plainFields, ";"), ";", "; optional ") + ";"
	for _, text := range []string{
		head + wellKnownImports + "message M {" + plainFields + compositeFields + "}" + enum,
		`syntax = "proto2"; ` + wellKnownImports + "message M {" + optionalFields + compositeFields + "}" + enum,
		`syntax = "proto2"; ` + wellKnownImports + "message M {" + strings.Replace(optionalFields, "optional", "required", 1) + compositeFields + "}" + enum,
	} {
		d, err := mustParse(t, text).dataTypes()
		if err != nil {
			t.Fatal(err)
		}
		md := d.file.Messages().Get(0)
		var encoded, decoded int
		var earlier []byte
		for range 3000 {
			message := randomMessage(random, 2)
			v, _ := document.ParseData([]byte(message))
			want, err := d.encodeByLibrary(nil, md, []byte(message))
			if got, ok := d.layoutOf(md).encodePlain(nil, &v); ok {
				encoded++
				if err != nil || !bytes.Equal(got, want) {
					t.Fatalf("%s is encoded as %x, but by the library as %x, %v", message, got, want, err)
				}
			}
			damaged := append(slices.Clone(want), 0)
			damaged[random.IntN(len(damaged))] = byte(random.Uint32())
			for _, data := range [][]byte{want, slices.Concat(want, earlier), damaged[:len(want)]} {
				if got, ok := d.layoutOf(md).decodePlain(data, document.MaxDataBytes); ok {
					decoded++
					if want, err := d.decodeByLibrary(md, data, document.MaxDataBytes); err != nil || !bytes.Equal(got, want) {
						t.Fatalf("%x is decoded as %s, but by the library as %s, %v", data, got, want, err)
					}
				}
			}
			earlier = want
		}
		if encoded < 5 || decoded < 1000 {
			t.Errorf("only %d messages are plain as JSON, and %d as bytes", encoded, decoded)
		}
	}
}
