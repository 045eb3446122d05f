package document

import (
	"fmt"
	"slices"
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
