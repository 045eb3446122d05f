//go:build long

package faults

import "testing"

func TestKRaftFaults(t *testing.T) { runScenarios(t, kraftScenarios) }
