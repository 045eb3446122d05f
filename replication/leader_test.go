package replication

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var seedFlag = flag.Uint64("seed", 0, "seed of the randomized tests; 0 chooses one")

func testSeed(t testing.TB) uint64 {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("-seed=%d", seed)
	return seed
}

var start = time.Unix(1_000_000, 0)

func at(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }

func testLeader(logEnd, highWatermark int64, minInSync int, isr ...int32) *leader {
	decision := event{kind: controllerDecided, now: start, partitionEpoch: 0, isr: isr, replicas: []int32{1, 2, 3}, minInSync: minInSync}
	return newLeader(1, decision, logEnd, highWatermark, 30*time.Second, func(broker int32, epoch int64) bool { return epoch >= 0 })
}

func fetchAt(second int, broker int32, offset, logEnd int64) event {
	return event{kind: fetched, now: at(second), asked: at(second), broker: broker, brokerEpoch: 7, offset: offset, logEnd: logEnd}
}

func isrDecidedAt(second int, isr ...int32) event {
	return event{kind: controllerDecided, now: at(second), partitionEpoch: 1, isr: isr, replicas: []int32{1, 2, 3}, minInSync: 1}
}

func tickAt(second int) event { return event{kind: ticked, now: at(second)} }

// leaderStep is an event, with the high watermark and the proposed ISR that must follow from it.
type leaderStep struct {
	event         event
	highWatermark int64
	isrChange     []int32
}

type leaderCase struct {
	name  string
	core  *leader
	steps []leaderStep
}

func runLeaderCases(t *testing.T, cases []leaderCase) {
	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			for i, s := range tt.steps {
				highWatermark, isrChange := tt.core.step(s.event)
				var isr []int32
				if isrChange != nil {
					isr = isrChange.isr
				}
				if highWatermark != s.highWatermark || !slices.Equal(isr, s.isrChange) {
					t.Fatalf("step %d: high watermark %d, proposed ISR %v; want %d, %v", i, highWatermark, isr, s.highWatermark, s.isrChange)
				}
			}
		})
	}
}

func TestLeaderAdvancesHighWatermark(t *testing.T) {
	runLeaderCases(t, []leaderCase{
		{"the next fetch proves the last one", testLeader(0, 0, 1, 1, 2, 3), []leaderStep{
			{event{kind: appended, now: at(0), logEnd: 3}, 0, nil},
			{fetchAt(1, 2, 0, 3), 0, nil},
			{fetchAt(1, 2, 3, 3), 0, nil},
			{fetchAt(1, 3, 2, 3), 2, nil},
			{fetchAt(1, 3, 3, 3), 3, nil},
		}},
		{"a leader that is alone in sync commits at once", testLeader(0, 0, 1, 1), []leaderStep{
			{event{kind: appended, now: at(0), logEnd: 3}, 3, nil},
		}},
		{"nothing is committed with fewer than min.insync.replicas", testLeader(0, 0, 2, 1), []leaderStep{
			{event{kind: appended, now: at(0), logEnd: 3}, 0, nil},
			{event{kind: minInSyncChanged, now: at(0), minInSync: 1}, 3, nil},
		}},
	})
}

