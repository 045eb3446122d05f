package lifecycle

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// More logs have failed than a heartbeat may name, and some have no other replica. They are named in each heartbeat, and must not keep
// those from being named that another broker can lead.
func TestFailedReplicasWithSuccessorsAreNamedFirst(t *testing.T) {
	tp := func(topic string, n int32) protocol.TopicPartition {
		return protocol.TopicPartition{Topic: topic, Partition: n}
	}
	failed := []failedReplica{{tp("alone", 1), false, false}, {tp("alone", 0), false, false}, {tp("behind", 0), false, true}}
	for n := range int32(5) {
		failed = append(failed, failedReplica{TopicPartition: tp("replicated", 4-n), othersInSync: true, others: true})
	}
	for _, want := range [][]protocol.TopicPartition{
		{tp("replicated", 0), tp("replicated", 1), tp("replicated", 2)},
		{tp("replicated", 3), tp("replicated", 4), tp("behind", 0)},
		{tp("behind", 0), tp("alone", 0), tp("alone", 1)},
		{tp("behind", 0), tp("alone", 0), tp("alone", 1)},
	} {
		named := failedReplicasToReport(failed, 3)
		if !slices.Equal(named, want) {
			t.Errorf("a heartbeat names %v, not %v", named, want)
		}
		// The controller takes those out of the ISR that others can replace.
		failed = slices.DeleteFunc(failed, func(r failedReplica) bool { return r.othersInSync && slices.Contains(named, r.TopicPartition) })
	}
}
