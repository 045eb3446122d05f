//go:build long

package nodesim

import (
	"flag"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

var historiesFlag = flag.Int("histories", 4000, "how many histories TestNewSeeds, TestBlackouts and TestDamage run")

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

// TestBlackouts runs short histories on the default durability, in each of which all nodes lose their power at once. -seed counts
// from the first such history, so runs with -seed 1 and -seed 101 and with -histories 100 continue each other.
func TestBlackouts(t *testing.T) {
	testkit.DrawSeed(t, "seed")
	first := firstBlackoutSeed + *seedFlag%(firstDamageSeed-firstBlackoutSeed)
	results := newSimulation(t, map[string]string{}).runAll(t, first, *historiesFlag)
	sumUp(t, results)
	for i, r := range results {
		if r.Violation == "" && r.Counts["blackouts"] == 0 {
			t.Errorf("history %d has no blackout", first+uint64(i))
		}
	}
}

// TestDamage runs short histories in which disks damage logs. -seed counts from the first such history, as for TestBlackouts.
func TestDamage(t *testing.T) {
	testkit.DrawSeed(t, "seed")
	sumUp(t, newSimulation(t, map[string]string{}).runAll(t, firstDamageSeed+*seedFlag%firstDamageSeed, *historiesFlag))
}
