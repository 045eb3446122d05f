//go:build long

package overload

import (
	"flag"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

var (
	seed      = flag.Uint64("seed", 0, "chooses the order in which the pools are filled, and the first of 20 random mixes")
	seedRange = flag.String("seeds", "", "a range of random mixes instead, such as 1-20")
)

var loads = []struct {
	name string
	run  func(t *testing.T)
}{
	{"stalled-clients", func(t *testing.T) { stallClients(t, scenarios(1)) }},
	{"flood", floodWithoutLogin},
	{"endless-groups", createGroupsWithoutEnd},
	{"full-pools/256MiB/together", func(t *testing.T) { fillAllPools(t, newContainer(t, 256<<20), together) }},
	{"full-pools/256MiB/in-turn", func(t *testing.T) { fillAllPools(t, newContainer(t, 256<<20), inTurn) }},
	{"full-pools/256MiB/ulimit", func(t *testing.T) { fillAllPools(t, newDataLimit(256<<20), inTurn) }},
	{"full-pools/1024MiB/together", func(t *testing.T) { fillAllPools(t, newContainer(t, 1<<30), together) }},
	{"full-pools/1024MiB/in-turn", func(t *testing.T) { fillAllPools(t, newContainer(t, 1<<30), inTurn) }},
	{"full-pools/1024MiB/ulimit", func(t *testing.T) { fillAllPools(t, newDataLimit(1<<30), inTurn) }},
	{"full-cluster", loseOneOfThreeFullBrokers},
	{"random-mixes/256MiB", func(t *testing.T) { runMixes(t, 256) }},
	{"random-mixes/512MiB", func(t *testing.T) { runMixes(t, 512) }},
}

func TestOverload(t *testing.T) {
	testkit.DrawSeed(t, "seed")
	for _, load := range loads {
		t.Run(load.name, load.run)
	}
}

func runMixes(t *testing.T, limitMiB int) {
	from, to := *seed, *seed+19
	if *seedRange != "" {
		if _, err := fmt.Sscanf(*seedRange, "%d-%d", &from, &to); err != nil || to < from {
			t.Fatalf("-seeds %s is no range such as 1-20", *seedRange)
		}
	}
	for each := from; each <= to; each++ {
		t.Run(fmt.Sprint("seed-", each), func(t *testing.T) { runMix(t, limitMiB, each) })
	}
}
