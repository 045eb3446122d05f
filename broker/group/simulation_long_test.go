//go:build long

package group

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestSimulationLong(t *testing.T) {
	testkit.DrawSeed(t, "sim.from")
	runSimulations(t, 1000)
}
