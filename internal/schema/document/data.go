package document

import (
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// Size limits for a record's key or value, both as JSON and in the format of its schema. MaxDepth applies too.
const (
	MaxDataBytes  = 8 << 20
	MaxDataValues = 100_000
)

// ErrDataTooLarge means that a key or a value exceeds a limit, or takes too many steps to check. The data may still be
// valid.
var ErrDataTooLarge = fmt.Errorf("the data is too large or too complex: at most %d bytes and %d values are converted", MaxDataBytes, MaxDataValues)

// Mismatch says where data does not fit its schema, and why. Its message is formatted lazily, because most mismatches only
// rule out one of several alternatives.
type Mismatch struct {
	format string
	args   []any
	path   []string // the innermost field first
}

// Mismatchf returns a Mismatch. String arguments are truncated with Truncate.
func Mismatchf(format string, args ...any) error { return &Mismatch{format: format, args: args} }

// InField adds an enclosing field to the path of err, if err is a Mismatch, and returns err.
func InField(field string, err error) error {
	if m, ok := err.(*Mismatch); ok { //nolint:errorlint // the text of a wrapping error is already fixed
		m.path = append(m.path, Truncate(field))
	}
	return err
}

// Error returns the reason for the mismatch and the path to the value.
func (m *Mismatch) Error() string {
	path, args := slices.Clone(m.path), slices.Clone(m.args)
	slices.Reverse(path)
	for i, a := range args {
		if text, ok := a.(string); ok {
			args[i] = Truncate(text)
		}
	}
	return fmt.Sprintf(m.format, args...) + " (at /" + strings.Join(path, "/") + ")"
}

// Integer returns the value of a number that is whole and fits 64 bits, in any notation: programs that know only floats write 1 as 1.0.
func (v *Value) Integer() (_ int64, ok bool) {
	if v.Kind != Number {
		return 0, false
	}
	if n, err := strconv.Atoi(v.Text); err == nil {
		return int64(n), true
	}
	// The exact value of a long number, or of one with a large exponent, would take long to calculate.
	const maxBytes, exponentBits = 100, 8
	_, exponent, hasExponent := strings.Cut(strings.ToLower(v.Text), "e")
	if _, err := strconv.ParseInt(exponent, 10, exponentBits); len(v.Text) > maxBytes || (hasExponent && err != nil) {
		return 0, false
	}
	exact, ok := new(big.Rat).SetString(v.Text)
	if !ok || !exact.IsInt() || !exact.Num().IsInt64() {
		return 0, false
	}
	return exact.Num().Int64(), true
}
