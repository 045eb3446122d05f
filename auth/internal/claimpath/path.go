package claimpath

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/theory/jsonpath"
)

// Path selects a part of a token's claims.
type Path struct {
	// Claim is the name of the top-level claim at which the path begins, or "".
	Claim string

	steps       []func(node any) ([]any, error)
	selectsMany bool // it has a wildcard or a filter
}

// Parse reads a path such as $.realm_access.roles, ['user.info'].['id'] or $.concat($.tenant, ":", $.sub).
func Parse(text string) (*Path, error) {
	p := &parser{rest: strings.TrimSpace(text)}
	if p.take(`\$\.concat\(`) != "" {
		path := p.concatenation()
		return path, p.finish()
	}
	if p.take(`[$@]`) == "" {
		p.rest = "." + p.rest
	}
	path := p.path()
	return path, p.finish()
}

// Value returns the selected value, or nil if there is none. A path with a wildcard or a filter returns a list.
func (p *Path) Value(claims any) (any, error) {
	nodes, err := p.selectNodes(claims)
	switch {
	case p.selectsMany:
		return nodes, err
	case len(nodes) == 0:
		return nil, err
	}
	return nodes[0], err
}

func (p *Path) selectNodes(root any) ([]any, error) {
	nodes := []any{root}
	for _, step := range p.steps {
		var next []any
		for _, node := range nodes {
			selected, err := step(node)
			if err != nil {
				return nil, err
			}
			next = append(next, selected...)
		}
		nodes = next
	}
	return nodes, nil
}

// parser consumes a text from the left. After its first error it consumes nothing more.
type parser struct {
	rest  string
	taken int // count of tokens
	err   error
}

// maxTokens bounds the work and the depth of the recursion.
const maxTokens = 10_000

// take consumes and returns the start of the text if it matches a pattern, and otherwise returns "".
func (p *parser) take(pattern string) string {
	if p.err != nil || p.taken == maxTokens {
		return ""
	}
	token := regexp.MustCompile(`^(?:` + pattern + `)`).FindString(p.rest)
	if token != "" {
		p.rest = p.rest[len(token):]
		p.taken++
	}
	return token
}

// expect is like take for a token that must follow.
func (p *parser) expect(pattern string) string {
	token := p.take(pattern)
	p.require(token != "")
	return token
}

func (p *parser) require(isSupported bool) {
	if !isSupported && p.err == nil {
		p.err = fmt.Errorf("the JSONPath is invalid or not supported before %.40q", p.rest)
	}
}

func (p *parser) finish() error {
	p.require(p.rest == "")
	return p.err
}

// path reads the segments after $ or @.
func (p *parser) path() *Path {
	path := new(Path)
	for {
		if p.take(`\.?\[\?\(`) != "" {
			path.steps = append(path.steps, p.disjunction().selectNodes)
			path.selectsMany = true
			p.expect(` *\)\]`)
			continue
		}
		segment := strings.TrimPrefix(p.take(`\.[\w\x{c0}-\x{ffff}:/#-]+|\.\*|\.?\[(\*|-?\d+|'[^'"\\,]+'|"[^'"\\,]+")\]`), ".")
		switch {
		case segment == "":
			return path
		case segment == "*" || segment == "[*]":
			segment = "[*]"
			path.selectsMany = true
		case segment[0] != '[': // the RFC allows fewer characters after a dot
			segment = "['" + segment + "']"
		}
		if len(path.steps) == 0 && !path.selectsMany {
			path.Claim = strings.Trim(segment, `[]'"`)
		}
		selector, err := jsonpath.Parse("$" + segment)
		p.require(err == nil)
		isIndex := !strings.ContainsAny(segment, `*'"`)
		path.steps = append(path.steps, func(node any) ([]any, error) {
			selected := selector.Select(node)
			if isIndex && len(selected) == 0 && is[[]any](node) {
				return nil, errUndecided // the dialects disagree on an index outside the list
			}
			return selected, nil
		})
	}
}

// concatenation reads the arguments of concat. An absent claim is an error, because two users could otherwise get one name.
func (p *parser) concatenation() *Path {
	var parts []operand
	for more := true; more; more = p.take(`, *`) != "" {
		if p.take(`\$`) != "" {
			parts = append(parts, p.path().Value)
		} else {
			parts = append(parts, constant(strings.Trim(p.expect(`"[\w:/@.|#+=-]+"`), `"`)))
		}
	}
	p.expect(`\)`)
	join := func(claims any) ([]any, error) {
		var joined strings.Builder
		for _, part := range parts {
			value, err := part(claims)
			text, ok := Text(value)
			if err != nil || !ok {
				return nil, errUndecided
			}
			joined.WriteString(text)
		}
		return []any{joined.String()}, nil
	}
	return &Path{steps: []func(any) ([]any, error){join}}
}
