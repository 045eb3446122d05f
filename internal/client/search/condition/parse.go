package condition

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"

	"encoding/json/jsontext"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/parser"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

const (
	maxLength   = 4096 // of a condition
	maxPatterns = 8
	maxTerms    = 2000
)

// Condition is a parsed condition. It is safe for concurrent use.
type Condition struct {
	root            term
	source          []rune
	fields          []string // by their bits in Fields
	patterns, terms int
}

// term computes a part of a condition.
type term func(*Evaluator) value

// Parse reads a condition.
func Parse(text string) (_ *Condition, err error) {
	defer fault.Recover(&err)
	if len(text) > maxLength {
		return nil, fmt.Errorf("a condition may have %d bytes", maxLength)
	}
	tree, err := parser.Parse(text)
	if err != nil {
		message, _, _ := strings.Cut(err.Error(), "\n")
		return nil, fmt.Errorf(`%s; a condition looks like value.status == "PAID" && value.amount > 5`, message)
	}
	c := &Condition{source: []rune(text)}
	if c.root, err = c.compileBoolean(tree.Node); err != nil {
		return nil, err
	}
	return c, nil
}

func constant(v value) (term, error) { return func(*Evaluator) value { return v }, nil }

func (c *Condition) compileBoolean(node ast.Node) (term, error) {
	switch node.(type) {
	case *ast.IntegerNode, *ast.FloatNode, *ast.StringNode, *ast.NilNode:
		return nil, fmt.Errorf("%.60s is neither true nor false: compare it with a field", node)
	}
	return c.compile(node)
}

func (c *Condition) compile(node ast.Node) (term, error) {
	c.terms++ // a chain such as a < b < c has b twice, so the length is no bound
	if c.terms > maxTerms {
		return nil, errors.New("the condition has too many parts")
	}
	switch n := node.(type) {
	case *ast.NilNode:
		return constant(value{})
	case *ast.BoolNode:
		return constant(boolean(n.Value))
	case *ast.IntegerNode:
		return constant(integer(int64(n.Value)))
	case *ast.FloatNode: // n.Value is rounded
		return constant(value{kind: kindNumber, text: []byte(strings.ReplaceAll(c.sourceOf(n), "_", ""))})
	case *ast.StringNode:
		if text, err := jsontext.AppendUnquote([]byte{}, []byte(c.sourceOf(n))); err == nil { // n.Value lacks JSON's surrogate pairs
			return constant(textOrNull(text))
		}
		return constant(textOrNull([]byte(n.Value)))
	case *ast.IdentifierNode:
		return variable(n.Value)
	case *ast.PointerNode:
		if n.Name == "" {
			return func(e *Evaluator) value { return e.element }, nil
		}
	case *ast.ChainNode:
		return c.compile(n.Node)
	case *ast.PredicateNode:
		return c.compileBoolean(n.Node)
	case *ast.MemberNode:
		return c.compileMember(n)
	case *ast.UnaryNode:
		return c.compileUnary(n)
	case *ast.BinaryNode:
		return c.compileBinary(n.Operator, n.Left, n.Right)
	case *ast.BuiltinNode:
		return c.compileFunction(n)
	}
	return nil, unsupported(fmt.Sprintf("the expression at column %d", node.Location().From+1))
}

func (c *Condition) sourceOf(literal ast.Node) string {
	return string(c.source[literal.Location().From:literal.Location().To])
}

func unsupported(what string) error {
	return fmt.Errorf("%.60s is not supported: a condition has == != < <= > >= && || ! + - * / %% ??, "+
		"in, contains, startsWith, endsWith, matches, and the functions len, lower, upper, any, all and none", what)
}

func variable(name string) (term, error) {
	switch name {
	case "key":
		return func(e *Evaluator) value { return e.load(&e.key, &e.record.Key) }, nil
	case "value":
		return func(e *Evaluator) value { return e.load(&e.value, &e.record.Value) }, nil
	case "headers":
		return constant(value{kind: kindHeaders})
	case "topic":
		return func(e *Evaluator) value { return textOrNull([]byte(e.record.Topic)) }, nil
	case "partition":
		return func(e *Evaluator) value { return integer(int64(e.record.Partition)) }, nil
	case "offset":
		return func(e *Evaluator) value { return integer(e.record.Offset) }, nil
	case "timestamp":
		return func(e *Evaluator) value {
			v := integer(e.record.Timestamp.UnixMilli())
			v.meaning = document.Milliseconds
			return v
		}, nil
	case "null":
		return constant(value{})
	}
	return nil, fmt.Errorf(`%s is none of key, value, headers, topic, partition, offset and timestamp: write value.%[1]s for a field, or "%[1]s" for a text`, name)
}

