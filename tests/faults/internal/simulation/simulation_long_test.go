//go:build long

package simulation

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// longSeeds is the number of histories in the long runs of the tests in simulation_test.go.
const longSeeds = 400

func TestClusterKeepsItsPromisesLong(t *testing.T) {
	testkit.DrawSeed(t, "from")
	checkHistories(t, longSeeds)
}

func TestOperatorsLoseNoRecordLong(t *testing.T) {
	testkit.DrawSeed(t, "from")
	checkOperators(t, longSeeds)
}

func TestSeedIsOneHistoryLong(t *testing.T) {
	testkit.DrawSeed(t, "from")
	checkRepeatable(t, longSeeds)
}

func TestSurvivingSegmentsAreReadLong(t *testing.T) {
	testkit.DrawSeed(t, "from")
	checkLosses(t, longSeeds)
}
