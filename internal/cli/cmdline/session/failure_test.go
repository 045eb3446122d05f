package session

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// The error of a file satisfies net.Error. It must stay in the chain without being taken for a broker that is down.
func TestFailureOfFileKeepsItsCauseAndGetsNoAdvice(t *testing.T) {
	_, err := ReadProperties(filepath.Join(t.TempDir(), "missing"))
	if !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the cause is lost: %v", err)
	}
	for _, err := range []error{err, WrapFailure(err, "cannot start")} {
		var stderr strings.Builder
		e := NewEnv(Streams{Stderr: &stderr})
		if e.IsUnreachable(err) {
			t.Errorf("%v counts as an unreachable broker", err)
		}
		code := e.ExitCode(err)
		if text := stderr.String(); code != ExitError || strings.Count(text, "\n") != 1 || !strings.Contains(text, "cannot read the file: open ") {
			t.Errorf("exit code %d: %s", code, text)
		}
	}
}
