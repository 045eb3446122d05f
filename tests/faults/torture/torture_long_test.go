//go:build long

package torture

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestTorture(t *testing.T) {
	testkit.DrawSeed(t, "seed")
	testTorture(t, 1000)
}
