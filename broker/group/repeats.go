package group

import "github.com/barnabas-broker/barnabas/broker/network"

// seenNames tracks the groups and partitions that a request has mentioned so far. Like Apache Kafka, the broker answers repeated
// entries, but only until the response is large. After that it rejects them with INVALID_REQUEST, because otherwise a small
// request could produce a response of any size. The zero value is ready to use.
type seenNames struct {
	network.ResponseBudget
}

type namedKey struct {
	group     string
	partition partitionKey // zero if the key stands for the whole group
}

// refusesGroup records that the request mentions the group, and reports whether to reject it as a repetition.
func (n *seenNames) refusesGroup(id string) bool { return n.Refuses(namedKey{group: id}) }

// refusesPartition reports whether to reject a partition as a repetition. While the response is small, which is nearly
// always the case, it does not record the partition.
func (n *seenNames) refusesPartition(group string, p partitionKey) bool {
	return n.Full() && n.Refuses(namedKey{group: group, partition: p})
}