func TestLeaderShrinksISR(t *testing.T) {
	runLeaderCases(t, []leaderCase{
		{"a follower that stays behind leaves the ISR, which counts until the controller has agreed", testLeader(0, 0, 1, 1, 2, 3), []leaderStep{
			{event{kind: appended, now: at(0), logEnd: 5}, 0, nil},
			{fetchAt(20, 2, 5, 5), 0, nil},
			{tickAt(30), 0, nil},
			{tickAt(31), 0, []int32{1, 2}},
			{tickAt(32), 0, nil},
			{event{kind: controllerDecided, now: at(33), partitionEpoch: 1, isr: []int32{1, 2}, replicas: []int32{1, 2, 3}, minInSync: 1}, 5, nil},
		}},
		{"a follower that has closed its connection leaves the ISR if it lacks records", testLeader(0, 0, 2, 1, 2, 3), []leaderStep{
			{fetchAt(0, 2, 0, 0), 0, nil},
			{fetchAt(0, 3, 0, 0), 0, nil},
			{event{kind: disconnected, now: at(1), broker: 3}, 0, nil},
			{tickAt(10), 0, nil},
			{event{kind: appended, now: at(11), logEnd: 5}, 0, nil},
			{fetchAt(11, 2, 5, 5), 0, nil},
			{tickAt(11), 0, nil},
			{tickAt(12), 0, []int32{1, 2}},
			{event{kind: controllerDecided, now: at(12), partitionEpoch: 1, isr: []int32{1, 2}, replicas: []int32{1, 2, 3}, minInSync: 2}, 5, nil},
			{tickAt(13), 5, nil},
			{fetchAt(14, 3, 0, 5), 5, nil},
			{fetchAt(14, 3, 5, 5), 5, []int32{1, 2, 3}},
		}},
		{"a follower that has reconnected stays", testLeader(0, 0, 1, 1, 3), []leaderStep{
			{fetchAt(0, 3, 0, 0), 0, nil},
			{event{kind: disconnected, now: at(1), broker: 3}, 0, nil},
			{fetchAt(1, 3, 0, 0), 0, nil},
			{event{kind: appended, now: at(2), logEnd: 5}, 0, nil},
			{tickAt(10), 0, nil},
		}},
		{"a disconnected follower stays if too few would be left", testLeader(0, 0, 2, 1, 3), []leaderStep{
			{fetchAt(0, 3, 0, 0), 0, nil},
			{event{kind: disconnected, now: at(1), broker: 3}, 0, nil},
			{event{kind: appended, now: at(1), logEnd: 5}, 0, nil},
			{tickAt(10), 0, nil},
		}},
		{"only one of two disconnected followers leaves if the ISR needs the other", testLeader(0, 0, 2, 1, 2, 3), []leaderStep{
			{fetchAt(0, 2, 0, 0), 0, nil},
			{fetchAt(0, 3, 0, 0), 0, nil},
			{event{kind: disconnected, now: at(1), broker: 2}, 0, nil},
			{event{kind: disconnected, now: at(1), broker: 3}, 0, nil},
			{event{kind: appended, now: at(1), logEnd: 5}, 0, nil},
			{tickAt(10), 0, []int32{1, 3}},
			{event{kind: controllerDecided, now: at(10), partitionEpoch: 1, isr: []int32{1, 3}, replicas: []int32{1, 2, 3}, minInSync: 2}, 0, nil},
			{tickAt(20), 0, nil},
			{tickAt(40), 0, []int32{1}},
		}},
		{"a quiet follower that has everything stays", testLeader(0, 0, 1, 1, 2), []leaderStep{
			{fetchAt(1, 2, 0, 0), 0, nil},
			{tickAt(1000), 0, nil},
		}},
		{"a follower that lost committed records leaves the ISR", testLeader(10, 10, 1, 1, 2), []leaderStep{
			{fetchAt(1, 2, 6, 10), 10, []int32{1}},
		}},
	})
}

