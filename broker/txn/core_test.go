package txn

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// world is a core with a log that takes every record at once and partitions that take every
// marker, unless the test holds them back.
type world struct {
	t       testing.TB
	core    *core
	nowMs   int64
	nextID  int64
	log     []string // records, as in the recorded lives of Apache
	records []*write
	markers []string

	deadlines    []deadlineEvent
	lastResponse string // to an InitProducerId or EndTxn, also if it has waited

	holdWrites  bool
	holdMarkers bool
	held        []any // events
}

func newWorld(t testing.TB) *world {
	cfg := Config{}.withDefaults()
	return &world{t: t, core: newCore(&cfg, 7), nowMs: 1_000_000, nextID: 1}
}

func (w *world) step(event any) {
	out := w.core.step(w.nowMs, event)
	for _, rec := range out.writes {
		w.records = append(w.records, rec)
		w.log = append(w.log, describeRecord(w.t, rec.key, rec.value))
	}
	w.deadlines = append(w.deadlines, out.deadlines...)
	for _, rec := range out.writes {
		w.later(w.holdWrites, writtenEvent{write: rec})
	}
	for _, m := range out.markers {
		for _, p := range m.partitions.all() {
			w.markers = append(w.markers, fmt.Sprintf("%v pid %d e%d commit %v coordinator %d v%d", p, m.marker.ProducerID,
				m.marker.ProducerEpoch, m.marker.Commit, m.marker.CoordinatorEpoch, m.marker.TransactionVersion))
			w.later(w.holdMarkers, markerWrittenEvent{id: m.id, decision: m.decision, partition: p, written: true})
		}
	}
	for _, f := range out.replies {
		f()
	}
}

func (w *world) later(hold bool, event any) {
	if hold {
		w.held = append(w.held, event)
		return
	}
	w.step(event)
}

func (w *world) release() {
	w.holdWrites, w.holdMarkers = false, false
	held := w.held
	w.held = nil
	for _, e := range held {
		w.step(e)
	}
}

