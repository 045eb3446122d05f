package txn

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

var simulationSeed = flag.Uint64("txn.seed", 0, "run only this seed of the simulation")

// TestSimulation runs producers against the core. Their requests are delayed, duplicated and
// overtake each other, responses are lost, producers crash and are started again, transactions
// time out, and the coordinator is lost and loaded again. No transaction may come out torn,
// and none with another outcome than its producer received.
func TestSimulation(t *testing.T) {
	if *simulationSeed != 0 {
		simulate(t, *simulationSeed)
		return
	}
	first := uint64(time.Now().UnixNano())
	committed := 0
	for seed := range uint64(150) {
		committed += simulate(t, first+seed)
		if t.Failed() {
			return
		}
	}
	if committed < 500 {
		t.Errorf("only %d transactions were committed: the simulation shows nothing", committed)
	}
}

type simulation struct {
	*testing.T
	rand    *rand.Rand
	core    *core
	nowMs   int64
	nextID  int64
	written []*write // in the log
	pending []func() // what is on its way, in any order
	over    bool     // producers do nothing more
	outage  int      // of the coordinator: its epoch

	partitions map[string]*simulatedPartition
	outcomes   map[int]string // the outcome that the producer of a transaction received
	records    map[int]int    // acknowledged, by transaction
	nextTxn    int
	committed  int
}

// simulatedPartition is a partition of the data, as its leader guards it.
type simulatedPartition struct {
	epoch   map[int64]int16 // by producer id
	markers map[int64]int
	open    map[int64][]int // transactions of the records that have no marker yet
	result  map[int]string  // by transaction
	got     map[int]int     // records with a marker, by transaction
}

func simulate(t *testing.T, seed uint64) int {
	cfg := Config{}.withDefaults()
	s := &simulation{T: t, rand: rand.New(rand.NewPCG(seed, 1)), core: newCore(&cfg, 0), nowMs: 1, nextID: 1,
		partitions: map[string]*simulatedPartition{}, outcomes: map[int]string{}, records: map[int]int{}}
	for i := range 3 {
		s.partitions[fmt.Sprint("p-", i)] = &simulatedPartition{epoch: map[int64]int16{}, markers: map[int64]int{},
			open: map[int64][]int{}, result: map[int]string{}, got: map[int]int{}}
	}
	s.startProducer()
	for range 1500 {
		s.deliver()
		switch s.rand.IntN(400) {
		case 0:
			s.startProducer() // the one before has crashed, or is believed to have
		case 1:
			s.nowMs += 30_000
			s.step(abortTimedOutEvent{})
		case 2:
			s.fail()
		}
	}
	s.over = true
	for range 3 { // whatever is open ends at last
		for len(s.pending) > 0 {
			s.deliver()
		}
		s.nowMs += 100_000
		s.step(abortTimedOutEvent{})
	}
	s.check(seed)
	return s.committed
}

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

// request sends a request that may arrive more than once.
func (s *simulation) request(f func()) {
	s.later(f)
	for s.rand.IntN(10) == 0 {
		s.later(f)
	}
}

func (s *simulation) step(event any) {
	outage := s.outage
	out := s.core.step(s.nowMs, event)
	for _, w := range out.writes {
		s.later(func() {
			switch {
			case outage != s.outage:
			case s.rand.IntN(20) == 0:
				s.step(writtenEvent{write: w, code: protocol.ErrNotEnoughReplicas})
			default:
				s.written = append(s.written, w)
				s.later(func() {
					if outage == s.outage {
						s.step(writtenEvent{write: w})
					}
				})
			}
		})
	}
	for _, m := range out.markers {
		for _, p := range m.partitions.all() {
			s.later(func() {
				ok := s.rand.IntN(10) != 0 && s.mark(s.partitions[fmt.Sprint(p.Topic, "-", p.Partition)], m.marker)
				s.later(func() {
					if outage == s.outage {
						s.step(markerWrittenEvent{id: m.id, decision: m.decision, partition: p, written: ok})
					}
				})
			})
		}
	}
	if out.retry {
		s.later(func() {
			if outage == s.outage {
				s.step(retryMarkersEvent{})
			}
		})
	}
	for _, f := range out.replies {
		s.later(f)
	}
}

// fail loses the coordinator; another one goes on from the log.
func (s *simulation) fail() {
	s.outage++
	cfg := Config{}.withDefaults()
	s.core = newCore(&cfg, int32(s.outage))
	loadWrites(s, s.core, s.written)
	s.step(loadedEvent{})
}

