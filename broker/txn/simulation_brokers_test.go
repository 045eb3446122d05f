package txn

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// simulatedCoordinator is a core with a replicated log, which behaves as package coordinator promises.
type simulatedCoordinator struct {
	s          *simulation
	core       *core
	queue      []*write
	inFlight   []simulatedAppend
	log        []*write
	replicated int // so many records of the log
}

type simulatedAppend struct {
	writtenEvent
	logEnd int
}

func (s *simulation) startCoordinator(epoch int32, log []*write) {
	cfg := Config{}.withDefaults()
	c := &simulatedCoordinator{s: s, core: newCore(&cfg, epoch), log: log, replicated: len(log)}
	s.deposed, s.coordinator = s.coordinator, c
	loadWrites(s, c.core, log)
	c.step(loadedEvent{})
}

// changeCoordinator starts another coordinator, which has the replicated records and perhaps more.
func (s *simulation) changeCoordinator() {
	c := s.coordinator
	kept := c.replicated + s.rand.IntN(len(c.log)-c.replicated+1)
	s.startCoordinator(c.core.coordinatorEpoch+1, slices.Clone(c.log[:kept]))
}

func (c *simulatedCoordinator) step(event any) {
	s := c.s
	out := c.core.step(s.nowMs, event)
	c.queue = append(c.queue, out.writes...)
	for range out.writes {
		s.later(c.appendNext)
	}
	for _, m := range out.markers {
		for _, p := range s.partitions {
			if !m.partitions.has(p.name) {
				continue
			}
			report := func(ok bool) {
				s.later(func() { c.step(markerWrittenEvent{id: m.id, decision: m.decision, partition: p.name, written: ok}) })
			}
			s.later(func() { p.mark(m.marker, report) })
		}
	}
	if out.retry {
		s.later(func() { c.step(retryMarkersEvent{}) })
	}
	for _, e := range out.deadlines {
		if s.oneIn(10) {
			s.later(func() { c.step(e) })
		}
	}
	for _, f := range out.replies {
		s.later(f)
	}
}

func (c *simulatedCoordinator) appendNext() {
	s := c.s
	if c != s.coordinator {
		return
	}
	if slices.ContainsFunc(c.inFlight, func(a simulatedAppend) bool { return a.code != protocol.None }) {
		s.later(c.appendNext)
		return
	}
	e := writtenEvent{write: c.queue[0]}
	c.queue = c.queue[1:]
	if s.oneIn(25) {
		e.code = protocol.ErrNotEnoughReplicas
	} else if records, _ := e.write.Size(); records > 0 {
		record := *e.write
		c.log = append(c.log, &record)
	}
	if len(c.inFlight) > 0 {
		s.overlaps++
	}
	c.inFlight = append(c.inFlight, simulatedAppend{writtenEvent: e, logEnd: len(c.log)})
	s.after(2, c.endOldest)
}

func (c *simulatedCoordinator) endOldest() {
	if c != c.s.coordinator {
		return
	}
	a := c.inFlight[0]
	c.inFlight = c.inFlight[1:]
	if c.s.oneIn(25) {
		a.code = protocol.ErrKafkaStorageError // the record stays in the log
	}
	if a.code == protocol.None {
		c.replicated = a.logEnd
	}
	c.step(a.writtenEvent)
}

// entry is a record or a marker.
type entry struct {
	producer    Producer
	txn, number int
	marker      string // "committed" or "aborted"; empty for a record
}

// simulatedPartition is a partition of the data, as its leader guards it.
type simulatedPartition struct {
	s           *simulation
	name        protocol.TopicPartition
	log         []entry
	replicated  int // so many entries
	leaderEpoch int
}

// changeLeaders gives each partition another leader, which has the replicated entries and perhaps more.
func (s *simulation) changeLeaders() {
	for _, p := range s.partitions {
		p.leaderEpoch++
		p.log = p.log[:p.replicated+s.rand.IntN(len(p.log)-p.replicated+1)]
	}
}

// stateOf returns the newest epoch of a producer id, and whether it has an open transaction.
func (p *simulatedPartition) stateOf(producerID int64) (epoch int16, isOpen bool) {
	for _, e := range slices.Backward(p.log) {
		if e.producer.ID == producerID {
			return e.producer.Epoch, e.marker == ""
		}
	}
	return noID, false
}

// replicate reports whether the present log is replicated before the leader changes.
func (p *simulatedPartition) replicate(done func(ok bool)) {
	leaderEpoch, end := p.leaderEpoch, len(p.log)
	p.s.later(func() {
		if leaderEpoch == p.leaderEpoch {
			p.replicated = max(p.replicated, end)
		}
		done(leaderEpoch == p.leaderEpoch)
	})
}

// mark writes a marker. A late one is rejected, which counts as written; see Handlers.WriteMarker.
func (p *simulatedPartition) mark(m Marker, done func(ok bool)) {
	epoch, isOpen := p.stateOf(m.ProducerID)
	switch {
	case p.s.oneIn(10):
		done(false)
	case m.ProducerEpoch < epoch, m.ProducerEpoch == epoch && isOpen:
		done(true)
	default:
		e := entry{producer: Producer{ID: m.ProducerID, Epoch: m.ProducerEpoch}, marker: "aborted"}
		if m.Commit {
			e.marker = "committed"
		}
		p.log = append(p.log, e)
		p.replicate(done)
	}
}

// produce adds the partition to the transaction, and appends the record. It does not respond after a change of the leader.
func (p *simulatedPartition) produce(record entry, respond func(protocol.ErrorCode)) {
	id, leaderEpoch := record.producer, p.leaderEpoch
	verified := func(code protocol.ErrorCode, _ []protocol.TopicPartition) {
		epoch, _ := p.stateOf(id.ID)
		switch {
		case leaderEpoch != p.leaderEpoch:
		case code != protocol.None:
			respond(code)
		case epoch > id.Epoch:
			respond(protocol.ErrInvalidProducerEpoch)
		default:
			if !slices.Contains(p.log, record) { // the sequence finds what comes twice
				p.log = append(p.log, record)
			}
			p.replicate(func(ok bool) {
				if ok {
					respond(protocol.None)
				}
			})
		}
	}
	if epoch, isOpen := p.stateOf(id.ID); isOpen && epoch == id.Epoch {
		verified(protocol.None, nil)
		return
	}
	isApache := p.s.oneIn(10)
	p.s.findCoordinator().step(addPartitionsEvent{id: "tx", producerID: id.ID, producerEpoch: id.Epoch, clientVersion: epochBump,
		partitions: []protocol.TopicPartition{p.name}, waitForPrevious: !isApache, reply: verified})
}
