package simulation

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

const (
	streamTimeout = 2 * time.Second // of silence, after which a follower gives up a stream
	// A pipe that has been cut for so many retransmissions loses what it has.
	pipeRetransmissions = 50
)

// pipe is one direction of a TCP connection. Its messages arrive in order, so one that is late holds up all behind it.
type pipe struct {
	network  *network
	from, to *host
	life     int       // of the receiving process
	queue    []message // under way
	isBroken bool
}

type message struct {
	at      time.Duration // when it arrives at the earliest
	receive func()
}

func (p *pipe) send(receive func()) {
	if p.isBroken {
		return
	}
	w := p.network.world
	latency := p.network.latency(p.from, p.to)
	if w.chance(500) {
		latency += w.between(0, 2*streamTimeout) // this connection stalls, while others between the same hosts go on
	}
	p.queue = append(p.queue, message{w.now + latency, receive})
	if len(p.queue) == 1 {
		w.after(latency, func() { p.deliver(0) })
	}
}

func (p *pipe) deliver(attempt int) {
	w := p.network.world
	switch {
	case attempt == pipeRetransmissions:
		p.isBroken = true
		return
	case p.network.cut[p.from.index][p.to.index]:
		w.after(retransmission, func() { p.deliver(attempt + 1) })
		return
	}
	first := p.queue[0]
	p.queue = p.queue[1:]
	if len(p.queue) > 0 {
		w.after(max(0, p.queue[0].at-w.now), func() { p.deliver(0) })
	}
	p.to.do(p.life, first.receive)
}

// stream is a replica stream with both its ends, which are the real ones. It implements replication.StreamConnection.
type stream struct {
	source           replication.Source
	follower, leader *broker
	up, down         pipe // to the leader, and from it

	// The follower's end.
	isClosed   bool
	heard      time.Duration
	subscribed map[uint32]protocol.FollowerMessage

	// The leader's end.
	sender     *replication.StreamSender // nil until the first message has arrived, and after the end
	window     int                       // so many frames fit into the connection
	underWay   int
	isTimerSet bool
	isDue      bool // the timer for high watermarks has fired
}

func (b *broker) openStream(_ context.Context, source replication.Source, brokerEpoch int64) (replication.StreamConnection, error) {
	leader, n := b.cluster.broker(source.Broker), b.cluster.network
	if !leader.up || !leader.serving || !n.connected(&b.host, &leader.host) || b.cluster.gray.blocksReplication(b, leader) || b.world.chance(10) {
		return nil, errNoResponse
	}
	s := &stream{
		source: source, follower: b, leader: leader, heard: b.world.now, window: 1 + b.world.rand.IntN(20),
		subscribed: map[uint32]protocol.FollowerMessage{},
		up:         pipe{network: n, from: &b.host, to: &leader.host, life: leader.life},
		down:       pipe{network: n, from: &leader.host, to: &b.host, life: b.life},
	}
	b.world.logf("broker %d opens stream %d to broker %d", b.id, source.Index, leader.id)
	s.up.send(func() {
		s.sender = leader.replicas.NewStreamSender(b.id, brokerEpoch)
		leader.served = append(leader.served, s)
	})
	b.streams = append(b.streams, s)
	b.after(0, s.runChanges) // it may get the partitions of the stream that it replaces
	b.after(b.replicas.StreamTickPeriod(), s.tick)
	return s, nil
}

// Receive is not called: see stream.sendFrames.
func (s *stream) Receive() ([]byte, error) { return nil, errors.ErrUnsupported }

func (s *stream) IsExpiring() bool { return s.follower.world.chance(5000) }

func (s *stream) Send(frames []byte) error {
	for rest := slices.Clone(frames); len(rest) > 0; {
		end := 4 + int(binary.BigEndian.Uint32(rest))
		frame := rest[4:end]
		rest = rest[end:]
		s.checkSynced(frame)
		s.up.send(func() {
			if s.sender == nil {
				return
			}
			if err := s.sender.Receive(frame); err != nil {
				s.leader.world.fail("broker %d has sent a wrong frame to broker %d: %v", s.follower.id, s.leader.id, err)
			}
		})
	}
	return nil
}

