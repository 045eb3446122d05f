//go:build long

package memory

import (
	"flag"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

var (
	limitMiB  = flag.Int("memory", 0, "the memory limit of each broker in MiB; 0 runs the seeds in 256 MiB and in 512 MiB")
	seedRange = flag.String("seeds", "", "a range of seeds, such as 1-20; by default the 20 from -seed on")
	firstSeed = flag.Uint64("seed", 0, "the first seed, without -seeds")
)

func TestRandomMixes(t *testing.T) {
	var from, to uint64
	if *seedRange == "" {
		testkit.DrawSeed(t, "seed")
		from, to = *firstSeed, *firstSeed+19
	} else if _, err := fmt.Sscanf(*seedRange, "%d-%d", &from, &to); err != nil || to < from {
		t.Fatalf("-seeds %s is no range such as 1-20", *seedRange)
	}
	limits := []int{256, 512}
	if *limitMiB > 0 {
		limits = []int{*limitMiB}
	}
	for _, limit := range limits {
		for seed := from; seed <= to; seed++ {
			t.Run(fmt.Sprintf("%dMiB/seed-%d", limit, seed), func(t *testing.T) { runMix(t, limit, seed) })
		}
	}
}
