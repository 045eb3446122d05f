//go:build long

package integration

import (
	"flag"
	"testing"
)

var pairCount = flag.Int("apply.pairs", 1000, "how many random pairs of declarations the long test applies")

func TestRandomPairsOfDeclarationsLong(t *testing.T) { testRandomPairs(t, *pairCount) }
