package records

import (
	"encoding/json/v2"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// randomLine returns a line that is mostly valid.
func randomLine(random *rand.Rand) []byte {
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	text := func() string {
		var content strings.Builder
		for range random.IntN(8) {
			content.WriteString(pick("a", "1234567", "12345678", " !#[]\x7f", "é", "東京", `\"`, `\\`, `\/\b\f\n\r\t`, `\u003c`, `\u0000`, `\u007F`))
			if random.IntN(30) == 0 {
				content.WriteString(pick(`\u00e9`, `\ud83d\ude00`, `\ud800`, `\u00g0`, `\u00`, `\x`, "\xe4", "\xc3\\n\xa9", "\x1f", "\t"))
			}
		}
		return pick(`"`+content.String()+`"`, ` "`+content.String()+`" `, "null")
	}
	number := func() string { return pick("0", "7", "1767225600000", "-1", "null", " 12 ", "9223372036854775807") }
	members := []string{`"topic":` + text(), `"key":` + text(), `"value" :` + text(), ` "offset":` + number(), `"timestamp":` + number(),
		`"headers":` + pick("null", "[ ]", `[{"value":`+text()+`}]`, `[{"value":`+text()+`} , {}]`),
		`"valueJson":` + pick(`{"a":[1,"}"]}`, "1.5", "null", "true", `"x"`)}
	random.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	line := []byte("{" + strings.Join(members[:random.IntN(len(members)+1)], ",") + "}")
	at := random.IntN(len(line))
	switch random.IntN(8) {
	case 0:
		return line[:at]
	case 1:
		return slices.Delete(line, at, at+1)
	case 2:
		return slices.Insert(line, at, pick(",", ":", `"`, `\`, "0", "}", "]", "\x00", " ")[0])
	}
	return line
}

func TestLineIsParsedAsByTheLibrary(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random, p, accepted := rand.New(rand.NewPCG(seed, 0)), NewLineParser(), 0
	bytesOf := func(text *string) []byte {
		if text == nil {
			return nil
		}
		return []byte(*text)
	}
	for range 20_000 {
		line := randomLine(random)
		var want JSON
		wantErr := json.Unmarshal(line, &want, json.RejectUnknownMembers(true))
		var r kgo.Record
		got, err := p.Parse(slices.Clip(line), &r)
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("%q: got %v, but the library has %v", line, err, wantErr)
		}
		if err != nil {
			continue
		}
		accepted++
		gotAll := []any{got.Topic, got.Offset, got.Timestamp, string(got.ValueJSON), r.Key, r.Value}
		wantAll := []any{want.Topic, want.Offset, want.Timestamp, string(want.ValueJSON), bytesOf(want.Key), bytesOf(want.Value)}
		for _, h := range r.Headers {
			gotAll = append(gotAll, h.Value)
		}
		for _, h := range want.Headers {
			wantAll = append(wantAll, bytesOf(h.Value))
		}
		if !reflect.DeepEqual(gotAll, wantAll) {
			t.Fatalf("%q: got %q, want %q", line, gotAll, wantAll)
		}
	}
	if accepted < 5000 {
		t.Errorf("only %d lines are valid", accepted)
	}
}
