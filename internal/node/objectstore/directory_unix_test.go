//go:build unix

package objectstore

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// The opening of a named pipe waits for a writer, as a call to a mount waits for its server.
func TestCallThatHangsEndsAtItsDeadlineOrWithItsContext(t *testing.T) {
	root := t.TempDir()
	pipe := filepath.Join(root, "k")
	must(t, syscall.Mkfifo(pipe, 0o600))
	shortCtx := open(t, Options{URL: "file://" + root, StallTimeout: 10 * time.Millisecond})
	wantFailure(t, shortCtx.Read(t.Context(), "k", 0, make([]byte, 1)), "no progress")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	wantFailure(t, open(t, Options{URL: "file://" + root, StallTimeout: time.Hour}).Read(ctx, "k", 0, make([]byte, 1)), "deadline")

	writer, err := os.OpenFile(pipe, os.O_RDWR, 0) // it ends both calls
	must(t, err)
	writer.Close()
}
