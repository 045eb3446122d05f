package main

import "testing"

// The next level is planted by text, and only on demand. This test notices a change of that text at once.
func TestNextLevelHasItsPlaces(t *testing.T) {
	if _, err := nextLevelSources("../.."); err != nil {
		t.Error(err)
	}
}