func TestLeaderExpandsISR(t *testing.T) {
	runLeaderCases(t, []leaderCase{
		{"a follower that has caught up joins, and counts from the proposal on", testLeader(10, 10, 1, 1), []leaderStep{
			{fetchAt(1, 2, 4, 10), 10, nil},
			{fetchAt(1, 2, 10, 10), 10, []int32{1, 2}},
			{event{kind: appended, now: at(2), logEnd: 12}, 10, nil},
			{event{kind: proposalRejected, now: at(100), partitionEpoch: 0}, 12, nil},
		}},
		{"a follower joins only when it has the start of the leader epoch", testLeader(10, 4, 1, 1, 2), []leaderStep{
			{fetchAt(1, 3, 5, 10), 4, nil},
			{fetchAt(2, 3, 10, 10), 4, []int32{1, 2, 3}},
		}},
		{"a follower that is not registered does not join", testLeader(0, 0, 1, 1), []leaderStep{
			{event{kind: fetched, now: at(1), broker: 2, brokerEpoch: -1}, 0, nil},
		}},
		{"a follower that the controller has removed joins by its next fetch alone", testLeader(10, 10, 1, 1, 2), []leaderStep{
			{fetchAt(1, 2, 10, 10), 10, nil},
			{isrDecidedAt(2, 1), 10, nil},
			{tickAt(3), 10, nil},
			{event{kind: fetched, now: at(4), asked: at(1), broker: 2, brokerEpoch: 7, offset: 10, logEnd: 10}, 10, nil}, // it has waited here
			{tickAt(5), 10, nil},
			{fetchAt(6, 2, 10, 10), 10, []int32{1, 2}},
		}},
		{"a removed follower does not hold back the high watermark", testLeader(10, 10, 1, 1, 2), []leaderStep{
			{fetchAt(1, 2, 10, 10), 10, nil},
			{isrDecidedAt(2, 1), 10, nil},
			{event{kind: appended, now: at(2), logEnd: 12}, 12, nil},
		}},
		{"a follower that is back holds the high watermark only after it has caught up once", testLeader(10, 10, 1, 1, 2), []leaderStep{
			{fetchAt(1, 2, 10, 10), 10, nil},
			{isrDecidedAt(2, 1), 10, nil},
			{event{kind: appended, now: at(2), logEnd: 20}, 20, nil},
			{fetchAt(3, 2, 10, 20), 20, nil},
			{event{kind: appended, now: at(3), logEnd: 22}, 22, nil},
			{fetchAt(4, 2, 20, 22), 22, nil},
			{event{kind: appended, now: at(4), logEnd: 24}, 22, nil},
			{fetchAt(5, 2, 22, 24), 22, []int32{1, 2}},
		}},
		{"a follower that registers again with an empty disk does not hold back the high watermark", testLeader(10, 10, 1, 1), []leaderStep{
			{event{kind: fetched, now: at(1), broker: 2, brokerEpoch: -1, offset: 10, logEnd: 10}, 10, nil},
			{fetchAt(3, 2, 0, 10), 10, nil},
			{event{kind: appended, now: at(3), logEnd: 12}, 12, nil},
		}},
		{"a follower that reconnects with an empty disk does not hold back the high watermark", testLeader(10, 10, 1, 1), []leaderStep{
			{fetchAt(1, 2, 10, 10), 10, []int32{1, 2}},
			{event{kind: proposalRejected, now: at(1), partitionEpoch: 0}, 10, nil},
			{event{kind: disconnected, now: at(2), broker: 2}, 10, nil},
			{fetchAt(3, 2, 0, 10), 10, nil},
			{event{kind: appended, now: at(3), logEnd: 12}, 12, nil},
		}},
	})
}

// With metadata in ZooKeeper a leader that is not the controller does not know the epochs of other brokers' registrations, so every live
// broker is eligible. A follower that was restarted may have lost records: it must fetch before it is proposed for the ISR.
func TestRestartedFollowerJoinsAfterItsFirstFetch(t *testing.T) {
	alive := true
	decision := func(second int, epoch int32, isr ...int32) event {
		return event{kind: controllerDecided, now: at(second), partitionEpoch: epoch, isr: isr, replicas: []int32{1, 2}, minInSync: 1, logEnd: 100}
	}
	for _, isRemoved := range []bool{true, false} { // else it was not in the ISR yet
		isr := []int32{1}
		if isRemoved {
			isr = append(isr, 2)
		}
		l := newLeader(1, decision(0, 0, isr...), 100, 100, 30*time.Second, func(int32, int64) bool { return alive })
		alive = isRemoved // one that stops is not eligible, and goes on to fetch
		l.step(event{kind: fetched, now: at(1), asked: at(1), broker: 2, brokerEpoch: -1, offset: 100, logEnd: 100})
		l.step(event{kind: disconnected, now: at(2), broker: 2, logEnd: 100})
		alive = false
		l.step(decision(20, 1, 1))
		alive = true
		for second := 21; second < 60; second++ {
			if _, isrChange := l.step(event{kind: ticked, now: at(second), logEnd: 100}); isrChange != nil {
				t.Fatalf("%d s after its last fetch the follower is proposed for the ISR: %v", second-1, isrChange.isr)
			}
			if !slices.Equal(l.followersReadyToJoin(at(second)), []int32{2}) {
				t.Fatal("the follower is not asked to fetch")
			}
		}
		if _, isrChange := l.step(event{kind: fetched, now: at(60), asked: at(60), broker: 2, brokerEpoch: -1, offset: 100, logEnd: 100}); isrChange == nil {
			t.Error("the follower has fetched and is not proposed for the ISR")
		}
	}
}

