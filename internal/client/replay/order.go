package replay

import (
	"slices"
	"time"
)

// OldestFirst merges records of several partitions by their timestamps. The records of each partition must be in the order of
// their offsets. They keep that order, even if a producer's clock went back.
func OldestFirst[R any](all []R, placeOf func(R) (partition int32, timestamp time.Time)) []R {
	type entry struct {
		record R
		newest time.Time // of its partition up to this record
	}
	entries, newest := make([]entry, len(all)), map[int32]time.Time{}
	for i, r := range all {
		partition, timestamp := placeOf(r)
		if timestamp.After(newest[partition]) {
			newest[partition] = timestamp
		}
		entries[i] = entry{r, newest[partition]}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return a.newest.Compare(b.newest) })
	sorted := make([]R, len(all))
	for i, e := range entries {
		sorted[i] = e.record
	}
	return sorted
}