func describeRecord(t testing.TB, key, value []byte) string {
	id, known, err := parseKey(key)
	if err != nil || !known {
		t.Fatalf("key %x: %v", key, err)
	}
	if value == nil {
		return id + " null"
	}
	m, err := parseValue(value)
	if err != nil {
		t.Fatalf("value %x: %v", value, err)
	}
	names := []string{}
	for _, p := range m.partitions.all() {
		names = append(names, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	}
	partitions := "[" + strings.Join(names, " ") + "]"
	if m.state == Empty {
		partitions = "null"
	}
	return fmt.Sprintf("%s %d e%d %s", id, m.state, m.epoch, partitions)
}

func (w *world) init(id string, pid int64, epoch int16) string {
	response := "no response"
	e := initProducerIDEvent{id: id, timeoutMs: 60_000, producerID: pid, producerEpoch: epoch, fresh: noID}
	e.reply = func(r producerResult) {
		if r.needsID {
			e.fresh = w.nextID
			w.nextID++
			w.step(e)
			return
		}
		response = fmt.Sprintf("%d pid %d e%d", r.code, r.producerID, r.producerEpoch)
		w.lastResponse = response
	}
	w.step(e)
	return response
}

func (w *world) end(id string, pid int64, epoch int16, commit bool, version int16) string {
	response := "no response"
	e := endTxnEvent{id: id, producerID: pid, producerEpoch: epoch, commit: commit, clientVersion: version, fresh: noID}
	e.reply = func(r producerResult) {
		if r.needsID {
			e.fresh = w.nextID
			w.nextID++
			w.step(e)
			return
		}
		response = fmt.Sprintf("%d pid %d e%d", r.code, r.producerID, r.producerEpoch)
		w.lastResponse = response
	}
	w.step(e)
	return response
}

func (w *world) add(id string, pid int64, epoch, version int16, partitions ...string) string {
	response := "no response"
	w.step(addPartitionsEvent{id: id, producerID: pid, producerEpoch: epoch, clientVersion: version, partitions: parsePartitions(partitions),
		reply: func(code protocol.ErrorCode, _ []protocol.TopicPartition) { response = fmt.Sprint(int(code)) }})
	return response
}

func (w *world) verify(id string, pid int64, epoch int16, partitions ...string) string {
	response := "no response"
	w.step(addPartitionsEvent{id: id, producerID: pid, producerEpoch: epoch, partitions: parsePartitions(partitions), verify: true,
		reply: func(code protocol.ErrorCode, missing []protocol.TopicPartition) {
			response = fmt.Sprintf("%d missing %d", code, len(missing))
		}})
	return response
}

func parsePartitions(names []string) []protocol.TopicPartition {
	var list []protocol.TopicPartition
	for _, name := range names {
		var p protocol.TopicPartition
		i := strings.LastIndex(name, "-")
		p.Topic = name[:i]
		fmt.Sscan(name[i+1:], &p.Partition)
		list = append(list, p)
	}
	return list
}

func (w *world) expect(what, got, want string) {
	w.t.Helper()
	if got != want {
		w.t.Errorf("%s: %s, want %s", what, got, want)
	}
}

func (w *world) expectLog(want ...string) {
	w.t.Helper()
	if !slices.Equal(w.log, want) {
		w.t.Errorf("records\n%s\nwant\n%s", strings.Join(w.log, "\n"), strings.Join(want, "\n"))
	}
	w.log = nil
}

// The lives and the records are Apache Kafka 4.3.1's, apart from the wait of InitProducerId and the reserved partition.
func TestProducerOfTransactionVersion2(t *testing.T) {
	w := newWorld(t)
	w.expect("unknown id", w.end("tx", 1, 0, true, 2), "49 pid -1 e-1")
	w.expect("init", w.init("tx", -1, -1), "0 pid 1 e0")
	w.expect("first partition", w.add("tx", 1, 0, 2, "orders-0"), "0")
	w.expect("the same again", w.add("tx", 1, 0, 2, "orders-0"), "0")
	w.expect("offsets", w.add("tx", 1, 0, 2, "__consumer_offsets-29"), "0")
	w.holdMarkers = true
	w.expect("commit", w.end("tx", 1, 0, true, 2), "0 pid 1 e1")
	w.expect("commit again, while it is pending", w.end("tx", 1, 0, true, 2), "51 pid -1 e-1")
	w.expect("abort while it is pending", w.end("tx", 1, 0, false, 2), "51 pid -1 e-1")
	w.expect("next transaction while it is pending", w.add("tx", 1, 1, 2, "orders-0"), "51")
	w.expect("init while it is pending", w.init("tx", -1, -1), "no response")
	w.step(w.deadlines[0])
	w.expect("init at its deadline", w.lastResponse, "51 pid -1 e-1")
	w.release()
	w.expect("commit again", w.end("tx", 1, 0, true, 2), "0 pid 1 e1")
	w.expect("abort after it", w.end("tx", 1, 0, false, 2), "48 pid -1 e-1")
	w.expectLog("tx 0 e0 null", "tx 1 e0 [orders-0]", "tx 1 e0 [__consumer_offsets-29 orders-0]",
		"tx 2 e1 [__consumer_offsets-29 orders-0]", "tx 4 e1 []")

	w.expect("next", w.add("tx", 1, 1, 2, "orders-0"), "0")
	w.expect("late commit of the first", w.end("tx", 1, 0, true, 2), "90 pid -1 e-1")
	w.expect("abort", w.end("tx", 1, 1, false, 2), "0 pid 1 e2")
	w.expect("commit of nothing", w.end("tx", 1, 2, true, 2), "48 pid -1 e-1")
	w.nowMs++
	w.expect("abort of nothing", w.end("tx", 1, 2, false, 2), "0 pid 1 e3")
	w.expect("its beginning", fmt.Sprint(w.core.transactions["tx"].startMs), fmt.Sprint(w.nowMs))
	w.expectLog("tx 1 e1 [__consumer_offsets-29 orders-0]", "tx 3 e2 [orders-0]", "tx 5 e2 []", "tx 3 e3 []", "tx 5 e3 []")
	want := []string{
		"__consumer_offsets-29 pid 1 e1 commit true coordinator 7 v2", "orders-0 pid 1 e1 commit true coordinator 7 v2",
		"orders-0 pid 1 e2 commit false coordinator 7 v2",
	}
	if !slices.Equal(w.markers, want) {
		t.Errorf("markers\n%s", strings.Join(w.markers, "\n"))
	}
}

func TestNewProducerFencesTheOldOne(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "orders-0")
	w.log = nil
	w.expect("B begins", w.init("tx", -1, -1), "0 pid 1 e2")
	w.expect("A adds", w.add("tx", 1, 0, 2, "orders-0"), "90")
	w.expect("A verifies", w.verify("tx", 1, 0, "orders-0"), "90 missing 0")
	w.expect("A commits", w.end("tx", 1, 0, true, 2), "90 pid -1 e-1")
	w.expect("A commits as an old client", w.end("tx", 1, 0, true, 0), "90 pid -1 e-1")
	w.expect("A aborts", w.end("tx", 1, 0, false, 2), "90 pid -1 e-1")
	w.expect("A begins anew", w.init("tx", 1, 0), "90 pid -1 e-1")
	w.expect("another producer id", w.end("tx", 5, 2, true, 2), "49 pid -1 e-1")
	w.expect("another producer id begins", w.init("tx", 5, 2), "90 pid -1 e-1")
	w.expect("an epoch ahead", w.end("tx", 1, 3, true, 2), "90 pid -1 e-1")
	w.expectLog("tx 3 e1 [orders-0]", "tx 5 e1 []", "tx 0 e2 null")
	w.expect("B goes on", w.add("tx", 1, 2, 2, "orders-0"), "0")
	w.expect("A begins anew while B is at it", w.init("tx", 1, 0), "90 pid -1 e-1")
	w.expect("B commits", w.end("tx", 1, 2, true, 2), "0 pid 1 e3")
}

