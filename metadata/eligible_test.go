package metadata

import (
	"bytes"
	"reflect"
	"testing"
)

// A program that does not know the marks reads them as further log ends, which it ignores.
func TestMarksOfReplicasAreStoredAsLogEnds(t *testing.T) {
	record := &PartitionChangeRecord{Eligible: &EligibleReplicas{LastKnown: []int32{1, 2}, LastKnownEnds: []LogEnd{{4, 5}, {-1, 0}},
		Synced: []int32{2, 1}, Bypassed: []int32{3}}}
	earlier := &PartitionChangeRecord{Eligible: &EligibleReplicas{LastKnown: []int32{1, 2},
		LastKnownEnds: []LogEnd{{4, 5}, {-1, 0}, {-2, 2}, {-2, 1}, {-3, 3}}}}
	encoded := AppendRecord(nil, record)
	if want := AppendRecord(nil, earlier); !bytes.Equal(encoded, want) {
		t.Errorf("the bytes are %x, want %x", encoded, want)
	}
	if parsed, _, err := ParseRecord(encoded); err != nil || !reflect.DeepEqual(parsed, record) {
		t.Errorf("parsed %+v, %v", parsed, err)
	}
}
