//go:build peers

package simulation

import "testing"

// sampleSeeds is the number of histories in the second tier.
const sampleSeeds = 100

func TestClusterKeepsItsPromisesSample(t *testing.T) { checkHistories(t, sampleSeeds) }

func TestOperatorsLoseNoRecordSample(t *testing.T) { checkOperators(t, sampleSeeds) }

func TestSeedIsOneHistorySample(t *testing.T) { checkRepeatable(t, sampleSeeds) }
