//go:build long

package faults

import "testing"

func TestBlackouts(t *testing.T) { runScenarios(t, blackoutScenarios) }