// A restarted follower may send its first fetch before the leader has learned that the controller has removed it. The leader
// ignores that fetch, and so knows only the broker epoch from before the restart.
func TestRestartedFollowerIsAskedAgainIfItsFirstFetchWasIgnored(t *testing.T) {
	registered := int64(5)
	eligible := func(_ int32, epoch int64) bool { return epoch == registered }
	decision := func(second int, epoch int32, isr ...int32) event {
		return event{kind: controllerDecided, now: at(second), partitionEpoch: epoch, isr: isr, replicas: []int32{1, 2}, minInSync: 1, logEnd: 100}
	}
	fetch := func(asked, now int) event {
		return event{kind: fetched, now: at(now), asked: at(asked), broker: 2, brokerEpoch: registered, offset: 100, logEnd: 100}
	}
	l := newLeader(1, decision(0, 0, 1, 2), 100, 100, 30*time.Second, eligible)
	l.step(fetch(1, 1))
	registered = 6
	l.step(decision(3, 1, 1))
	l.step(fetch(2, 4))
	if !slices.Equal(l.followersReadyToJoin(at(5)), []int32{2}) {
		t.Fatal("the follower is not asked to fetch, and stays outside the ISR until the partition gets a record")
	}
	if _, isrChange := l.step(fetch(6, 6)); isrChange == nil {
		t.Error("the follower has fetched and is not proposed for the ISR")
	}
}

// replicaWorld is one leader, its followers' logs and a controller, which requests reach late,
// as responses reach the leader.
type replicaWorld struct {
	t       *testing.T
	rand    *rand.Rand
	now     time.Time
	core    *leader
	logEnd  int64
	have    [4]int64 // log end offsets, by broker
	alive   [4]bool
	epochs  [4]int64 // of registrations
	isr     []int32  // as the controller has it
	epoch   int32    // of the partition
	minimum int

	requests  []*isrProposal // on their way to the controller
	responses []event        // on their way to the leader
}

func newReplicaWorld(t *testing.T, seed uint64) *replicaWorld {
	w := &replicaWorld{t: t, rand: rand.New(rand.NewPCG(seed, 0)), now: start, isr: []int32{1, 2, 3}}
	w.alive, w.epochs, w.minimum = [4]bool{false, true, true, true}, [4]int64{0, 1, 2, 3}, 1+w.rand.IntN(2)
	w.core = newLeader(1, w.decision(), 0, 0, 30*time.Second, func(broker int32, epoch int64) bool {
		return w.alive[broker] && w.epochs[broker] == epoch
	})
	return w
}

func (w *replicaWorld) decision() event {
	return event{kind: controllerDecided, partitionEpoch: w.epoch, isr: slices.Clone(w.isr), replicas: []int32{1, 2, 3}, minInSync: w.minimum}
}

func (w *replicaWorld) stepLeader(e event) {
	before := w.core.highWatermark
	e.now, e.logEnd = w.now, w.logEnd
	after, isrChange := w.core.step(e)
	if isrChange != nil {
		w.requests = append(w.requests, isrChange)
	}
	if after < before {
		w.t.Fatalf("the high watermark goes back from %d to %d", before, after)
	}
	if w.core.isSettled() {
		later := *w.core
		later.followers = slices.Clone(later.followers)
		hours := time.Duration(w.rand.IntN(100)) * time.Hour
		if reached, isrChange := later.step(event{kind: ticked, now: w.now.Add(hours), logEnd: w.logEnd}); reached != after || isrChange != nil {
			w.t.Fatalf("a settled leader moves by itself: high watermark %d instead of %d, wish %v", reached, after, isrChange)
		}
	}
	w.check()
}

