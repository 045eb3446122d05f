//go:build long

package faults

import "testing"

func TestStorageFaults(t *testing.T) { runScenarios(t, storageScenarios) }