// mark writes a marker, as the leader of a partition does: one of an epoch that has passed,
// or under which records of a later transaction may stand, is rejected.
func (s *simulation) mark(p *simulatedPartition, m Marker) bool {
	if m.ProducerEpoch < p.epoch[m.ProducerID] || (m.ProducerEpoch == p.epoch[m.ProducerID] && len(p.open[m.ProducerID]) > 0 && m.ProducerEpoch > 0) {
		return false
	}
	p.epoch[m.ProducerID] = m.ProducerEpoch
	p.markers[m.ProducerID]++
	result := "aborted"
	if m.Commit {
		result = "committed"
	}
	for _, txn := range p.open[m.ProducerID] {
		if old := p.result[txn]; old != "" && old != result {
			s.Errorf("transaction %d: %s and %s in one partition", txn, old, result)
		}
		p.result[txn] = result
		p.got[txn]++
	}
	p.open[m.ProducerID] = nil
	return true
}

// simulatedProducer is a client. It does one thing after the other, and repeats a request
// whose response does not come.
type simulatedProducer struct {
	s  *simulation
	id Producer
	// waiting is the number of the request whose response counts.
	waiting int
}

func (s *simulation) startProducer() {
	p := &simulatedProducer{s: s, id: NoProducer}
	p.begin()
}

// ask repeats a request until it gets a response that is not a retriable error.
func (p *simulatedProducer) ask(send func(respond func(producerResult)), then func(producerResult)) {
	p.waiting++
	number := p.waiting
	tries := 0
	var try func()
	try = func() {
		if p.waiting != number || tries > 60 || p.s.over {
			return // the response has arrived, or the producer has crashed
		}
		tries++
		p.s.request(func() {
			send(func(r producerResult) {
				if p.s.rand.IntN(10) == 0 || p.waiting != number {
					return // the response is lost, or late
				}
				switch r.code {
				case protocol.ErrConcurrentTransactions, protocol.ErrCoordinatorNotAvailable:
					return
				}
				p.waiting++
				then(r)
			})
		})
		p.s.later(func() { p.s.later(func() { p.s.later(try) }) })
	}
	try()
}

func (p *simulatedProducer) begin() {
	s := p.s
	current := p.id
	p.ask(func(respond func(producerResult)) {
		e := initProducerIDEvent{id: "tx", timeoutMs: 50_000, producerID: current.ID, producerEpoch: current.Epoch, fresh: s.nextID, reply: respond}
		s.nextID++
		s.step(e)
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
	p.write(txn, 1+s.rand.IntN(4), true)
}

// write writes records to the transaction, each to some partition, and then ends it.
func (p *simulatedProducer) write(txn, count int, ok bool) {
	s := p.s
	if count == 0 || !ok {
		p.end(txn, ok && s.rand.IntN(4) > 0)
		return
	}
	number := s.rand.IntN(3)
	partition := s.partitions[fmt.Sprint("p-", number)]
	id, done := p.id, false
	p.ask(func(respond func(producerResult)) {
		markers := partition.markers[id.ID]
		s.step(addPartitionsEvent{id: "tx", producerID: id.ID, producerEpoch: id.Epoch, clientVersion: 2,
			partitions: []protocol.TopicPartition{{Topic: "p", Partition: int32(number)}},
			reply: func(code protocol.ErrorCode, _ []protocol.TopicPartition) {
				if code == protocol.None && !done { // the sequence finds what comes twice
					if partition.markers[id.ID] != markers || partition.epoch[id.ID] > id.Epoch {
						code = protocol.ErrInvalidTxnState
					} else {
						done = true
						partition.epoch[id.ID] = id.Epoch
						partition.open[id.ID] = append(partition.open[id.ID], txn)
						s.records[txn]++
					}
				}
				respond(producerResult{code: code})
			}})
	}, func(r producerResult) { p.write(txn, count-1, r.code == protocol.None) })
}

func (p *simulatedProducer) end(txn int, commit bool) {
	s, id := p.s, p.id
	p.ask(func(respond func(producerResult)) {
		e := endTxnEvent{id: "tx", producerID: id.ID, producerEpoch: id.Epoch, commit: commit, clientVersion: 2, fresh: s.nextID, reply: respond}
		s.nextID++
		s.step(e)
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
			s.Errorf("transaction %d was committed, and its producer never asked for that", txn)
		}
		// Else it has been fenced, and gives up.
	})
}

func (s *simulation) check(seed uint64) {
	for txn, received := range s.outcomes {
		got, records := "", 0
		for name, p := range s.partitions {
			result := p.result[txn]
			records += p.got[txn]
			if result == "" {
				continue
			}
			if got != "" && got != result {
				s.Errorf("seed %d: transaction %d is torn: %s in partition %s, %s elsewhere", seed, txn, result, name, got)
			}
			got = result
		}
		if got != "" && received != "unknown" && got != received {
			s.Errorf("seed %d: transaction %d was %s and the producer received %s", seed, txn, got, received)
		}
		if received == "committed" && records != s.records[txn] {
			s.Errorf("seed %d: %d of %d records of transaction %d have a marker", seed, records, s.records[txn], txn)
		}
	}
}
