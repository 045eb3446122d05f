//go:build long

package faults

import "testing"

func TestClusterFaults(t *testing.T) { runScenarios(t, clusterScenarios) }
