package cmdline

import (
	"fmt"
	"io"
)

// UsageError reports an invalid command line.
type UsageError struct{ Path, Message string }

// Error implements error.
func (e *UsageError) Error() string { return e.Message }

// Usagef returns a UsageError, for invalid or conflicting flags and arguments.
func Usagef(format string, args ...any) error {
	return &UsageError{Message: fmt.Sprintf(format, args...)}
}

// PrintUsageError prints err with a pointer to the help of the command at path.
func PrintUsageError(w io.Writer, path string, err error) {
	fmt.Fprintf(w, "%s: %v\nSee: %s --help\n", path, err, path)
}
