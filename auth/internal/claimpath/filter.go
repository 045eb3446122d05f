package claimpath

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/barnabas-broker/barnabas/auth/internal/javaregexp"
)

// Filter reports whether a value meets a condition. Its result is meaningless if there is an error.
type Filter func(value any) (bool, error)

// operand returns one side of a comparison.
type operand func(current any) (any, error)

func constant(value any) operand { return func(any) (any, error) { return value, nil } }

// ParseFilter reads a condition such as @.team == 'shop' && 'kafka' in @.aud.
func ParseFilter(text string) (Filter, error) {
	p := &parser{rest: strings.TrimSpace(text)}
	filter := p.disjunction()
	return filter, p.finish()
}

// selectNodes returns the elements of a list that meet the condition. It tests an object as a whole.
func (f Filter) selectNodes(node any) (selected []any, _ error) {
	candidates, isList := node.([]any)
	if _, isObject := node.(map[string]any); isObject {
		candidates = []any{node}
	} else if !isList {
		return nil, errUndecided
	}
	for _, candidate := range candidates {
		matches, err := f(candidate)
		if err != nil {
			return nil, err
		}
		if matches {
			selected = append(selected, candidate)
		}
	}
	return selected, nil
}

func (f Filter) negated() Filter {
	return func(value any) (bool, error) {
		matches, err := f(value)
		return !matches, err
	}
}

func (p *parser) disjunction() Filter { return p.chain(` *\|\|`, true, p.conjunction) }
func (p *parser) conjunction() Filter { return p.chain(` *&&`, false, p.condition) }

// chain reads conditions with an operator between them. The evaluation ends at the first one with the decisive result.
func (p *parser) chain(operator string, decisive bool, next func() Filter) Filter {
	filters := []Filter{next()}
	for p.take(operator) != "" {
		filters = append(filters, next())
	}
	return func(value any) (bool, error) {
		for _, f := range filters {
			if matches, err := f(value); err != nil || matches == decisive {
				return matches, err
			}
		}
		return !decisive, nil
	}
}

func (p *parser) condition() Filter {
	const operators = ` *(==|!=|<=|>=|<|>|=~)| +(?i:in|nin|contains|anyof|noneof|subsetof|size|empty) `
	switch {
	case p.take(` *! *@`) != "":
		return p.existence(p.path()).negated()
	case p.take(` *! *\(`) != "":
		return p.parenthesized().negated()
	case p.take(` *\(`) != "":
		return p.parenthesized()
	case p.take(` *@`) == "":
		left := p.literal()
		operator := p.expect(operators)
		_, isList := left.([]any)
		p.require(!isList || !strings.Contains(operator, "=")) // Jayway JsonPath compares such a list as a text
		return p.comparison(constant(left), operator)
	}
	path := p.path()
	operator := p.take(operators)
	if operator == "" {
		return p.existence(path)
	}
	p.require(!path.selectsMany || !isEquality(operator))
	return p.comparison(path.Value, operator)
}

// isEquality reports whether an operator depends on the order of a list. A wildcard gives the members of an object in no order.
func isEquality(operator string) bool {
	return strings.HasSuffix(operator, "==") || strings.HasSuffix(operator, "!=")
}

func (p *parser) parenthesized() Filter {
	filter := p.disjunction()
	p.expect(` *\)`)
	return filter
}

func (p *parser) existence(path *Path) Filter {
	p.require(!path.selectsMany) // the dialects disagree on an empty selection
	return func(value any) (bool, error) {
		nodes, err := path.selectNodes(value)
		return len(nodes) > 0, err
	}
}

func (p *parser) comparison(left operand, operator string) Filter {
	operator = strings.ToLower(strings.TrimSpace(operator))
	var right operand
	switch {
	case operator == "=~":
		right = constant(p.pattern())
	case p.take(` *@`) != "":
		path := p.path()
		p.require(!path.selectsMany || !isEquality(operator))
		right = path.Value
	default:
		right = constant(p.literal())
	}
	return func(value any) (bool, error) {
		a, leftErr := left(value)
		b, rightErr := right(value)
		if err := cmp.Or(leftErr, rightErr); err != nil {
			return false, err
		}
		return compare(a, operator, b)
	}
}

func (p *parser) pattern() *javaregexp.Regexp {
	p.expect(` */`)
	text := p.expect(`([^/\\]|\\.)+`)
	if p.expect(`/i?`) == "/i" {
		text = "(?i)" + text
	}
	compiled, err := javaregexp.Compile(text)
	p.err = cmp.Or(p.err, err)
	return compiled
}

func (p *parser) literal() any {
	if p.take(` *\[`) == "" {
		return p.scalar()
	}
	var list []any
	for p.err == nil && p.take(` *\]`) == "" {
		if len(list) > 0 {
			p.expect(` *,`)
		}
		element := p.scalar()
		p.require(!isAmbiguousElement(element))
		list = append(list, element)
	}
	return list
}

func (p *parser) scalar() any {
	switch text := strings.TrimSpace(p.expect(` *('[^'\\]*'|"[^"\\]*"|-?(0|[1-9]\d*)(\.\d+)?|true|false|null)`)); {
	case text == "" || text == "null":
		return nil
	case text == "true" || text == "false":
		return text == "true"
	case text[0] == '\'' || text[0] == '"':
		return text[1 : len(text)-1]
	default:
		return json.Number(text)
	}
}
