//go:build long

package docs_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

func TestQueuesPageRunsAsWritten(t *testing.T) {
	pythonPath, err := peers.CacheFor(t).Librdkafka()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PYTHONPATH", pythonPath)
	runOnFreeAddresses(t, walk.Join(walk.Step(`configure broker localhost:9092
serve broker localhost:9092
export BARNABAS_BOOTSTRAP=localhost:9092`), parse(t, "queues.md", ""), walk.Step("halt broker")), "localhost:9092")
}