// check fails the test if a broker that the controller may elect lacks committed records.
func (w *replicaWorld) check() {
	for _, broker := range w.isr {
		if broker != 1 && w.have[broker] < w.core.highWatermark {
			w.t.Fatalf("the high watermark is %d, and broker %d of ISR %v has records up to %d", w.core.highWatermark, broker, w.isr, w.have[broker])
		}
	}
}

func (w *replicaWorld) fetch(broker int32) {
	w.stepLeader(event{kind: fetched, asked: w.now, broker: broker, brokerEpoch: w.epochs[broker], offset: w.have[broker]})
	if w.rand.IntN(4) > 0 { // else the response is lost
		w.have[broker] += w.rand.Int64N(w.logEnd - w.have[broker] + 1)
	}
}

// decide lets the controller take the oldest request.
func (w *replicaWorld) decide() {
	if len(w.requests) == 0 {
		return
	}
	p := w.requests[0]
	w.requests = w.requests[1:]
	if p.partitionEpoch != w.epoch {
		return // the leader will hear of the newer state
	}
	for i, broker := range p.isr {
		if broker != 1 && (!w.alive[broker] || p.brokerEpochs[i] != w.epochs[broker]) {
			w.responses = append(w.responses, event{kind: proposalRejected, partitionEpoch: p.partitionEpoch})
			return
		}
	}
	w.isr, w.epoch = slices.Clone(p.isr), w.epoch+1
	w.check()
	w.responses = append(w.responses, w.decision())
}

func (w *replicaWorld) crash(broker int32) {
	w.alive[broker] = false
	if slices.Contains(w.isr, broker) {
		w.isr = slices.DeleteFunc(slices.Clone(w.isr), func(b int32) bool { return b == broker })
		w.epoch++
	}
}

// stepAtRandom does one thing that may happen.
func (w *replicaWorld) stepAtRandom() {
	broker := 2 + w.rand.Int32N(2)
	switch w.rand.IntN(12) {
	case 0, 1, 2:
		w.logEnd += 1 + w.rand.Int64N(5)
		w.stepLeader(event{kind: appended})
	case 3, 4, 5, 6:
		if w.alive[broker] {
			w.fetch(broker)
		}
	case 7:
		w.now = w.now.Add(time.Duration(w.rand.IntN(20_000)) * time.Millisecond)
		w.stepLeader(event{kind: ticked})
	case 8:
		w.decide()
	case 9:
		if len(w.responses) > 0 {
			e := w.responses[0]
			w.responses = w.responses[1:]
			w.stepLeader(e)
		}
	case 10:
		w.stepLeader(w.decision()) // a command, perhaps one that is known
	case 11:
		if w.rand.IntN(10) > 0 {
			return
		}
		if w.alive[broker] {
			w.crash(broker)
		} else {
			w.alive[broker], w.epochs[broker] = true, w.epochs[broker]+10
			w.have[broker] = w.rand.Int64N(w.have[broker] + 1) // it may have lost records that were not synced
		}
	}
}

func TestLeaderCommitsOnlyWhatTheISRHas(t *testing.T) {
	seed := testSeed(t)
	for run := range uint64(300) {
		w := newReplicaWorld(t, seed+run)
		for range 1000 {
			w.stepAtRandom()
		}
		// The faults end: all brokers come back, and all records get committed.
		w.alive[2], w.alive[3] = true, true
		for range 100 {
			for len(w.requests) > 0 {
				w.decide()
			}
			for _, response := range w.responses {
				w.stepLeader(response)
			}
			w.responses = nil
			w.stepLeader(w.decision())
			w.now = w.now.Add(time.Second)
			for broker := int32(2); broker <= 3; broker++ {
				w.fetch(broker)
			}
		}
		for broker := int32(2); broker <= 3; broker++ {
			w.have[broker] = w.logEnd
			w.fetch(broker)
		}
		if len(w.isr) != 3 || w.core.highWatermark != w.logEnd {
			t.Fatalf("run %d: ISR %v, high watermark %d of %d", run, w.isr, w.core.highWatermark, w.logEnd)
		}
	}
}
