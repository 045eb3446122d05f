package claimpath

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/barnabas-broker/barnabas/auth/internal/javaregexp"
)

var errUndecided = errors.New("a claim is absent, or has a value to which the JSONPath does not apply")

// Text returns a string, a boolean or an integer as Java writes it. It returns false for all other values.
func Text(value any) (string, bool) {
	switch v := value.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case json.Number:
		n, err := v.Int64()
		return strconv.FormatInt(n, 10), err == nil
	}
	return "", false
}

// compare applies an operator. An absent claim is nil.
func compare(a any, operator string, b any) (bool, error) {
	not := func(result bool, err error) (bool, error) { return !result, err }
	switch operator {
	case "==":
		return equal(a, b)
	case "!=":
		return not(equal(a, b))
	case "in":
		return isElement(a, b)
	case "nin":
		return not(isElement(a, b))
	case "contains":
		return contains(a, b)
	case "anyof":
		return hasElementWithMembership(a, b, true)
	case "noneof":
		return not(hasElementWithMembership(a, b, true))
	case "subsetof":
		return not(hasElementWithMembership(a, b, false))
	case "=~":
		return matchesPattern(a, b.(*javaregexp.Regexp))
	case "size", "empty":
		return hasSize(a, operator, b)
	}
	return isOrdered(a, operator, b)
}

func is[T any](value any) bool {
	_, ok := value.(T)
	return ok
}

func equal(a, b any) (bool, error) {
	switch {
	case is[json.Number](a) && is[json.Number](b):
		return isOrdered(a, "=", b)
	case is[json.Number](a) && is[string](b):
		return equalsNumber(b.(string), a)
	case is[string](a) && is[json.Number](b):
		return equalsNumber(a.(string), b)
	case reflect.TypeOf(a) != reflect.TypeOf(b):
		return false, nil
	case is[map[string]any](a):
		return false, errUndecided
	case is[[]any](a):
		if slices.ContainsFunc(a.([]any), func(element any) bool { return !is[string](element) }) {
			return false, errUndecided
		}
		return slices.Equal(a.([]any), b.([]any)), nil
	}
	return a == b, nil
}

// equalsNumber compares a string with a number: '7' equals 7. Other spellings of a number are an error.
func equalsNumber(text string, number any) (bool, error) {
	if text == "" || strings.ContainsFunc(text, func(c rune) bool { return !unicode.IsDigit(c) && !strings.ContainsRune("+-.eE", c) }) {
		return false, nil
	}
	canonical, _ := Text(json.Number(text))
	other, isInteger := Text(number)
	if canonical != text || !isInteger {
		return false, errUndecided
	}
	return text == other, nil
}

// isOrdered reports whether the operator has the sign of the relation between two numbers or two strings.
func isOrdered(a any, operator string, b any) (bool, error) {
	var order int
	switch {
	case is[string](a) && is[string](b):
		order = slices.Compare(javaChars(a.(string)), javaChars(b.(string)))
	case is[json.Number](a) && is[json.Number](b):
		x, _ := a.(json.Number).Float64()
		y, _ := b.(json.Number).Float64()
		if _, isInteger := Text(a); x == y && math.Abs(x) >= 1<<53 && (a != b || !isInteger) {
			return false, errUndecided // the numbers may be equal only after rounding
		}
		order = cmp.Compare(x, y)
	default:
		return false, nil
	}
	return strings.IndexByte(operator, "<=>"[order+1]) >= 0, nil
}

func javaChars(text string) []uint16 { return utf16.Encode([]rune(text)) }

// isAmbiguousElement reports whether Jayway JsonPath may read an element of a list as something else than its text.
func isAmbiguousElement(element any) bool {
	text, _ := element.(string)
	text = strings.TrimLeftFunc(text, func(c rune) bool { return c <= ' ' })
	return strings.Contains(text, `\`) || strings.IndexAny(text, `@$[{'"`) == 0
}

// hasElement reports whether an element of a list passes a test. An ambiguous element is an error, unless another one passes.
func hasElement(list any, test Filter) (found bool, undecided error) {
	elements, isList := list.([]any)
	if !isList {
		return false, errUndecided
	}
	for _, element := range elements {
		text, _ := element.(string)
		switch {
		case is[[]any](element), is[map[string]any](element), strings.Contains(text, `\u`):
			return false, errUndecided
		case isAmbiguousElement(element):
			undecided = errUndecided
		case !found:
			passes, err := test(element)
			found = passes && err == nil
			undecided = cmp.Or(undecided, err)
		}
	}
	if found {
		return true, nil
	}
	return false, undecided
}

func isElement(value, list any) (bool, error) {
	return hasElement(list, func(element any) (bool, error) { return equal(value, element) })
}

// hasElementWithMembership reports whether the list a has an element that is, or is not, in the list b.
func hasElementWithMembership(a, b any, isMember bool) (bool, error) {
	if _, err := hasElement(b, func(any) (bool, error) { return true, nil }); err != nil {
		return false, err // also if a is empty
	}
	return hasElement(a, func(element any) (bool, error) {
		found, err := isElement(element, b)
		return found == isMember, err
	})
}

func contains(whole, part any) (bool, error) {
	if is[[]any](whole) {
		return isElement(part, whole)
	}
	return is[string](whole) && is[string](part) && strings.Contains(whole.(string), part.(string)), nil
}

// matchesPattern matches a whole value, or any element of a list. An absent claim counts as an empty string.
func matchesPattern(value any, pattern *javaregexp.Regexp) (bool, error) {
	if is[[]any](value) {
		return hasElement(value, func(element any) (bool, error) { return matchesPattern(element, pattern) })
	}
	text, ok := Text(value)
	if !ok && value != nil {
		return false, errUndecided
	}
	return pattern.MatchesAll(text), pattern.Check(text)
}

func hasSize(value any, operator string, want any) (bool, error) {
	var size int
	switch v := value.(type) {
	case string:
		size = len(javaChars(v))
	case []any:
		size = len(v)
	case map[string]any:
		return false, errUndecided
	default:
		return false, nil
	}
	if operator == "empty" && is[bool](want) {
		return want == (size == 0), nil
	}
	number, _ := want.(json.Number)
	count, err := strconv.ParseInt(string(number), 10, 32)
	if operator == "empty" || err != nil {
		return false, errUndecided
	}
	return int(count) == size, nil
}
