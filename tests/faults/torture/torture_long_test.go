//go:build long

package torture

import "testing"

func TestTorture(t *testing.T) { testTorture(t, 1000) }
