package audit

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestNameKeyIsKeptUnlessItIsDamaged(t *testing.T) {
	path, logger := filepath.Join(t.TempDir(), "audit.jsonl"), slog.New(slog.DiscardHandler)
	first := OpenNameKey(path, logger)
	if again := OpenNameKey(path, logger); !bytes.Equal(first, again) {
		t.Error("the second start has another key")
	}
	must(t, os.Truncate(nameKeyPath(path), 0))
	next := OpenNameKey(path, logger)
	if stored, err := readNameKey(path); err != nil || !bytes.Equal(stored, next) || next.prefix() == first.prefix() {
		t.Errorf("the damaged key is not replaced by one with another id: %v", err)
	}
	if unstored := OpenNameKey(filepath.Join(path, "no directory", "log"), logger); len(unstored) != nameKeyBytes {
		t.Error("names are hashed without a key if it cannot be stored")
	}
}
