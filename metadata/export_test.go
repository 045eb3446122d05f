package metadata

import "testing"

// PlantRecordLevel gives the type of a record another level until the test ends.
func PlantRecordLevel(t *testing.T, r Record, level Level) {
	kind := &recordKinds[r.recordType()]
	before := kind.level
	kind.level = level
	t.Cleanup(func() { kind.level = before })
}
