package txn

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	simulationSeed = flag.Uint64("txn.seed", 0, "the first seed of the simulation; 0 takes the time")
	histories      = flag.Uint64("txn.histories", 150, "how many random histories the simulation runs")
)

func firstSeed(t *testing.T) uint64 {
	seed := *simulationSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("seed %d", seed)
	return seed
}

// TestSimulation runs producers against the core. Their requests are delayed, duplicated and overtake each other, responses
// are lost, producers crash and are started again, and transactions time out. The coordinator's writes overlap and fail.
// Coordinators and leaders are replaced, and lose what is not replicated. No transaction may come out torn or stay open, and
// none may have another outcome than its producer received.
func TestSimulation(t *testing.T) {
	first := firstSeed(t)
	var committed, overlaps uint64
	for n := range *histories {
		s := simulate(t, first+n, 3000, func(s *simulation, _ int) {
			switch s.rand.IntN(600) {
			case 0:
				s.startProducer() // the one before has crashed, or is believed to have
			case 1:
				s.nowMs += 30_000
				s.coordinator.step(abortTimedOutEvent{})
			case 2, 3:
				s.changeCoordinator()
			case 4, 5:
				s.changeLeaders()
			}
		})
		committed += s.committed
		overlaps += s.overlaps
	}
	if min(committed, overlaps) < *histories*10/3 {
		t.Errorf("%d commits and %d overlapping writes: the simulation shows nothing", committed, overlaps)
	}
}

// The same history runs once for each of its steps, with a new coordinator or new leaders at that step.
func TestSimulationWithAChangeAtEveryStep(t *testing.T) {
	const steps = 500
	first := firstSeed(t)
	for n := range max(*histories/150, 1) {
		for at := range steps {
			for _, change := range []func(*simulation){(*simulation).changeCoordinator, (*simulation).changeLeaders} {
				simulate(t, first+n, at+200, func(s *simulation, step int) {
					if step == at {
						change(s)
					}
				})
			}
		}
	}
}

type simulation struct {
	*testing.T
	seed    uint64
	rand    *rand.Rand
	nowMs   int64
	nextID  int64
	pending []func() // what is on its way, in any order
	over    bool     // producers do nothing more

	coordinator *simulatedCoordinator
	deposed     *simulatedCoordinator // still serves requests, but replicates nothing; may be nil
	partitions  []*simulatedPartition // the last one has the offsets

	outcomes  map[int]string // the outcome that the producer of a transaction received
	records   map[int]int    // acknowledged, by transaction
	nextTxn   int
	committed uint64
	overlaps  uint64
}

// simulate runs and checks one history. It calls fault after each step.
func simulate(t *testing.T, seed uint64, steps int, fault func(s *simulation, step int)) *simulation {
	s := &simulation{T: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 1)), nowMs: 1, nextID: 1,
		outcomes: map[int]string{}, records: map[int]int{}}
	for _, topic := range []string{"a", "b", "c", group.OffsetsTopic} {
		s.partitions = append(s.partitions, &simulatedPartition{s: s, name: protocol.TopicPartition{Topic: topic}})
	}
	s.startCoordinator(0, nil)
	s.startProducer()
	for step := range steps {
		s.deliver()
		fault(s, step)
	}
	s.over = true
	for range 3 { // whatever is open ends at last
		for len(s.pending) > 0 {
			s.deliver()
		}
		s.nowMs += 100_000
		s.coordinator.step(abortTimedOutEvent{})
	}
	s.check()
	return s
}

// oneIn decides whether a fault happens. None does at the end of a history.
func (s *simulation) oneIn(n int) bool { return !s.over && s.rand.IntN(n) == 0 }

func (s *simulation) deliver() {
	if len(s.pending) == 0 {
		return
	}
	i := s.rand.IntN(len(s.pending))
	f := s.pending[i]
	s.pending[i] = s.pending[len(s.pending)-1]
	s.pending = s.pending[:len(s.pending)-1]
	f()
}

func (s *simulation) later(f func()) { s.pending = append(s.pending, f) }

// after calls f when so many messages in a row have been delivered.
func (s *simulation) after(messages int, f func()) {
	if messages == 0 {
		f()
		return
	}
	s.later(func() { s.after(messages-1, f) })
}

// request sends a request that may arrive more than once.
func (s *simulation) request(f func()) {
	s.later(f)
	for s.rand.IntN(10) == 0 {
		s.later(f)
	}
}

// findCoordinator returns the coordinator, or sometimes the one before.
func (s *simulation) findCoordinator() *simulatedCoordinator {
	if s.deposed != nil && s.oneIn(10) {
		return s.deposed
	}
	return s.coordinator
}

// simulatedProducer is a client. It writes its records at once, then its offsets, and repeats a request
// whose response does not come.
type simulatedProducer struct {
	s  *simulation
	id Producer
}

func (s *simulation) startProducer() {
	p := &simulatedProducer{s: s, id: NoProducer}
	p.begin()
}