func TestTransactionTimesOut(t *testing.T) {
	begin := func() *world {
		w := newWorld(t)
		w.init("slow", -1, -1)
		w.add("slow", 1, 0, 2, "orders-0")
		w.nowMs += 60_000
		w.step(abortTimedOutEvent{})
		w.expectLog("slow 0 e0 null", "slow 1 e0 [orders-0]")
		w.nowMs++
		w.step(abortTimedOutEvent{})
		w.expectLog("slow 3 e1 [orders-0]", "slow 5 e1 []")
		return w
	}
	w := begin()
	w.expect("old client", w.end("slow", 1, 0, false, 0), "90 pid -1 e-1")
	w.expect("commit", w.end("slow", 1, 0, true, 2), "90 pid -1 e-1")
	w.expect("abort", w.end("slow", 1, 0, false, 2), "0 pid 1 e1")
	w.expect("goes on", w.add("slow", 1, 1, 2, "orders-0"), "0")
	w.expect("commit", w.end("slow", 1, 1, true, 2), "0 pid 1 e2")
	w = begin()
	w.expect("begins anew", w.init("slow", 1, 0), "0 pid 1 e1")
	w.expect("asks again", w.init("slow", 1, 0), "0 pid 1 e1")
	w.expect("begins anew once more", w.init("slow", 1, 1), "0 pid 1 e2")
	w.expect("with an epoch from before", w.init("slow", 1, 0), "90 pid -1 e-1")
}

func TestProducerBeginsAnewWithItsTransactionOpen(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "orders-0")
	w.expect("first", w.init("tx", 1, 0), "0 pid 1 e1")
	w.expect("the response was lost", w.init("tx", 1, 0), "0 pid 1 e1")
}

