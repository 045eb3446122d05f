package group

import "testing"

// Each entry hashes the group id, which can be long, while the shard is locked.
func TestRepeatedPartitionHasOneReader(t *testing.T) {
	p := partitionKey{"orders", 0}
	readers := Readers{}
	readers.addCommitted(&group{id: "g", protocolType: consumerProtocolType, offsets: map[partitionKey]committedOffset{p: {}},
		members: []*member{{assignment: appendAssignment(nil, 0, []partitionKey{p, p, p})}}})
	if got := readers[ReaderKey{"g", "orders", 0}].Members; got != 1 {
		t.Errorf("the partition has %d readers", got)
	}
}