// ask repeats a request until it gets a response that is not a retriable error.
func (p *simulatedProducer) ask(send func(respond func(producerResult)), then func(producerResult)) {
	responded, tries := false, 0
	var try func()
	try = func() {
		if responded || tries > 60 || p.s.over {
			return // the response has arrived, or the producer has crashed
		}
		tries++
		p.s.request(func() {
			send(func(r producerResult) {
				if p.s.rand.IntN(10) == 0 || responded {
					return // the response is lost, or late
				}
				switch r.code {
				case protocol.ErrConcurrentTransactions, protocol.ErrCoordinatorNotAvailable, protocol.ErrNotCoordinator:
					return
				}
				responded = true
				then(r)
			})
		})
		p.s.after(8, try)
	}
	try()
}

func (p *simulatedProducer) begin() {
	s := p.s
	current := p.id
	p.ask(func(respond func(producerResult)) {
		e := initProducerIDEvent{id: "tx", timeoutMs: 50_000, producerID: current.ID, producerEpoch: current.Epoch, fresh: s.nextID, reply: respond}
		s.nextID++
		s.findCoordinator().step(e)
	}, func(r producerResult) {
		if r.code == protocol.None {
			p.id = Producer{r.producerID, r.producerEpoch}
			p.transaction()
		}
	})
}

func (p *simulatedProducer) transaction() {
	s := p.s
	s.nextTxn++
	txn := s.nextTxn
	s.outcomes[txn] = "unknown"
	id, left, ended := p.id, 1+s.rand.IntN(4), false
	end := func(commit bool) {
		if !ended {
			ended = true
			p.end(txn, commit && !s.oneIn(5))
		}
	}
	if s.oneIn(8) {
		s.after(s.rand.IntN(12), func() { end(false) }) // while its writes are under way
	}
	for n := range left {
		p.write(s.partitions[s.rand.IntN(3)], entry{producer: id, txn: txn, number: n}, func(ok bool) {
			left--
			switch {
			case !ok, left == 0 && s.oneIn(4):
				end(ok)
			case left == 0:
				p.write(s.partitions[3], entry{producer: id, txn: txn}, end)
			}
		})
	}
}

func (p *simulatedProducer) write(partition *simulatedPartition, record entry, done func(ok bool)) {
	p.ask(func(respond func(producerResult)) {
		partition.produce(record, func(code protocol.ErrorCode) { respond(producerResult{code: code}) })
	}, func(r producerResult) {
		if r.code == protocol.None {
			p.s.records[record.txn]++
		}
		done(r.code == protocol.None)
	})
}

func (p *simulatedProducer) end(txn int, commit bool) {
	s, id := p.s, p.id
	p.ask(func(respond func(producerResult)) {
		e := endTxnEvent{id: "tx", producerID: id.ID, producerEpoch: id.Epoch, commit: commit, clientVersion: 2, fresh: s.nextID, reply: respond}
		s.nextID++
		c := s.findCoordinator()
		if c == s.deposed {
			e.reply = func(r producerResult) {
				if r.code != protocol.ErrInvalidTxnState { // from stale state, this error says nothing about the outcome
					respond(r)
				}
			}
		}
		c.step(e)
	}, func(r producerResult) {
		switch {
		case r.code == protocol.None:
			s.outcomes[txn] = "aborted"
			if commit {
				s.outcomes[txn] = "committed"
				s.committed++
			}
			p.id = Producer{r.producerID, r.producerEpoch}
			p.transaction()
		case r.code == protocol.ErrProducerFenced && commit:
			p.begin() // succeeds if the transaction has timed out, and no other producer has the id
		case r.code == protocol.ErrInvalidTxnState && commit:
			s.outcomes[txn] = "aborted"
			p.begin()
		case r.code == protocol.ErrInvalidTxnState:
			s.Fatalf("seed %d: transaction %d was committed, and its producer never asked for that", s.seed, txn)
		}
		// Else it has been fenced, and gives up.
	})
}

func (s *simulation) check() {
	results, records := map[int]string{}, map[int]int{}
	for _, p := range s.partitions {
		nextMarker := map[int64]string{} // by producer id
		for _, e := range slices.Backward(p.log) {
			if e.marker != "" {
				nextMarker[e.producer.ID] = e.marker
				continue
			}
			result := nextMarker[e.producer.ID]
			if result == "" {
				s.Fatalf("seed %d: transaction %d hangs in %v", s.seed, e.txn, p.name)
			}
			if other := results[e.txn]; other != "" && other != result {
				s.Fatalf("seed %d: transaction %d is torn: %s in %v, %s elsewhere", s.seed, e.txn, result, p.name, other)
			}
			results[e.txn] = result
			records[e.txn]++
		}
	}
	for txn, received := range s.outcomes {
		if got := results[txn]; got != "" && received != "unknown" && got != received {
			s.Fatalf("seed %d: transaction %d was %s and the producer received %s", s.seed, txn, got, received)
		}
		if received == "committed" && records[txn] != s.records[txn] {
			s.Fatalf("seed %d: transaction %d has %d of its %d records", s.seed, txn, records[txn], s.records[txn])
		}
	}
}
