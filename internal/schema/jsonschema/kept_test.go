package jsonschema

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

func TestValidatorKeepsOnlySmallPatterns(t *testing.T) {
	v, err := document.ParseData([]byte(`"a"`))
	if err != nil {
		t.Fatal(err)
	}
	for expression, kept := range map[string]int{"^[a-z]{1,64}$": 1, "a|b{1000}c{1000}d{1000}": 0} {
		c, err := NewValidator(`{"pattern":"` + expression + `"}`)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := c.Validate(&v); err != nil || len(c.patterns) != kept {
				t.Errorf("%s: %d patterns are kept, %v", expression, len(c.patterns), err)
			}
		}
	}
}