// checkSynced checks barnabas.durable=on: a follower acknowledges only records that are on its disk.
func (s *stream) checkSynced(frame []byte) {
	b := s.follower
	for r := protocol.NewReader(frame); r.Remaining() > 0 && b.cluster.logConfig.Durable == log.DurableOn; {
		m, _ := protocol.ReadFollowerMessage(&r) // the leader reports an error
		if m.Kind == protocol.StreamSubscribe {
			s.subscribed[m.Subscription] = m
		}
		asked := s.subscribed[m.Subscription]
		p := b.replicas.GetByID(asked.TopicID, asked.Partition)
		if p == nil || p.Err() != nil || p.Role().LeaderEpoch != asked.LeaderEpoch {
			continue
		}
		if l, _ := p.Log(); m.Offset > max(l.DurableOffset(), l.LocalStartOffset()) {
			b.world.fail("broker %d reports offset %d of partition %d, and has synced up to %d", b.id, m.Offset, asked.Partition, l.DurableOffset())
		}
	}
}

func (s *stream) Close() error {
	b := s.follower
	b.world.logf("broker %d closes stream %d to broker %d", b.id, s.source.Index, s.leader.id)
	s.isClosed = true
	b.streams = slices.DeleteFunc(slices.Clone(b.streams), func(other *stream) bool { return other == s })
	s.up.send(s.closeLeaderEnd)
	return nil
}

func (s *stream) closeLeaderEnd() {
	if s.sender != nil {
		s.sender.Close()
		s.sender = nil
		s.leader.served = slices.DeleteFunc(slices.Clone(s.leader.served), func(other *stream) bool { return other == s })
	}
}

// step lets the follower's end do something, and then its fetchers if they have got partitions.
func (s *stream) step(do func(*replication.Manager)) {
	if s.isClosed {
		return
	}
	b := s.follower
	before := b.replicas.StreamedPartitions()
	do(b.replicas)
	if b.replicas.StreamedPartitions() != before {
		b.follow()
	}
}

func (s *stream) receive(frame []byte, err error) {
	if s.follower.cluster.gray.blocksReplication(s.follower, s.leader) {
		frame, err = nil, errNoResponse
	}
	s.heard = s.follower.world.now
	s.step(func(m *replication.Manager) { m.StreamReceived(s.source, frame, err) })
}

func (s *stream) runChanges() {
	s.step(func(m *replication.Manager) { m.RunStreamChanges(s.source) })
}

func (s *stream) tick() {
	if s.follower.world.now-s.heard >= streamTimeout {
		s.receive(nil, errNoResponse)
	}
	s.step(func(m *replication.Manager) { m.RunStreamTick(s.source) })
	if !s.isClosed {
		s.follower.after(s.follower.replicas.StreamTickPeriod(), s.tick)
	}
}

// reset ends the connection at the leader, as a proxy or a change of the ACLs can. The follower learns of it later.
func (s *stream) reset() {
	s.closeLeaderEnd()
	s.down.send(func() { s.receive(nil, errNoResponse) })
}

// sendFrames is replication.StreamSender.Run.
func (s *stream) sendFrames() {
	b := s.leader
	for s.underWay < s.window && (s.sender.IsWoken() || s.isDue) {
		s.isDue = false
		frame := s.sender.NextFrame()
		if frame == nil {
			continue
		}
		bytes := b.readFrame(frame)
		if bytes == nil || b.world.chance(1000) {
			s.reset()
			return
		}
		b.cluster.frames++
		s.underWay++
		s.down.send(func() {
			s.up.send(func() { s.underWay-- }) // TCP's own acknowledgement
			s.receive(bytes[4:], nil)
		})
	}
	if due := s.sender.HighWatermarkDue(); !due.IsZero() && !s.isTimerSet && !s.isDue {
		s.isTimerSet = true
		b.after(max(0, due.Sub(b.clock())), func() { s.isTimerSet, s.isDue = false, true })
	}
}

// readFrame returns the bytes that sendfile would send, or nil if a region cannot be read.
func (b *broker) readFrame(frame *replication.StreamFrame) (bytes []byte) {
	var errs error
	done := 0
	for i := range frame.Records {
		if records := &frame.Records[i]; records.Region.Size() > 0 {
			var err error
			bytes, err = records.Region.AppendStored(append(bytes, frame.Bytes[done:records.At]...))
			records.Region.Release()
			errs, done = errors.Join(errs, err), records.At
		}
	}
	if errs != nil {
		return nil
	}
	return append(bytes, frame.Bytes[done:]...)
}

// runStreams does what the goroutines of the broker's streams do when something has changed.
func (b *broker) runStreams() {
	for _, s := range b.streams {
		s.runChanges()
	}
	for _, s := range b.served {
		s.sendFrames()
	}
}

// hangUpStreams lets the other ends know that the process has ended.
func (b *broker) hangUpStreams() {
	for _, s := range b.streams {
		s.up.send(s.closeLeaderEnd)
	}
	for _, s := range b.served {
		s.down.send(func() { s.receive(nil, errNoResponse) })
	}
}
