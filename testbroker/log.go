package testbroker

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"sync"
	"testing"
	"time"
)

// keptLogBytes is how much of the broker's log a failed test prints.
const keptLogBytes = 256 << 10

// logTail keeps the newest lines of the broker's log.
type logTail struct {
	echo io.Writer // gets each line immediately; may be nil

	mu      sync.Mutex
	text    []byte // at most twice keptLogBytes, so that not every write has to move it
	written int64
}

// Write implements [io.Writer]. It never fails, because the broker would then lose its standard error.
func (l *logTail) Write(p []byte) (int, error) {
	if l.echo != nil {
		_, _ = l.echo.Write(p)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.written += int64(len(p))
	l.text = append(l.text, p...)
	if len(l.text) > 2*keptLogBytes {
		l.text = append(l.text[:0], l.text[len(l.text)-keptLogBytes:]...)
	}
	return len(p), nil
}

// String returns the newest lines.
func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written <= keptLogBytes {
		return string(l.text)
	}
	_, lines, _ := bytes.Cut(l.text[len(l.text)-keptLogBytes:], []byte("\n"))
	return fmt.Sprintf("(the first %d bytes are left out)\n%s", l.written-int64(len(lines)), lines)
}

// hasFailed reports whether a test has failed. A cleanup function calls it. If the test panics, package testing runs the cleanup
// functions before it marks the test as failed, so only the stack shows the failure.
func hasFailed(t testing.TB) bool {
	return t.Failed() || bytes.Contains(debug.Stack(), []byte("\npanic("))
}

// timeoutWarning is how long before the timeout of go test the log is printed.
const timeoutWarning = 500 * time.Millisecond

// printLogBeforeTimeout prints the log if the test still runs shortly before the timeout of go test. The timeout ends the process
// without running cleanup functions, and without printing what t.Log has collected.
func printLogBeforeTimeout(t testing.TB, log *logTail) {
	var deadline time.Time
	if test, ok := t.(interface{ Deadline() (time.Time, bool) }); ok {
		deadline, _ = test.Deadline()
	}
	if deadline.IsZero() {
		return
	}
	name := t.Name()
	timer := time.AfterFunc(time.Until(deadline)-timeoutWarning, func() {
		fmt.Fprintf(os.Stderr, "%s is about to time out. Log of the broker:\n%s", name, log)
	})
	t.Cleanup(func() { timer.Stop() })
}
