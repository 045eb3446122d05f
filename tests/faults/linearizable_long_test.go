//go:build long

package faults

import "testing"

// TestReadsAreLinearizable replaces leaders and coordinators that clients still reach, and asks all brokers for offsets.
func TestReadsAreLinearizable(t *testing.T) { runScenarios(t, linearizableScenarios) }
