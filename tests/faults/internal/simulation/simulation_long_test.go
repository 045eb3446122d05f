//go:build long

package simulation

import "testing"

// longSeeds is the number of histories in the long runs of the tests in simulation_test.go.
const longSeeds = 400

func TestClusterKeepsItsPromisesLong(t *testing.T) { checkHistories(t, longSeeds) }

func TestOperatorsLoseNoRecordLong(t *testing.T) { checkOperators(t, longSeeds) }

func TestSeedIsOneHistoryLong(t *testing.T) { checkRepeatable(t, longSeeds) }

func TestSurvivingSegmentsAreReadLong(t *testing.T) { checkLosses(t, longSeeds) }
