package group

import "github.com/barnabas-broker/barnabas/broker/network"

// repeatedEntryTracker tracks the groups and partitions that a request has mentioned so far. Like Apache Kafka, the broker serves repeated
// entries, but only until the response is large. After that it rejects them with INVALID_REQUEST, because otherwise a small
// request could produce a response of any size. The zero value is ready to use.
type repeatedEntryTracker struct {
	network.ResponseBudget
}

type requestEntryKey struct {
	group     string
	partition partitionKey // zero if the key stands for the whole group
}

// rejectsGroup records that the request mentions the group, and reports whether to reject it as a repetition.
func (n *repeatedEntryTracker) rejectsGroup(id string) bool {
	return n.Rejects(requestEntryKey{group: id})
}

// rejectsPartition reports whether to reject a partition as a repetition. While the response is small, which is nearly
// always the case, it does not record the partition.
func (n *repeatedEntryTracker) rejectsPartition(group string, p partitionKey) bool {
	return n.Full() && n.Rejects(requestEntryKey{group: group, partition: p})
}