func TestOldClientKeepsItsEpoch(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.expect("commit of nothing", w.end("tx", 1, 0, true, 0), "48 pid -1 e-1")
	w.expect("abort of nothing", w.end("tx", 1, 0, false, 0), "48 pid -1 e-1")
	w.add("tx", 1, 0, 0, "a-0", "a-1", "b-0")
	w.expect("verify", w.verify("tx", 1, 0, "a-1", "b-1"), "0 missing 1")
	w.holdMarkers = true
	w.expect("commit", w.end("tx", 1, 0, true, 0), "0 pid 1 e0")
	w.expect("commit again, while it is pending", w.end("tx", 1, 0, true, 0), "51 pid -1 e-1")
	w.expect("abort while it is pending", w.end("tx", 1, 0, false, 0), "51 pid -1 e-1")
	w.release()
	w.expect("commit again", w.end("tx", 1, 0, true, 0), "0 pid 1 e0")
	w.expect("abort", w.end("tx", 1, 0, false, 0), "48 pid -1 e-1")
	w.expect("next", w.add("tx", 1, 0, 0, "a-0"), "0")
	w.expect("commit", w.end("tx", 1, 0, true, 0), "0 pid 1 e0")
	w.expectLog("tx 0 e0 null", "tx 1 e0 [a-0 a-1 b-0]", "tx 2 e0 [a-0 a-1 b-0]", "tx 4 e0 []", "tx 1 e0 [a-0]", "tx 2 e0 [a-0]", "tx 4 e0 []")
}

func TestEpochsRunOut(t *testing.T) {
	begin := func(epoch int16) *world {
		w := newWorld(t)
		w.init("tx", -1, -1)
		w.core.transactions["tx"].epoch = epoch
		w.log, w.markers = nil, nil
		return w
	}
	w := begin(lastEpoch)
	w.add("tx", 1, lastEpoch, 2, "a-0")
	w.holdMarkers = true
	w.expect("commit", w.end("tx", 1, lastEpoch, true, 2), "0 pid 2 e0")
	w.expect("with the new id while it is pending", w.add("tx", 2, 0, 2, "a-0"), "51")
	w.expect("again while it is pending", w.end("tx", 1, lastEpoch, true, 2), "51 pid -1 e-1")
	w.release()
	w.expect("commit again", w.end("tx", 1, lastEpoch, true, 2), "0 pid 2 e0")
	w.expect("commit again at the next coordinator", w.successor().end("tx", 1, lastEpoch, true, 2), "0 pid 2 e0")
	w.expect("next", w.add("tx", 2, 0, 2, "a-0"), "0")
	w.expectLog("tx 1 e32766 [a-0]", "tx 2 e32767 [a-0]", "tx 4 e0 []", "tx 1 e0 [a-0]")
	w.expect("markers", fmt.Sprint(w.markers), "[a-0 pid 1 e32767 commit true coordinator 7 v2]")

	w = begin(lastEpoch)
	w.expect("a new producer", w.init("tx", -1, -1), "0 pid 2 e0")
	w = begin(lastEpoch)
	w.expect("the same producer", w.init("tx", 1, lastEpoch), "0 pid 2 e0")
	w.expect("the same producer again", w.init("tx", 1, lastEpoch), "0 pid 2 e0")

	w = begin(lastEpoch)
	w.add("tx", 1, lastEpoch, 2, "a-0")
	w.nowMs += 60_001
	w.step(abortTimedOutEvent{})
	w.expect("abort after a timeout", w.end("tx", 1, lastEpoch, false, 2), "0 pid 2 e0")
	w.expect("again", w.end("tx", 1, lastEpoch, false, 2), "0 pid 2 e0")
}

