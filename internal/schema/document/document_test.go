package document

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// Package encoding/json is the reference for the meaning and the encoding of a text.
func FuzzParse(f *testing.F) {
	for _, text := range []string{``, ` 1.5e3 `, `{"a":[true,null,{}],"b\"":"\\"}`, `[1,]`, `{"a":{"x":1},"b":2,"a":[3]}`,
		`"\u0000\b\f\n\r\t<é\u2028\ufffd\ud83d\ude00\ud800x` + "\xff\x7f\"", `[] []`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var ours, theirs bytes.Buffer
		AppendText(&ours, text)
		e := json.NewEncoder(&theirs)
		e.SetEscapeHTML(false)
		e.Encode(text)
		// For an invalid byte we write the escape of U+FFFD, and the reference writes that character.
		if same := strings.NewReplacer(`\ufffd`, "\ufffd").Replace; same(ours.String())+"\n" != same(theirs.String()) {
			t.Errorf("written as %s, want %s", &ours, &theirs)
		}
		v, err := Parse(text, Options{}.NewBudget())
		if err != nil {
			return
		}
		decode := func(text string) (v any) {
			d := json.NewDecoder(strings.NewReader(text))
			d.UseNumber()
			if !json.Valid([]byte(text)) || d.Decode(&v) != nil {
				t.Fatalf("%q is not JSON", text)
			}
			return v
		}
		if again := v.Compact(false); !reflect.DeepEqual(decode(again), decode(text)) {
			t.Errorf("%q is read as %q", text, again)
		}
	})
}

func TestDataThatIsNotUTF8IsRejected(t *testing.T) {
	for _, data := range []string{"\"B\xe4r\"", "{\"\xf6\":1}", `["\ud800"]`} {
		if _, err := ParseData([]byte(data)); err != ErrNotUTF8 {
			t.Errorf("%q: %v", data, err)
		}
	}
}

func TestParserIsReused(t *testing.T) {
	p := NewDataParser()
	defer p.Release()
	for _, data := range []string{`{"a":[1,{"b":"\\"},[]],"c":{"d":true}}`, `[{"x":2},3]`, `7`, `{"a":[1,2,3,4,5,6,7,8,9],"b":{}}`} {
		if v, err := p.Parse([]byte(data)); err != nil || v.Compact(false) != data {
			t.Errorf("%s is read as %s, %v", data, v.Compact(false), err)
		}
	}
}

func TestWholeNumberIsAnIntegerInAnyNotation(t *testing.T) {
	for text, want := range map[string]int64{"-7": -7, "1.0": 1, "1e3": 1000, "2.50E+1": 25, "-0.0": 0, "9007199254740993.0": 9007199254740993} {
		if got, ok := (&Value{Kind: Number, Text: text}).Integer(); !ok || got != want {
			t.Errorf("%s: got %d, %t", text, got, ok)
		}
	}
	for _, text := range []string{"1.5", "1e-1", "9223372036854775808", "1e19", "1e999999999", "1.0000000000000000001"} {
		if got, ok := (&Value{Kind: Number, Text: text}).Integer(); ok {
			t.Errorf("%s is taken for %d", text, got)
		}
	}
}
