//go:build long

package robustness

import "testing"

func TestRobustness(t *testing.T) { testRobustness(t, scenarios(*idleConnections, 1)) }