func TestTransactionalIDExpires(t *testing.T) {
	w := newWorld(t)
	w.init("used", -1, -1)
	w.init("open", -1, -1)
	w.add("open", 2, 0, 2, "a-0")
	w.log = nil
	w.nowMs += (7 * 24 * time.Hour).Milliseconds()
	w.step(expireIDsEvent{})
	w.expectLog()
	w.nowMs++
	w.step(expireIDsEvent{})
	w.expectLog("used null")
	w.expect("a producer comes back", w.init("used", 1, 0), "0 pid 3 e0")
}

func TestPatientRequestWaitsForTheTransactionBefore(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "a-0")
	w.holdMarkers = true
	w.end("tx", 1, 0, true, 2)
	response := "waits"
	w.step(addPartitionsEvent{id: "tx", producerID: 1, producerEpoch: 1, clientVersion: 2, partitions: parsePartitions([]string{"a-0"}), waitForPrevious: true,
		reply: func(code protocol.ErrorCode, _ []protocol.TopicPartition) { response = fmt.Sprint(int(code)) }})
	w.expect("while markers are written", response, "waits")
	w.release()
	w.expect("after", response, "0")
	w.expect("commit", w.end("tx", 1, 1, true, 2), "0 pid 1 e2")
}

// A partition without a leader may keep a transaction from being completed for days, in which its producer tries to write again and again.
func TestPatientRequestsDoNotPileUp(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "a-0")
	w.holdMarkers = true
	w.end("tx", 1, 0, true, 2)
	var responses []protocol.ErrorCode
	for range 100 {
		w.step(addPartitionsEvent{id: "tx", producerID: 1, producerEpoch: 1, clientVersion: 2, partitions: parsePartitions([]string{"a-0"}), waitForPrevious: true,
			reply: func(code protocol.ErrorCode, _ []protocol.TopicPartition) { responses = append(responses, code) }})
	}
	w.step(w.deadlines[88])
	if n := len(w.core.transactions["tx"].deferred); n > 11 || len(responses) != 100-n || responses[0] != protocol.ErrConcurrentTransactions {
		t.Errorf("%d of 100 requests still wait, the responses are %v", n, responses)
	}
	w.release()
	if len(responses) != 100 || responses[99] != protocol.None {
		t.Errorf("the responses are %v", responses)
	}
}

// A client that is not of transaction version 2 adds a partition while it writes to others, which need not wait for that.
func TestPartitionsAreVerifiedWhileOthersAreAdded(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 0, "a-0")
	w.holdWrites = true
	w.add("tx", 1, 0, 0, "b-0")
	w.expect("added before", w.verify("tx", 1, 0, "a-0"), "0 missing 0")
	w.expect("being added", w.verify("tx", 1, 0, "a-0", "b-0"), "51 missing 0")
	w.expect("of another epoch", w.verify("tx", 1, 1, "a-0"), "51 missing 0")
	w.release()
	w.expect("added now", w.verify("tx", 1, 0, "a-0", "b-0"), "0 missing 0")
}

// A record that could not be written has decided nothing.
func TestFailedWriteLeavesEverythingAsItWas(t *testing.T) {
	w := newWorld(t)
	w.holdWrites = true
	w.init("tx", -1, -1)
	fail := func() {
		for _, e := range w.held {
			w.step(writtenEvent{write: e.(writtenEvent).write, code: protocol.ErrNotEnoughReplicas})
		}
		w.held = nil
	}
	fail()
	if len(w.core.transactions) != 0 {
		t.Error("a transactional id that was never written is known")
	}
	w.holdWrites = false
	w.expect("init", w.init("tx", -1, -1), "0 pid 2 e0")
	w.add("tx", 2, 0, 2, "a-0")
	w.holdWrites = true
	w.end("tx", 2, 0, true, 2)
	fail()
	if len(w.markers) != 0 {
		t.Errorf("markers without a decision: %v", w.markers)
	}
	w.holdWrites = false
	w.expect("abort", w.end("tx", 2, 0, false, 2), "0 pid 2 e1")
}

