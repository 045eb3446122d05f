package recordio

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Just after a change of the leader, the offset of a partition may be unknown. If that were taken for
// offset 0, the group would read all records again.
func TestUnknownOffsetIsNotTheFirst(t *testing.T) {
	listed := kadm.ListedOffsets{"t": {0: {Offset: 7}, 1: {Offset: -1, Err: kerr.NotLeaderForPartition}}}
	if o, err := ListedOffset(listed, "t", 0); o != 7 || err != nil {
		t.Errorf("offset %d, error %v", o, err)
	}
	for partition, want := range map[int32]error{1: kerr.NotLeaderForPartition, 2: kerr.UnknownTopicOrPartition} {
		if o, err := ListedOffset(listed, "t", partition); !errors.Is(err, want) {
			t.Errorf("partition %d: offset %d, error %v", partition, o, err)
		}
	}
}
