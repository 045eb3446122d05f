package jsonschema

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"math/big"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// object is a JSON object as the library takes it.
type object = map[string]any

// maxDigits limits the length of a number plus its exponent, because the library calculates with exact fractions.
const maxDigits = 1000

var errLongNumber = fmt.Errorf("a number has more than %d digits: %w", maxDigits, document.ErrDataTooLarge)

// digits returns about how long a number is when it is written without an exponent.
func digits(number string) int {
	i := strings.IndexAny(number, "eE")
	if i < 0 {
		return len(number)
	}
	exponent, _ := strconv.ParseInt(number[i+1:], 10, 16) // the nearest int16 if it is out of range
	return len(number) + int(max(exponent, -exponent))
}

// plainValue converts a value to the types of encoding/json.
func plainValue(v *document.Value) (value any, err error) {
	switch v.Kind {
	case document.Boolean:
		return v.Text == "true", nil
	case document.Text:
		return v.Text, nil
	case document.Number:
		if digits(v.Text) > maxDigits {
			return nil, errLongNumber
		}
		return json.Number(v.Text), nil
	case document.Array:
		items := make([]any, len(v.Items))
		for i := range items {
			if items[i], err = plainValue(&v.Items[i]); err != nil {
				return nil, err
			}
		}
		return items, nil
	case document.Object:
		members := make(object, len(v.Keys))
		for i, key := range v.Keys {
			if members[key], err = plainValue(&v.Items[i]); err != nil {
				return nil, err
			}
		}
		return members, nil
	}
	return nil, nil
}

func isScalar(v any) bool {
	switch v.(type) {
	case object, []any:
		return false
	}
	return true
}

// weight returns the steps that it takes to compare or hash a value.
func weight(v any) int {
	steps := 1
	switch v := v.(type) {
	case string:
		steps += len(v) / 32
	case json.Number:
		steps += valueSteps/2 + digits(string(v))
	case []any:
		for _, item := range v {
			steps += weight(item)
		}
	case object:
		for key, member := range v {
			steps += nameSteps(key) + weight(member)
		}
	}
	return steps
}

// nameSteps returns the steps that it takes to look up a property.
func nameSteps(name string) int { return 4 + len(name)/8 }

// hashValue returns the same hash for equal values, such as 20 and 20.0.
func hashValue(seed maphash.Seed, v any) uint64 {
	var state [2]uint64 // the kind and the content
	switch v := v.(type) {
	case bool:
		state = [2]uint64{uint64(document.Boolean), maphash.Comparable(seed, v)}
	case string:
		state = [2]uint64{uint64(document.Text), maphash.String(seed, v)}
	case json.Number:
		number, _ := new(big.Rat).SetString(string(v)) // plainValue has checked it
		state = [2]uint64{uint64(document.Number), maphash.String(seed, number.RatString())}
	case []any:
		state[0] = uint64(document.Array)
		for _, item := range v {
			state[1] = maphash.Comparable(seed, [2]uint64{state[1], hashValue(seed, item)})
		}
	case object:
		state[0] = uint64(document.Object)
		for key, member := range v {
			state[1] += maphash.Comparable(seed, [2]uint64{maphash.String(seed, key), hashValue(seed, member)})
		}
	}
	return maphash.Comparable(seed, state)
}
