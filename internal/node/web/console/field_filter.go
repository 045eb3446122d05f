package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// fieldFilter is a condition on one field of a record's value, such as customer.city = Oslo.
type fieldFilter struct {
	path     []string
	operator string
	operand  string

	skipped int // values that could not be tested: they are not JSON, or longer than decodedInList
}

// fieldOperators has the operators with two characters first, so that >= is not read as >.
var fieldOperators = []string{"!=", ">=", "<=", "==", "=", ">", "<", "~"}

// parseFieldFilter parses FIELD OPERATOR OPERAND. It returns nil for an empty text.
func parseFieldFilter(text string) (*fieldFilter, error) {
	if text == "" {
		return nil, nil
	}
	at := strings.IndexAny(text, "!=<>~")
	for _, operator := range fieldOperators {
		if at <= 0 || !strings.HasPrefix(text[at:], operator) {
			continue
		}
		f := &fieldFilter{path: strings.Split(strings.TrimSpace(text[:at]), "."), operator: operator, operand: strings.TrimSpace(text[at+len(operator):])}
		if unquoted, err := strconv.Unquote(f.operand); err == nil {
			f.operand = unquoted
		}
		if !slices.Contains(f.path, "") {
			return f, nil
		}
	}
	return nil, inputError(fmt.Sprintf("%q is not a condition: write a field, one of = != < <= > >= ~, and a value, as in customer.city = Oslo", text))
}

// matchesValue reports whether the value of a record meets the condition. The value is JSON, or has a schema.
func (f *fieldFilter) matchesValue(d *decoder, value serde.Part) bool {
	if value.Data == nil {
		return false
	}
	if text, codec, err := d.decode(value, decodedInList); err == nil {
		return f.matchesJSON(text, codec.Type == sr.TypeAvro)
	}
	return f.matchesJSON(value.Data, false)
}

func (f *fieldFilter) matchesJSON(text []byte, avro bool) bool {
	var tree any
	in := json.NewDecoder(bytes.NewReader(text))
	in.UseNumber()
	if len(text) > decodedInList || in.Decode(&tree) != nil {
		f.skipped++
		return false
	}
	return f.matchesAt(tree, f.path, avro)
}

// matchesAt follows the path from a node. An array matches if one of its elements does. A missing field matches no condition.
func (f *fieldFilter) matchesAt(node any, path []string, avro bool) bool {
	switch node := node.(type) {
	case []any:
		return slices.ContainsFunc(node, func(element any) bool { return f.matchesAt(element, path, avro) })
	case map[string]any:
		if len(path) > 0 {
			if child, has := node[path[0]]; has {
				return f.matchesAt(child, path[1:], avro)
			}
		}
		// Avro's JSON wraps the value of a union in an object whose only key is the type, as in {"string": "Oslo"}.
		if avro && len(node) == 1 {
			for _, child := range node {
				return f.matchesAt(child, path, avro)
			}
		}
		return false
	case nil:
		return len(path) == 0 && !f.isOrdering() && f.holdsFor("null", false)
	}
	_, isNumber := node.(json.Number)
	return len(path) == 0 && f.holdsFor(fmt.Sprint(node), isNumber)
}

func (f *fieldFilter) isOrdering() bool { return f.operator[0] == '<' || f.operator[0] == '>' }

// holdsFor tests the text of a field. Strings of digits are ordered as numbers, because Protobuf's JSON has 64-bit numbers in
// strings. They are equal only as texts: "007" is not 7.
func (f *fieldFilter) holdsFor(field string, isNumber bool) bool {
	order := strings.Compare(field, f.operand)
	if isNumber || f.isOrdering() {
		if byValue, ok := compareNumbers(field, f.operand); ok {
			order = byValue
		} else if isNumber && f.isOrdering() {
			return false
		}
	}
	switch f.operator {
	case "~":
		return strings.Contains(field, f.operand)
	case "!=":
		return order != 0
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case ">":
		return order > 0
	case ">=":
		return order >= 0
	}
	return order == 0
}

// compareNumbers compares two numbers. It is exact for integers of 64 bits, such as ids, which a float64 would round.
// A long b is no number: it would be parsed again for each element of each array.
func compareNumbers(a, b string) (order int, ok bool) {
	const maxNumberBytes = 64
	if len(b) > maxNumberBytes {
		return 0, false
	}
	i, err1 := strconv.ParseInt(a, 10, 64)
	j, err2 := strconv.ParseInt(b, 10, 64)
	if err1 == nil && err2 == nil {
		return cmp.Compare(i, j), true
	}
	x, err1 := strconv.ParseFloat(a, 64)
	y, err2 := strconv.ParseFloat(b, 64)
	return cmp.Compare(x, y), err1 == nil && err2 == nil && !math.IsNaN(x) && !math.IsNaN(y)
}
