//go:build long

package kraftstore

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestReplicaHasWhatWasCommittedLong(t *testing.T) {
	testkit.DrawSeed(t, "sim.from")
	checkHistories(t, 5000)
}
