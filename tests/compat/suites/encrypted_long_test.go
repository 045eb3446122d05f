//go:build long

package suites

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// TestSuitesEncrypted runs the suites of the four clients with encryption as the default of all topics.
func TestSuitesEncrypted(t *testing.T) {
	r := newRunner(t, string(peers.Barnabas))
	program, err := r.cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(workdir.New(t), "key")
	if out, err := exec.CommandContext(t.Context(), program, "key", "create", key).CombinedOutput(); err != nil {
		t.Fatalf("create a key: %v\n%s", err, out)
	}
	r.config = map[string]string{"barnabas.encryption": "true", "barnabas.encryption.key.file": key}
	r.test(t, "kgo", "kafka-go", "kafka-python", "librdkafka")
}
