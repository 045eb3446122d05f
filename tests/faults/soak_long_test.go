//go:build long

package faults

import "testing"

func TestSoak(t *testing.T) {
	s := soakScenario
	s.test(t)
}
