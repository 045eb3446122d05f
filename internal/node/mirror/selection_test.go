package mirror

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

func TestUsualNamesOfPositionsAreRecognized(t *testing.T) {
	for name, want := range map[string]rank{
		"connect-offsets":           positionsRank,
		"mm2-offsets.east.internal": positionsRank,
		"debezium-offsets":          positionsRank,
		"debezium_offsets":          positionsRank,
		"debezium.offsets":          positionsRank,
		"carbonoffsets":             resultsRank,
		"orders":                    resultsRank,
	} {
		if got := rankOf(&metadata.Mirror{}, name); got != want {
			t.Errorf("%s has the rank %d, want %d", name, got, want)
		}
	}
}
