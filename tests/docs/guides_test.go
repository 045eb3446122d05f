package docs_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestEncryptionPageRunsAsWritten(t *testing.T) { runGuide(t, "encryption.md") }

func runGuide(t *testing.T, page string) {
	w, err := parse(t, page, "").WithFreePorts()
	if err != nil {
		t.Fatal(err)
	}
	dir, bin := t.TempDir(), programs(t) // the time limit does not include the build
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if out, err := w.Run(ctx, dir, bin); err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "broker.log"))
		t.Fatalf("%v\n%s\nbroker.log:\n%s", err, out, log)
	}
}