// compileOperation is the one place that evaluates operands, passes on their errors, and pays for their size.
func (c *Condition) compileOperation(operation func(e *Evaluator, a, b value) value, left, right ast.Node) (term, error) {
	first, err1 := c.compile(left)
	second, err2 := c.compile(right)
	return func(e *Evaluator) value {
		a, b := first(e), second(e)
		switch {
		case !e.spend(len(a.text) + len(b.text)):
			return failure(errTooMuchWork)
		case a.kind == kindError:
			return a
		case b.kind == kindError:
			return b
		}
		return operation(e, a, b)
	}, cmp.Or(err1, err2)
}

func (c *Condition) compileUnary(n *ast.UnaryNode) (term, error) {
	if n.Operator == "+" || n.Operator == "-" {
		return c.compileBinary(n.Operator, &ast.IntegerNode{}, n.Node)
	}
	operand, err := c.compileBoolean(n.Node)
	return func(e *Evaluator) value { return e.truth(operand).negated() }, err
}

func (c *Condition) compileBinary(operator string, left, right ast.Node) (term, error) {
	switch operator {
	case "&&", "and", "||", "or":
		first, err1 := c.compileBoolean(left)
		second, err2 := c.compileBoolean(right)
		decisive := boolean(operator == "||" || operator == "or").kind
		return func(e *Evaluator) value { return e.combine(e.truth(first), second, decisive) }, cmp.Or(err1, err2)
	case "matches":
		return c.compileMatch(left, right)
	case "in", "==", "!=":
		if list, ok := right.(*ast.ArrayNode); ok {
			return c.compileList(operator, left, list.Nodes)
		}
	}
	if operation := operationOf(operator); operation != nil {
		return c.compileOperation(operation, left, right)
	}
	return nil, unsupported(operator)
}

// compileList compiles in, == or != with a list in brackets on the right.
func (c *Condition) compileList(operator string, left ast.Node, list []ast.Node) (_ term, err error) {
	items := make([]term, len(list))
	for i := range list {
		if items[i], err = c.compile(list[i]); err != nil {
			return nil, err
		}
	}
	return c.compileOperation(func(e *Evaluator, a, _ value) value {
		switch operator {
		case "==":
			return e.equalList(a, items)
		case "!=":
			return e.equalList(a, items).negated()
		}
		result := boolean(false)
		for _, item := range items {
			result = e.combine(result, func(e *Evaluator) value { return e.equal(a, item(e)) }, kindTrue)
		}
		return result
	}, left, &ast.NilNode{})
}

func (c *Condition) compileMatch(left, right ast.Node) (term, error) {
	literal, ok := right.(*ast.StringNode)
	if !ok || c.patterns == maxPatterns {
		return nil, fmt.Errorf("matches needs a regular expression in quotes, and a condition may have %d of them", maxPatterns)
	}
	c.patterns++
	_, errAlone := pattern.Compile(literal.Value)
	anywhere, err := pattern.Compile("(?s:.*)(?:" + literal.Value + ")(?s:.*)")
	if err := cmp.Or(errAlone, err); err != nil {
		return nil, fmt.Errorf("cannot use the regular expression: %w", err)
	}
	matchers := &sync.Pool{New: func() any { return anywhere.NewMatcher() }}
	return c.compileOperation(func(e *Evaluator, a, _ value) value {
		m := matchers.Get().(*pattern.Matcher)
		defer matchers.Put(m)
		return e.testText(a, func(text []byte) bool { return m.Match(string(text), &e.steps) })
	}, left, &ast.NilNode{})
}

func (c *Condition) compileFunction(n *ast.BuiltinNode) (term, error) {
	switch fmt.Sprint(n.Name, "/", len(n.Arguments)) {
	case "len/1":
		return c.compileOperation((*Evaluator).length, n.Arguments[0], &ast.NilNode{})
	case "lower/1":
		return c.compileOperation(changeCase(bytes.ToLower), n.Arguments[0], &ast.NilNode{})
	case "upper/1":
		return c.compileOperation(changeCase(bytes.ToUpper), n.Arguments[0], &ast.NilNode{})
	case "any/2", "all/2", "none/2":
		predicate, err := c.compile(n.Arguments[1])
		if err != nil {
			return nil, err
		}
		return c.compileOperation(func(e *Evaluator, list, _ value) value {
			result := e.quantify(list, predicate, n.Name != "all")
			if n.Name == "none" {
				return result.negated()
			}
			return result
		}, n.Arguments[0], &ast.NilNode{})
	}
	return nil, unsupported("this call of " + n.Name)
}
