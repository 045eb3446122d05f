package txn

import (
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A job commits offsets for the same group in each transaction, and does so after its records are acknowledged. So the first
// record of a transaction already lists the partition of __consumer_offsets that the last transaction has used. The request
// that adds this reserved partition then needs no write.
//
// Invariant: the Ongoing record lists at least the partitions that were added. A coordinator that loads it takes the
// reserved partition for added, and at worst writes a marker that ends nothing.

// reserveOffsetsPartition chooses the reservation for the next transaction. It is called when a decision is replicated.
func (t *transaction) reserveOffsetsPartition() {
	t.reserved = protocol.TopicPartition{}
	if i, ok := t.partitions.find(group.OffsetsTopic); ok && len(t.partitions[i].Partitions) == 1 {
		t.reserved = protocol.TopicPartition{Topic: group.OffsetsTopic, Partition: t.partitions[i].Partitions[0]}
	}
}

// reservedPartitions returns the partitions with which a transaction begins.
func (t *transaction) reservedPartitions() partitionSet {
	if t.reserved.Topic == "" {
		return nil
	}
	return partitionSet(nil).with(t.reserved)
}

// addedPartitions returns the partitions of s, which is the newest or the committed state, without the reserved one.
func (t *transaction) addedPartitions(s *idState) partitionSet {
	if s.state != Ongoing {
		return s.partitions
	}
	return s.partitions.without(t.reserved)
}

// dropReservation makes the addition of the reserved partition need a write again. After a failed write that is necessary:
// the log may end with a decision that does not list the partition.
func (t *transaction) dropReservation() {
	t.partitions = t.addedPartitions(&t.idState)
	t.reserved = protocol.TopicPartition{}
}
