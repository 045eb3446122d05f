package claimpath

import (
	"encoding/json"
	"strings"
	"testing"
)

const exampleClaims = `{"team":"shop","level":9,"aud":["kafka","rest"],"k8s.io":{"name-space":"prod"},"apps":[{"id":"a","on":true},{"id":"b"}]}`

type example struct{ kind, query, want string }

var examples = []example{
	{"filter", `@.team == 'shop' && @.level>=9`, "true"},
	{"filter", `@.team == "bank" || @.level < 9`, "false"},
	{"filter", `@.team || @.absent && @.absent`, "true"},
	{"filter", `(@.team || @.absent) && @.absent`, "false"},
	{"filter", `@.['k8s.io'] && @.['k8s.io'].name-space in ['test', 'prod']`, "true"},
	{"filter", `'kafka' in @.aud && 'b' in @.apps[*].id && @.aud[-1] == 'rest'`, "true"},
	{"filter", `@.aud anyof ['rest'] && @.aud noneof ['x'] && !(@.aud subsetof ['rest'])`, "true"},
	{"filter", `@.aud contains 'rest' && @.team CONTAINS 'ho' && @.aud size 2 && @.aud empty false`, "true"},
	{"filter", `!@.absent && @.absent == null && @.level == '9'`, "true"},
	{"filter", `@.team =~ /SH.*/i && @.aud =~ /r.+/`, "true"},
	{"filter", `@.team =~ /ho/`, "false"},
	{"filter", `'x' nin @.absent`, "error"},
	{"filter", `!('x' in @.team) || @.team`, "error"},
	{"filter", ``, "unsupported"},
	{"filter", `@.team = 'shop'`, "unsupported"},
	{"filter", `!@.team == 'shop'`, "unsupported"},
	{"filter", `@.team == 'shop' and @.absent`, "unsupported"},
	{"filter", `@.team in ['a'`, "unsupported"},
	{"filter", `@.team =~ /(?!x)/`, "unsupported"},
	{"filter", `@.aud.length() > 0`, "unsupported"},
	{"filter", `@.apps[?(@.on)]`, "unsupported"},
	{"path", `['k8s.io'].['name-space']`, `"prod"`},
	{"path", `aud`, `["kafka","rest"]`},
	{"path", `$.absent.x`, `null`},
	{"path", `$.apps[?(@.on == true)].id`, `["a"]`},
	{"path", `$.aud[?(@ =~ /k.*/)]`, `["kafka"]`},
	{"path", `$.concat($['team'], ":", $.level)`, `"shop:9"`},
	{"path", `$.concat($.team, $.absent)`, "error"},
	{"path", `$..id`, "unsupported"},
	{"path", ``, "unsupported"},
}

// evaluate returns the result as JSON, or "unsupported" or "error".
func evaluate(kind, query, document string) string {
	decoder := json.NewDecoder(strings.NewReader(document))
	decoder.UseNumber()
	var claims any
	if decoder.Decode(&claims) != nil {
		return "malformed"
	}
	var apply operand
	var err error
	if kind == "filter" {
		var filter Filter
		filter, err = ParseFilter(query)
		apply = func(value any) (any, error) { return filter(value) }
	} else {
		var path *Path
		path, err = Parse(query)
		apply = path.Value
	}
	if err != nil {
		return "unsupported"
	}
	result, err := apply(claims)
	if err != nil {
		return "error"
	}
	if list, ok := result.([]any); ok && len(list) == 0 {
		return "[]"
	}
	text, _ := json.Marshal(result)
	return string(text)
}

func TestExamples(t *testing.T) {
	for _, e := range examples {
		if got := evaluate(e.kind, e.query, exampleClaims); got != e.want {
			t.Errorf("%s: got %s, want %s", e.query, got, e.want)
		}
	}
}

func FuzzEvaluate(f *testing.F) {
	for _, e := range examples {
		f.Add(e.kind, e.query, exampleClaims)
	}
	f.Fuzz(func(_ *testing.T, kind, query, document string) { evaluate(kind, query, document) })
}
