//go:build long

package storage

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestCrashesLoseNothingAndAreNoDamageLong(t *testing.T) {
	testkit.DrawSeed(t, "storage.seed")
	runHistories(t, 2000)
}
