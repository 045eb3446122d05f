//go:build long

package controller

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestInvariantsHoldThroughAnyHistoryLong(t *testing.T) {
	testkit.DrawSeed(t, "sim.from")
	checkHistories(t, 5000)
}
