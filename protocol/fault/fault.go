// Package fault turns a panic in a decoder into an error.
//
// Use it only for code that does nothing but parse untrusted bytes: a panic in that code must not leave shared state half
// updated or a lock held. Everywhere else a panic ends the process (docs/decisions/0004-panics.md).
package fault

import (
	"errors"
	"fmt"
	"path"
	"runtime"
	"strings"
)

// Error is a panic that [Recover] has recovered.
type Error struct {
	Function string // the function that panicked
	Stack    string // functions, files and lines; no arguments, which may be secrets
	text     string
}

// Error says what went wrong and where. It never quotes the untrusted input.
func (e *Error) Error() string { return fmt.Sprintf("panic in %s: %s", e.Function, e.text) }

// Recover is deferred around a decoder. It recovers a panic and stores it in err. With the build tag "invariants" it does
// not recover, so that tests cannot miss the panic.
func Recover(err *error) {
	if Disabled {
		return
	}
	if v := recover(); v != nil {
		*err = newError(v)
	}
}

// Is reports whether err is a panic that [Recover] has recovered.
func Is(err error) bool {
	var f *Error
	return errors.As(err, &f)
}

func newError(v any) *Error {
	e := &Error{text: fmt.Sprintf("a %T", v)}
	var runtimeError runtime.Error
	if cause, ok := v.(error); ok && errors.As(cause, &runtimeError) {
		e.text = runtimeError.Error()
	}
	pcs := make([]uintptr, 64)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs)])
	var stack []string
	panicked := false
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if panicked && !strings.HasPrefix(f.Function, "runtime.") {
			stack = append(stack, fmt.Sprintf("%s %s:%d", f.Function, path.Base(f.File), f.Line))
			if e.Function == "" {
				e.Function = f.Function
			}
		}
		panicked = panicked || f.Function == "runtime.gopanic"
	}
	e.Stack = strings.Join(stack, " < ")
	return e
}
