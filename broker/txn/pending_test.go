package txn

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

const offsetsPartition = "__consumer_offsets-7"

// addWaiting sends a request that may wait for each partition, and collects the error codes of the responses.
func (w *world) addWaiting(codes *[]int, epoch int16, partitions ...string) {
	for _, p := range parsePartitions(partitions) {
		w.step(addPartitionsEvent{id: "tx", producerID: 1, producerEpoch: epoch, clientVersion: epochBump,
			partitions: []protocol.TopicPartition{p}, waitForPrevious: true,
			reply: func(code protocol.ErrorCode, _ []protocol.TopicPartition) { *codes = append(*codes, int(code)) }})
	}
}

// deliver delivers the oldest event that is held. For a write, code is its outcome.
func (w *world) deliver(code protocol.ErrorCode) {
	event := w.held[0]
	w.held = w.held[1:]
	if written, ok := event.(writtenEvent); ok {
		event = writtenEvent{write: written.write, code: code}
	}
	w.step(event)
}

func TestWaitingAdditionsShareARecordBehindTheCompletion(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "a-0")
	w.holdMarkers = true
	w.end("tx", 1, 0, true, 2)
	w.holdWrites, w.log = true, nil
	var codes []int
	w.addWaiting(&codes, 1, "a-0", "a-1", "a-2")
	w.expectLog()
	w.deliver(protocol.None) // the marker
	w.expectLog("tx 4 e1 []", "tx 1 e1 [a-0 a-1 a-2]")
	w.expect("the state that is shown", w.core.get("tx").describe().State.String(), "PrepareCommit")
	w.deliver(protocol.None)
	w.expect("after the completion", fmt.Sprint(codes), "[]")
	w.deliver(protocol.None)
	w.expect("after their record", fmt.Sprint(codes), "[0 0 0]")
}

func TestFailedWriteFailsItsSuccessors(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.holdWrites = true
	var codes []int
	w.addWaiting(&codes, 0, "a-0", "a-1", "a-2")
	w.end("tx", 1, 0, true, 2)
	w.deliver(protocol.None)
	w.deliver(protocol.ErrNotEnoughReplicas)
	w.release()
	w.expect("additions", fmt.Sprint(codes), "[0 15 15]")
	w.expect("commit", w.lastResponse, "15 pid -1 e-1")
	w.expect("markers", fmt.Sprint(w.markers), "[]")
	w.expect("partitions", fmt.Sprint(w.core.get("tx").describe().Topics), "[{a [0]}]")
	w.expect("the queued decision", fmt.Sprint(w.records[len(w.records)-1].Size()), "0 0")
}

func TestStalledReplicationBoundsTheWritesOfAnID(t *testing.T) {
	w := newWorld(t)
	w.holdWrites = true
	for range 3 * maxWaiters {
		w.init("tx", -1, -1)
	}
	w.step(w.deadlines[len(w.deadlines)-1])
	if tx := w.core.transactions["tx"]; len(tx.pending) != maxWaiters || len(tx.deferred) != 0 {
		t.Errorf("%d writes and %d requests wait", len(tx.pending), len(tx.deferred))
	}
}

func TestLargeRecordsDoNotPileUp(t *testing.T) {
	w := newWorld(t)
	w.holdWrites = true
	for range maxWaiters {
		w.init(strings.Repeat("x", 30_000), -1, -1)
	}
	if len(w.held) != 1 {
		t.Errorf("%d writes are pending", len(w.held))
	}
}

// worldWithReservation has an open transaction, after one with offsets.
func worldWithReservation(t *testing.T) *world {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "a-0", offsetsPartition)
	w.end("tx", 1, 0, true, 2)
	w.log = nil
	w.add("tx", 1, 1, 2, "a-0")
	w.expectLog("tx 1 e1 [__consumer_offsets-7 a-0]")
	return w
}

func TestReservedPartitionIsAddedWithoutAWrite(t *testing.T) {
	w := worldWithReservation(t)
	w.expect("add", w.add("tx", 1, 1, 2, offsetsPartition), "0")
	w.expectLog()
	for _, w := range []*world{w, w.successor()} {
		w.end("tx", 1, 1, true, 2)
		w.expectLog("tx 2 e2 [__consumer_offsets-7 a-0]", "tx 4 e2 []")
	}
}

func TestUnusedReservationHasNoEffect(t *testing.T) {
	w := worldWithReservation(t)
	w.expect("verify", w.verify("tx", 1, 1, offsetsPartition), "0 missing 1")
	w.expect("describe", fmt.Sprint(w.core.get("tx").describe().Topics), "[{a [0]}]")
	w.end("tx", 1, 1, true, 2)
	w.add("tx", 1, 2, 2, "a-0")
	w.expectLog("tx 2 e2 [a-0]", "tx 4 e2 []", "tx 1 e2 [a-0]")
}

// The failed decision may be in the log, and the next coordinator would then write no marker for the offsets.
func TestFailedDecisionEndsTheReservation(t *testing.T) {
	w := worldWithReservation(t)
	w.holdWrites = true
	w.end("tx", 1, 1, false, 2)
	w.deliver(protocol.ErrKafkaStorageError)
	w.expect("add", w.add("tx", 1, 1, 2, offsetsPartition), "no response")
	w.expectLog("tx 3 e2 [a-0]", "tx 1 e1 [__consumer_offsets-7 a-0]")
}

// The client has given up on its first request. If that were decided after the retry, it would fence the client.
func TestHeldInitProducerIDDoesNotFenceItsRetry(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "a-0")
	w.holdWrites = true
	w.init("tx", -1, -1)
	var retry producerResult
	w.step(initProducerIDEvent{id: "tx", timeoutMs: 60_000, producerID: noID, producerEpoch: noID, fresh: noID,
		reply: func(r producerResult) { retry = r }})
	w.release()
	w.expect("the first addition", w.add("tx", retry.producerID, retry.producerEpoch, 2, "a-0"), "0")
}
