package txn

import (
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// noID means that there is no producer id, or no epoch.
const noID = -1

// lastEpoch is the highest epoch that a producer can get. The next higher epoch is reserved for the marker of the producer's
// last transaction. After that transaction the producer gets a new producer id.
const lastEpoch = math.MaxInt16 - 1

// epochBump is the first transaction version (KIP-890) in which every end of a transaction raises the producer's epoch. A
// delayed request from an earlier transaction can therefore be recognized by its old epoch.
const epochBump = 2

// idState is the state of a transactional id, as __transaction_state stores it.
type idState struct {
	state              State
	producerID         int64
	previousProducerID int64 // the id that the producer had until it used up all epochs of that id, or -1
	nextProducerID     int64 // the id that the producer gets once this transaction's markers are written
	epoch              int16 // -1 until the first record is written
	lastEpoch          int16 // the same producer's previous epoch, or -1; see previousHeader
	clientVersion      int16 // transaction version of the client
	timeoutMs          int32
	partitions         partitionSet
	startMs            int64 // when the transaction started, or -1
	lastUpdateMs       int64
	isDistrusted       bool // not stored; see transaction.distrust
}

func newIDState(producerID int64) idState {
	return idState{
		producerID: producerID, previousProducerID: noID, nextProducerID: noID, epoch: noID, lastEpoch: noID,
		startMs: -1, lastUpdateMs: -1,
	}
}

// transaction is a transactional id with its current transaction, which goes through these states:
//
//	Empty → Ongoing → PrepareCommit → CompleteCommit
//	                → PrepareAbort  → CompleteAbort
//
// It becomes Ongoing when the first partition is added. When the record with a Prepare state is replicated, the decision is
// final and the markers are sent. A Complete state is written when every partition has its marker. Only then can the next
// transaction begin, or InitProducerId reset the state to Empty. Clients of transaction version 2 can also abort while no
// transaction is open, which only gives them a new epoch.
type transaction struct {
	id string

	owner        string // see budget.go
	countedBytes int64  // what the account has for this id
	loadedFrom   int64  // the offset of the batch from which the id was loaded

	// Invariant: idState is the content of the last pending write, or else of the last replicated record. No write follows a
	// decision before the decision is replicated and all its markers are written.
	idState
	pending  []*write // records that are not replicated yet, oldest first
	deferred []deferredRequest
	reserved protocol.TopicPartition // see reservation.go; zero if there is none, or once it is added

	// Invariant: unmarked is empty unless the state is a Prepare state. The Complete record is written only when it is
	// empty. These fields are not stored, so the next coordinator sends all markers again.
	decision int64        // identifies the current commit or abort, so that results of older markers are ignored
	unmarked partitionSet // partitions of a prepared transaction whose marker is not written yet
	failed   partitionSet // the subset of the field unmarked whose marker failed and will be sent again
}

// core holds the transactional ids of one partition of __transaction_state. It makes decisions but has no side effects: step
// takes an event and returns the actions for the caller to execute.
type core struct {
	cfg              *Config
	account          *limit.Account // may be nil
	coordinatorEpoch int32
	transactions     map[string]*transaction
	mostTransactions int                       // the highest size of that map before a removal
	retrying         map[*transaction]struct{} // transactions with a failed marker or completion record
	decisions        int64
	deferrals        int64
	unloaded         bool

	nowMs int64 // the time of the event that step is processing
	out   actions
}

// actions is the result of a step. The caller carries them out in the order of the fields.
type actions struct {
	writes    []*write
	markers   []markerRequest
	retry     bool            // send a retryMarkersEvent after a pause
	deadlines []deadlineEvent // send each after maxDeferral
	replies   []func()
}

// markerRequest asks the caller to write the same commit or abort marker to several partitions.
type markerRequest struct {
	id         string
	decision   int64
	marker     Marker
	partitions partitionSet
}

// These events are not requests. The events for requests are declared next to their handlers.
type (
	// writtenEvent reports the outcome of a write.
	writtenEvent struct {
		write *write
		code  protocol.ErrorCode
	}
	// markerWrittenEvent reports the outcome of writing a marker to one partition.
	markerWrittenEvent struct {
		id        string
		decision  int64
		partition protocol.TopicPartition
		written   bool
	}
	// retryMarkersEvent resends the markers that could not be written.
	retryMarkersEvent struct{}
	// deadlineEvent ends the wait of a deferred request.
	deadlineEvent struct {
		id     string
		number int64
	}
	// abortTimedOutEvent aborts the transactions that have exceeded their timeout.
	abortTimedOutEvent struct{}
	// forceTimeoutEvent aborts one transaction as if it had exceeded its timeout.
	forceTimeoutEvent struct{ id string }
	// expireIDsEvent removes the transactional ids that have not been used for a long time.
	expireIDsEvent struct{}
	// loadedEvent completes the transactions that an earlier coordinator had decided but not completed.
	loadedEvent struct{}
	// unloadEvent responds to all waiting requests, because this broker no longer leads the partition.
	unloadEvent struct{}
)

func newCore(cfg *Config, coordinatorEpoch int32) *core {
	return &core{cfg: cfg, coordinatorEpoch: coordinatorEpoch,
		transactions: make(map[string]*transaction), retrying: make(map[*transaction]struct{})}
}

// step processes one event. The caller owns the returned actions.
func (c *core) step(nowMs int64, event any) actions {
	c.nowMs, c.out = nowMs, actions{}
	c.handle(event)
	return c.out
}

func (c *core) handle(event any) {
	switch e := event.(type) {
	case initProducerIDEvent:
		c.initProducerID(e)
	case addPartitionsEvent:
		c.addPartitions(e)
	case endTxnEvent:
		c.endTransaction(e)
	case writtenEvent:
		c.onWritten(e)
	case deadlineEvent:
		c.expireDeferred(e)
	case markerWrittenEvent:
		c.onMarkersWritten(e)
	case retryMarkersEvent:
		c.retryFailed()
	case abortTimedOutEvent:
		c.abortTimedOut()
	case forceTimeoutEvent:
		if t := c.get(e.id); t != nil {
			c.abortIfOngoing(t)
		}
	case expireIDsEvent:
		c.expireIDs()
	case loadedEvent:
		c.resendMarkers()
	case unloadEvent:
		c.unload()
	default:
		panic("txn: unknown event")
	}
}

func (c *core) reply(f func()) { c.out.replies = append(c.out.replies, f) }

// unload responds to all waiting requests. The core is not used after that.
func (c *core) unload() {
	c.unloaded = true
	for _, t := range c.transactions {
		c.resumeDeferred(t)
	}
}

// get returns the transaction with the given transactional id. It returns nil if the id is unknown or its first record has
// not been written yet.
func (c *core) get(id string) *transaction {
	if t := c.transactions[id]; t != nil && t.committed().epoch != noID {
		return t
	}
	return nil
}
