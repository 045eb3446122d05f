//go:build long

package nodesim

import (
	"flag"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

var historiesFlag = flag.Int("histories", 4000, "how many histories TestNewSeeds runs")

// TestNewSeeds runs histories from a random seed on, and the first hundred of them twice. A tenth as many with a repair follow.
func TestNewSeeds(t *testing.T) {
	testkit.DrawSeed(t, "seed")
	first := *seedFlag
	s := newSimulation(t, map[string]string{})
	results := s.runAll(t, first, *historiesFlag)
	sumUp(t, results)
	if first < firstRepairSeed {
		sumUp(t, s.runAll(t, firstRepairSeed+first, *historiesFlag/10))
	}
	s.checkReplay(t, first, results[:min(100, len(results)/10)])
}
