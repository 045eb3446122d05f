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
	for _, text := range []string{``, ` 1.5e3 `, `{"a":[true,null,{}],"b\"":"\\"}`, `[1,]`,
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
