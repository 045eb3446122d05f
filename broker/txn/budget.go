package txn

import (
	"errors"
	"maps"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each transactional id counts in the broker's budget for its owner: the principal that has last sent InitProducerId for it.
// A new id, and a transaction with unusually many partitions, are rejected if the owner has no room.

// Sizes on the heap, in bytes.
const (
	transactionBytes = 320 // the struct and its entry in core.transactions
	topicBytes       = 72  // a topic in a transaction's sets of partitions, without its name
	partitionBytes   = 6

	// ordinaryPartitionsBytes is the size up to which the partitions of a transaction may use the reserve of the budget.
	ordinaryPartitionsBytes = 2048
)

func (s partitionSet) heapBytes() (bytes int64) {
	for _, topic := range s {
		bytes += int64(topicBytes + len(topic.Topic)*9/8 + partitionBytes*len(topic.Partitions))
	}
	return bytes
}

// heapBytes estimates the memory of the transactional id if its transaction has these partitions.
func (t *transaction) heapBytes(partitions partitionSet) int64 {
	return int64(transactionBytes+(len(t.id)+len(t.owner))*5/4) + partitions.heapBytes()
}

// admit counts the transactional id with these partitions, if its owner has room. The error code is one after which producers
// try again until their own timeout: these APIs have no lasting one for a limit.
func (c *core) admit(t *transaction, partitions partitionSet) protocol.ErrorCode {
	more := t.heapBytes(partitions) - t.countedBytes
	if more <= 0 {
		return protocol.None
	}
	isNew := t.countedBytes == 0
	isResuming := !isNew && partitions.heapBytes() <= ordinaryPartitionsBytes
	err := c.account.Take(limit.Claim{Owner: t.owner, Bytes: more, IsNew: isNew, IsResuming: isResuming})
	switch {
	case errors.Is(err, limit.ErrUncounted):
		return protocol.ErrCoordinatorLoadInProgress
	case err != nil:
		return protocol.ErrCoordinatorNotAvailable
	}
	t.countedBytes += more
	return protocol.None
}

// recount makes the account follow the state of the transactional id.
func (c *core) recount(t *transaction) {
	bytes := t.heapBytes(t.partitions)
	c.account.Add(t.owner, bytes-t.countedBytes)
	t.countedBytes = bytes
}

// remove drops a transactional id from memory.
func (c *core) remove(t *transaction) {
	c.mostTransactions = max(c.mostTransactions, len(c.transactions))
	delete(c.transactions, t.id)
	if len(c.transactions) < c.mostTransactions/2 { // a map keeps the slots of deleted entries
		c.transactions, c.mostTransactions = maps.Collect(maps.All(c.transactions)), 0
	}
	c.account.Add(t.owner, -t.countedBytes)
	t.countedBytes = 0
}
