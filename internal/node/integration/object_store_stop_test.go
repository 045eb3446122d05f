package integration

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// A new cluster writes its claim and a metadata snapshot at once, so the stop often interrupts an upload.
func TestNoUploadOutlivesTheNode(t *testing.T) {
	for range 10 {
		store := t.TempDir()
		b := brokertest.Start(t, "barnabas.remote.storage.url=file://"+store, "barnabas.remote.storage.checkpoint.interval.ms=1")
		testkit.Eventually(t, "the node's first write to its store", func() bool {
			entries, _ := os.ReadDir(store)
			return len(entries) > 0
		}, testkit.Every(100*time.Microsecond))
		b.Stop()
		if uploads, _ := filepath.Glob(filepath.Join(store, ".upload-*")); len(uploads) > 0 {
			t.Fatalf("the node has stopped, and still writes %v", uploads)
		}
	}
}
