package jsonschema

import (
	"errors"
	"fmt"
	"regexp/syntax"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Limits on the work of one validation. Alternatives (anyOf, oneOf) can make the work grow exponentially.
const (
	// valueSteps is the cost of checking one value against one schema. A step is about the work of one pattern state on one
	// character.
	valueSteps      = 16
	maxDataSteps    = 5 * valueSteps * document.MaxDataValues
	maxNesting      = 5 * document.MaxDepth
	maxDataPatterns = 200
	// maxKeptStates limits the total size of the compiled patterns that are cached for the next validation. A server keeps
	// many validators, and a pattern of a few bytes can have thousands of states.
	maxKeptStates = 2000
)

// meter counts the steps of a validation or a comparison, and matches patterns within that budget.
type meter struct {
	patterns map[string]*pattern.Matcher
	states   int   // total number of states in patterns
	steps    int   // remaining work budget
	fatal    error // ends the validation, even if other alternatives could still match
}

// spend charges steps to the work budget. It reports false if the validation must stop, because the budget is used up or a
// fatal error occurred.
func (c *meter) spend(steps int) bool {
	c.steps -= steps
	if c.steps < 0 && c.fatal == nil {
		c.fatal = document.ErrDataTooLarge
	}
	return c.fatal == nil
}

// matches reports whether a part of a text matches a regular expression.
func (c *meter) matches(expression, text string) bool {
	if !c.spend(valueSteps + len(expression)/8) {
		return false
	}
	m := c.patterns[expression]
	if m == nil {
		if len(c.patterns) == maxDataPatterns {
			c.fatal = errors.New("the schema has too many patterns to check data with it")
			return false
		}
		whole := "(?s:.*)(?:" + expression + ")(?s:.*)"
		p, err := pattern.Compile(whole)
		if err != nil {
			c.fatal = fmt.Errorf("data cannot be checked with the pattern %.100q: %.200s", expression, err)
			return false
		}
		m = p.NewMatcher()
		c.patterns[expression] = m
		states := regexpStateCount(whole)
		c.states += states
		c.spend(valueSteps * states)
	}
	return m.Match(text, &c.steps)
}

// regexpStateCount returns the size of an expression that pattern.Compile has accepted. Ten characters of a class count as one state.
func regexpStateCount(expression string) (states int) {
	parsed, _ := syntax.Parse(expression, syntax.Perl)
	prog, _ := syntax.Compile(parsed.Simplify())
	for i := range prog.Inst {
		states += 1 + len(prog.Inst[i].Rune)/10
	}
	return states
}
