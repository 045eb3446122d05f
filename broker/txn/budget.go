package txn

import (
	"errors"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each transactional id counts in the broker's budget for its owner: the principal that has last sent InitProducerId for it.
// A new id, and a transaction with unusually many partitions, are rejected if the owner has no room.

// Upper bounds on the heap, in bytes.
const (
	transactionBytes = 384 // the struct and its entry in core.transactions
	topicBytes       = 128 // a topic in a transaction's sets of partitions, without its name
	partitionBytes   = 16

	// prepaidPartitionsBytes is the least that the partitions of a transactional id count. So an ordinary transaction of an id
	// that exists is never rejected.
	prepaidPartitionsBytes = 2048
)

// heapBytes estimates the memory of the transactional id if its transaction has these partitions.
func (t *transaction) heapBytes(partitions partitionSet) int64 {
	bytes := 0
	for _, topic := range partitions {
		bytes += topicBytes + 2*len(topic.Topic) + partitionBytes*len(topic.Partitions)
	}
	return int64(transactionBytes + (len(t.id)+len(t.owner))*5/4 + max(bytes, prepaidPartitionsBytes))
}

// admit counts the transactional id with these partitions, if its owner has room. The error code is one after which producers
// try again until their own timeout: these APIs have no lasting one for a limit.
func (c *core) admit(t *transaction, partitions partitionSet) protocol.ErrorCode {
	more := t.heapBytes(partitions) - t.countedBytes
	if more <= 0 {
		return protocol.None
	}
	err := c.account.Take(limit.Claim{Owner: t.owner, Bytes: more, IsNew: t.countedBytes == 0})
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
	delete(c.transactions, t.id)
	c.account.Add(t.owner, -t.countedBytes)
	t.countedBytes = 0
}