// loadWrites loads a core from the batches that the writes leave in the log.
func loadWrites(t testing.TB, c *core, writes []*write) {
	l := loader{core: c}
	var b protocol.BatchBuilder
	for _, w := range writes {
		b.Reset(nil, protocol.BatchOptions{})
		if err := w.AppendTo(&b); err != nil {
			t.Fatal(err)
		}
		batch, err := b.Finish()
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Load(batch); err != nil || l.reader.Failure != nil {
			t.Fatal(err, l.reader.Failure)
		}
	}
}

// successor is the coordinator that takes over.
func (w *world) successor() *world {
	next := newWorld(w.t)
	next.nextID = w.nextID
	loadWrites(w.t, next.core, w.records)
	next.step(loadedEvent{})
	return next
}

// A coordinator that takes over sends the markers of decided transactions.
func TestLoadedDecisionIsCompleted(t *testing.T) {
	w := newWorld(t)
	w.init("tx", -1, -1)
	w.add("tx", 1, 0, 2, "a-0")
	w.holdMarkers = true
	w.end("tx", 1, 0, true, 2)
	next := w.successor()
	next.expect("markers", fmt.Sprint(next.markers), "[a-0 pid 1 e1 commit true coordinator 7 v2]")
	next.expect("commit again", next.end("tx", 1, 0, true, 2), "0 pid 1 e1")
	next.expectLog("tx 4 e1 []")
}

// The EndTxn response gives the new epoch while markers are still on their way to other brokers. A producer that aborts at once, under that
// epoch, waits for them, and must not get PRODUCER_FENCED.
func TestAbortJustAfterACommitIsNotFenced(t *testing.T) {
	w := newWorld(t)
	w.init("a", -1, -1)
	w.add("a", 1, 0, epochBump, "t-0")
	w.holdMarkers = true
	w.end("a", 1, 0, true, epochBump)
	w.expect("before the markers are written", w.end("a", 1, 1, false, epochBump), "no response")
	w.release()
	w.expect("after that", w.lastResponse, "0 pid 1 e2")
}

// A coordinator that takes over recognizes the same retries (KAFKA-20357), and fences the same producers.
func TestSuccessorGivesTheSameResponses(t *testing.T) {
	histories := map[string]func(w *world, epoch, version int16){
		"commit":           func(w *world, epoch, version int16) { w.end("tx", 1, epoch, true, version) },
		"abort":            func(w *world, epoch, version int16) { w.end("tx", 1, epoch, false, version) },
		"timeout":          func(w *world, _, _ int16) { w.step(forceTimeoutEvent{id: "tx"}) },
		"another producer": func(w *world, _, _ int16) { w.init("tx", -1, -1) },
		"new epoch": func(w *world, epoch, _ int16) {
			w.init("tx", 1, epoch) // aborts the transaction
			w.init("tx", 1, epoch)
		},
	}
	requests := map[string]func(w *world, epoch, version int16) string{
		"InitProducerId": func(w *world, epoch, _ int16) string { return w.init("tx", 1, epoch) },
		"commit":         func(w *world, epoch, version int16) string { return w.end("tx", 1, epoch, true, version) },
		"abort":          func(w *world, epoch, version int16) string { return w.end("tx", 1, epoch, false, version) },
	}
	for historyName, history := range histories {
		for requestName, request := range requests {
			for _, epoch := range []int16{0, lastEpoch} {
				for _, version := range []int16{0, epochBump} {
					w := newWorld(t)
					w.init("tx", -1, -1)
					w.core.transactions["tx"].epoch = epoch
					w.add("tx", 1, epoch, version, "a-0")
					history(w, epoch, version)
					got := request(w.successor(), epoch, version)
					w.expect(fmt.Sprintf("%s after %s, epoch %d, version %d", requestName, historyName, epoch, version), got, request(w, epoch, version))
				}
			}
		}
	}
}
