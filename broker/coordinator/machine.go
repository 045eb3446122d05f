package coordinator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Machine holds the state of one partition and the rules for changing it. It does no I/O itself: its methods return the
// actions that the runtime must perform. The methods are called one at a time. All except Load run with the partition's
// lock held, so they must not block.
type Machine[W Write] interface {
	// Load is called for each batch of the partition, in log order, before any other method. It skips records that it
	// cannot read, so that one bad record does not make the whole partition unavailable.
	Load(batch []byte) error
	// Begin is called when everything that was loaded is replicated.
	Begin() (Loaded, Actions[W])
	// Step handles an event: a request, or a message from the rest of the broker.
	Step(event any) Actions[W]
	// Written receives the outcome of a write. If err is nil, offset is the offset of the write's first record. After
	// [ErrResigned], the only further calls are Written for other writes, and Unload.
	Written(w W, offset int64, err error) Actions[W]
	// Unload responds to all requests that still wait, because this broker no longer leads the partition. It is the last call,
	// and comes after the outcomes of all writes. Only the replies are used.
	Unload() Actions[W]
}

// Reverter is a [Machine] that changes its state before the write, and can undo that. If the log rejects a batch, the runtime
// reverts the unfinished writes and ignores Actions.Reload. A full disk or a lack of replicas then causes no loads.
type Reverter[W Write] interface {
	// Revert undoes the change of a write. It is called for the newest write first.
	Revert(w W)
}

// Write is a group of records that are appended in the same batch and succeed or fail together. A write without records
// succeeds when everything before it is replicated.
type Write interface {
	// Size returns the number of records, and a bound on the bytes that they take in a batch; see [RecordBytes].
	Size() (records, bytes int)
	// AppendTo adds the records to a batch. It is called once, when the write leaves the queue to be appended.
	AppendTo(*protocol.BatchBuilder) error
	// Transaction returns the transaction that the records belong to, or nil. Such records get a batch of their own, because a
	// batch has only one producer.
	Transaction() *Transaction
}

// Transaction identifies the producer transaction that a write belongs to.
type Transaction struct {
	Producer     protocol.Producer
	Verification any // proof that the partition is in the transaction; passed to the storage
}

// RecordBytes returns an upper bound on the size of a record in a batch.
func RecordBytes(key, value []byte) int {
	const overhead = 32
	return overhead + len(key) + len(value)
}

// Actions are the work that a machine asks the runtime to do.
type Actions[W Write] struct {
	Writes  []W
	Effects []func() // side effects, such as sending transaction markers; called in order, before the next append
	Replies []func() // functions that respond to requests
	Reload  bool     // a failed write has made the state differ from the log: load the partition again
}

// Loaded describes what was read of a partition, for the log and the metrics.
type Loaded struct {
	Keys    int   // the number of keys loaded, such as groups or transactional ids
	Skipped int64 // records that could not be read
	Failure error // the error for the first skipped record
}

// Storage reads and writes the internal topic that holds a coordinator's state.
type Storage interface {
	// PartitionCount returns the number of partitions of the topic, 0 while it does not exist.
	PartitionCount() int32

	// HasMoved reports whether this broker has lost the leadership of a partition, although [Runtime.Resign] may not have been
	// called. It is called for each request, and must not block.
	HasMoved(partition int32) bool

	// MaxBatchBytes returns the size of the largest batch that the partition currently accepts.
	MaxBatchBytes(partition int32) int

	// Load passes every batch of a partition that this broker leads to fn, from the log start offset to the log end offset,
	// one whole batch of any magic at a time. The bytes are valid until fn returns. It returns early with fn's error, when ctx
	// ends or when the leadership is lost.
	Load(ctx context.Context, partition int32, fn func(batch []byte) error) error

	// Append appends one batch to a partition that this broker leads, and calls done exactly once, possibly before Append
	// returns. The callback gets either an error or, once the high watermark has passed the batch, the offset of the first
	// record. Calls for one partition do not overlap, but several may wait for their outcomes, which can come in any order.
	//
	// The error is ErrRequestTimedOut or ErrNotEnoughReplicasAfterAppend if the batch is in the log but was not replicated
	// within the timeout. After ErrNotLeaderOrFollower, the next leader may or may not have the batch. If the log
	// rejects the batch, done is called before Append returns, with a negative offset.
	Append(a Append, done func(firstOffset int64, err error))
}

// Append is one batch for one partition.
type Append struct {
	Partition int32
	// The leader epoch in which the coordinator made its decision; the storage rejects the batch in a later epoch.
	LeaderEpoch int32
	// Batch may be empty. Append then only waits until everything in the partition is replicated. The storage may use the
	// bytes until Append returns.
	Batch   []byte
	Timeout time.Duration // longest wait for replication; 0: as long as this broker leads the partition

	// Verification is copied from [Transaction], if the batch belongs to a transaction.
	Verification any
}

// ErrResigned is the outcome of writes that are still unfinished when this broker loses the leadership of their partition.
// The next coordinator may or may not find their records in the log.
var ErrResigned = fmt.Errorf("%w: the coordinator has resigned", protocol.ErrNotLeaderOrFollower)

// CodeOf returns the error code in an error of a [Storage].
func CodeOf(err error) protocol.ErrorCode {
	if err == nil {
		return protocol.None
	}
	var code protocol.ErrorCode
	if errors.As(err, &code) && code != protocol.None {
		return code
	}
	return protocol.ErrUnknownServerError
}

// WriteCode translates a [Storage] error code into the code for clients. Transient failures become codes after which
// clients retry, on this broker or on the next coordinator.
func WriteCode(code protocol.ErrorCode) protocol.ErrorCode {
	switch code {
	case protocol.ErrUnknownTopicOrPartition, protocol.ErrNotEnoughReplicas, protocol.ErrNotEnoughReplicasAfterAppend, protocol.ErrRequestTimedOut:
		return protocol.ErrCoordinatorNotAvailable
	case protocol.ErrNotLeaderOrFollower, protocol.ErrKafkaStorageError, protocol.ErrFencedLeaderEpoch:
		return protocol.ErrNotCoordinator
	case protocol.ErrMessageTooLarge, protocol.ErrRecordListTooLarge, protocol.ErrInvalidFetchSize:
		return protocol.ErrUnknownServerError
	}
	return code
}
