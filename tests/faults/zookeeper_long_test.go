//go:build long

package faults

import "testing"

func TestZooKeeperFaults(t *testing.T) { runScenarios(t, zooKeeperScenarios) }
