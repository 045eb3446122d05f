//go:build long

package mirror_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
)

var (
	firstHistory = flag.Uint64("history", rand.Uint64N(1<<40), "the seed of the first history of commands")
	histories    = flag.Uint64("histories", 200, "the number of histories of commands")
)

func TestManyRandomCommandsLoseNoRecord(t *testing.T) {
	for i := range *histories {
		seed := *firstHistory + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runCommandHistory(t, seed, 25) })
	}
}
