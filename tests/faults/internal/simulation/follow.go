package simulation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// source is the state of one fetcher.
type source struct {
	conn *connection
	busy bool // a request is under way
	turn int  // numbers the plans to fetch; the newest counts
}

const (
	fetchTimeout     = 2 * time.Second // beyond what the leader waits
	earlyHold        = 100 * time.Millisecond
	hurriedWait      = 20 * time.Millisecond
	offsetLookupTime = time.Millisecond
)

// fetchFrom is the goroutine of one fetcher.
func (b *broker) fetchFrom(id replication.Source) {
	s := b.sources[id]
	if s == nil {
		s = &source{}
		b.sources[id] = s
	}
	if s.busy {
		return
	}
	s.turn++
	r, until, err := b.replicas.NextFetch(id)
	if b.connected != nil {
		s.conn, b.connected = b.connected, nil
	}
	if r == nil || err != nil {
		if !until.IsZero() {
			turn := s.turn
			b.after(until.Sub(b.clock()), func() {
				if s.turn == turn {
					b.fetchFrom(id)
				}
			})
		}
		return
	}
	s.busy = true
	if id.CatchUp {
		b.cluster.catchUps++
	}
	leader, conn := b.cluster.broker(id.Broker), s.conn
	call(b.cluster.network, &b.host, &leader.host, time.Duration(r.MaxWaitMillis)*time.Millisecond+fetchTimeout, func(reply func(*kmsg.FetchResponse)) {
		if !b.cluster.gray.blocksReplication(b, leader) {
			leader.serveFollower(conn, r, reply)
		}
	}, func(response *kmsg.FetchResponse, err error) {
		at := b.replicas.HandleFetchResponse(id, response, err)
		b.after(at.Sub(b.clock()), func() {
			s.busy = false
			b.fetchFrom(id)
		})
		for _, other := range b.replicas.Sources() {
			if other.Broker == id.Broker {
				b.fetchFrom(other) // it may have been given partitions
			}
		}
	})
}

// connection is a follower's connection to a leader, with the fetch session on it.
type connection struct {
	from, to *broker
	life     int // of the leader
	closed   bool

	session, epoch int32
	partitions     []*sessionPartition // in the order of topic id and number
}

// sessionPartition is what a leader remembers of a partition in a fetch session.
type sessionPartition struct {
	topic                   protocol.UUID
	asked                   kmsg.FetchRequestTopicPartition
	highWatermark, logStart int64 // that the follower has received
}

func (b *broker) connect(_ context.Context, id int32) (replication.LeaderConnection, error) {
	to := b.cluster.broker(id)
	if !to.up || !to.serving || !b.cluster.network.connected(&b.host, &to.host) || b.cluster.gray.blocksListener(b, to) {
		return nil, errNoResponse
	}
	b.connected = &connection{from: b, to: to, life: to.life}
	return b.connected, nil
}

func (c *connection) Close() error { c.closed = true; return nil }

// Fetch is not called: see broker.fetchFrom.
func (c *connection) Fetch(context.Context, *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	return nil, errors.ErrUnsupported
}

// DescribeCompaction is not called, because the topic is not compacted.
func (c *connection) DescribeCompaction(context.Context, metadata.CompactionRequest) ([]metadata.ReplicaCompaction, error) {
	return nil, errors.ErrUnsupported
}

func (c *connection) works() bool {
	return c.to.up && !c.to.paused && c.to.life == c.life && c.from.cluster.network.connected(&c.from.host, &c.to.host)
}

// ListOffsets takes no time.
func (c *connection) ListOffsets(_ context.Context, r *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error) {
	if !c.works() {
		return nil, errNoResponse
	}
	topic, result := kmsg.NewListOffsetsResponseTopic(), kmsg.NewListOffsetsResponseTopicPartition()
	asked := &r.Topics[0].Partitions[0]
	err := error(protocol.ErrUnknownTopicOrPartition)
	if p := c.to.replicas.Get(r.Topics[0].Topic, asked.Partition); p != nil {
		var l *log.Log
		if l, _, err = p.Leader(asked.CurrentLeaderEpoch); err == nil {
			result.Offset = map[int64]int64{log.TimestampLatest: l.LogEndOffset(), log.TimestampEarliest: l.LogStartOffset(),
				log.TimestampEarliestLocal: l.LocalStartOffset()}[asked.Timestamp]
			if protocol.HasTag(&asked.UnknownTags, protocol.TagProducers) {
				err = replication.AttachProducers(l, &result)
			}
		}
	}
	result.ErrorCode = int16(codeOf(err))
	response := kmsg.NewPtrListOffsetsResponse()
	topic.Partitions = append(topic.Partitions, result)
	response.Topics = append(response.Topics, topic)
	return response, nil
}

func codeOf(err error) protocol.ErrorCode {
	var outside *log.OffsetOutOfRangeError
	code := protocol.ErrUnknownServerError
	switch {
	case err == nil:
		return protocol.None
	case errors.As(err, &outside):
		return protocol.ErrOffsetOutOfRange
	}
	errors.As(err, &code)
	return code
}

// followerFetch is a request that waits for records.
type followerFetch struct {
	conn     *connection
	request  *kmsg.FetchRequest
	reply    func(*kmsg.FetchResponse)
	received time.Duration
	noted    bool // the leader knows what the request proves
	over     bool
	seen     []partitionState // at the last look
}

// serveFollower handles a fetch as package broker does.
func (b *broker) serveFollower(c *connection, r *kmsg.FetchRequest, reply func(*kmsg.FetchResponse)) {
	reject := func(code protocol.ErrorCode) {
		response := kmsg.NewPtrFetchResponse()
		response.ErrorCode = int16(code)
		reply(response)
	}
	switch {
	case r.SessionEpoch == 0:
		b.cluster.sessions++
		c.session, c.epoch, c.partitions = b.cluster.sessions, 0, nil
	case r.SessionID != c.session || b.world.chance(2000):
		reject(protocol.ErrFetchSessionIDNotFound)
		return
	case r.SessionEpoch != c.epoch:
		reject(protocol.ErrInvalidFetchSessionEpoch)
		return
	}
	c.epoch++
	for i := range r.Topics {
		for _, asked := range r.Topics[i].Partitions {
			p := c.find(r.Topics[i].TopicID, asked.Partition)
			if p == nil {
				p = &sessionPartition{topic: r.Topics[i].TopicID, highWatermark: -1, logStart: -1}
				c.partitions = append(c.partitions, p)
			}
			if p.asked.CurrentLeaderEpoch != asked.CurrentLeaderEpoch {
				p.highWatermark = -1
			}
			p.asked = asked
		}
	}
	for i := range r.ForgottenTopics {
		for _, n := range r.ForgottenTopics[i].Partitions {
			gone := c.find(r.ForgottenTopics[i].TopicID, n)
			c.partitions = slices.DeleteFunc(c.partitions, func(p *sessionPartition) bool { return p == gone })
		}
	}
	slices.SortFunc(c.partitions, func(p, q *sessionPartition) int {
		if d := compareIDs(p.topic, q.topic); d != 0 {
			return d
		}
		return int(p.asked.Partition - q.asked.Partition)
	})
	f := &followerFetch{conn: c, request: r, reply: reply, received: b.world.now}
	if b.tryComplete(f) {
		return
	}
	b.fetches = append(b.fetches, f)
	b.after(time.Duration(r.MaxWaitMillis)*time.Millisecond, func() { b.respond(f) })
	b.after(earlyHold, func() { b.tryComplete(f) })
}

func (c *connection) find(topic protocol.UUID, partition int32) *sessionPartition {
	for _, p := range c.partitions {
		if p.topic == topic && p.asked.Partition == partition {
			return p
		}
	}
	return nil
}

// completeFollowerFetches looks again at the fetches that wait, where something has changed.
func (b *broker) completeFollowerFetches() {
	waiting := b.fetches
	for _, f := range waiting {
		if !f.over && b.hasChanged(f) {
			b.tryComplete(f)
		}
	}
	if len(waiting) > 0 {
		b.fetches = slices.DeleteFunc(b.fetches, func(f *followerFetch) bool { return f.over })
	}
}

// hasChanged compares with the last look.
func (b *broker) hasChanged(f *followerFetch) bool {
	for i, s := range f.conn.partitions {
		if i >= len(f.seen) || f.seen[i] != b.stateOf(s) {
			return true
		}
	}
	return false
}

// partitionState is what a waiting fetch looks at.
type partitionState struct{ leaderEpoch, logEnd, highWatermark, logStart int64 }

func (b *broker) stateOf(s *sessionPartition) partitionState {
	p := b.replicas.GetByID(s.topic, s.asked.Partition)
	if p == nil {
		return partitionState{}
	}
	state := partitionState{leaderEpoch: int64(p.Role().LeaderEpoch)}
	if l, err := p.Log(); err == nil {
		state.logEnd, state.highWatermark, state.logStart = l.LogEndOffset(), l.HighWatermark(), l.LocalStartOffset()
	}
	return state
}

func (b *broker) hurryFollowers() {
	for _, f := range b.fetches {
		b.after(hurriedWait, func() { b.respond(f) })
	}
}

// tryComplete responds to a fetch if there is something to send.
func (b *broker) tryComplete(f *followerFetch) bool {
	if f.over {
		return true
	}
	response, enough := b.read(f)
	if enough {
		f.end(response)
	}
	return enough
}

func (b *broker) respond(f *followerFetch) {
	if !f.over {
		response, _ := b.read(f)
		f.end(response)
	}
}

func (f *followerFetch) end(response *kmsg.FetchResponse) {
	f.over = true
	for i := range response.Topics {
		result := &response.Topics[i].Partitions[0]
		p := f.conn.find(response.Topics[i].TopicID, result.Partition)
		p.highWatermark, p.logStart = result.HighWatermark, result.LogStartOffset
		if result.DivergingEpoch.EndOffset >= 0 {
			p.highWatermark = -1
		}
	}
	f.reply(response)
}

// read makes the response, and says whether it can go out before the time is over. It is
// fetch.read of package broker.
func (b *broker) read(f *followerFetch) (response *kmsg.FetchResponse, enough bool) {
	response = kmsg.NewPtrFetchResponse()
	if len(f.conn.partitions) > 0 {
		response.SessionID = f.conn.session
	}
	left, enough := int(f.request.MaxBytes), len(f.conn.partitions) == 0
	for _, p := range f.conn.partitions {
		result := kmsg.NewFetchResponseTopicPartition()
		result.Partition, result.HighWatermark, result.LogStartOffset = p.asked.Partition, -1, -1
		err := b.readPartition(f, p, &result, left)
		code := codeOf(err)
		if err != nil {
			result.ErrorCode = int16(code)
			enough = enough || code != protocol.ErrUnknownLeaderEpoch || b.world.now-f.received >= earlyHold
		} else if len(result.RecordBatches) > 0 || result.DivergingEpoch.EndOffset >= 0 || p.highWatermark < 0 || result.LogStartOffset != p.logStart {
			enough = true
		} else if result.HighWatermark == p.highWatermark { // a new one is sent, but ends no wait
			continue
		}
		left -= len(result.RecordBatches)
		topic := kmsg.NewFetchResponseTopic()
		topic.TopicID = p.topic
		topic.Partitions = append(topic.Partitions, result)
		response.Topics = append(response.Topics, topic)
	}
	f.noted, f.seen = true, f.seen[:0]
	for _, p := range f.conn.partitions {
		f.seen = append(f.seen, b.stateOf(p))
	}
	return response, enough
}

func (b *broker) readPartition(f *followerFetch, s *sessionPartition, result *kmsg.FetchResponseTopicPartition, left int) error {
	p := b.replicas.GetByID(s.topic, s.asked.Partition)
	if p == nil {
		return protocol.ErrUnknownTopicID
	}
	l, role, err := p.Leader(s.asked.CurrentLeaderEpoch)
	if err != nil {
		return err
	}
	follower := f.conn.from.id
	if !slices.Contains(role.Replicas, follower) {
		return protocol.ErrUnknownLeaderEpoch
	}
	if known := b.image().Broker(follower); known != nil && f.request.ReplicaState.Epoch < known.Epoch {
		return protocol.ErrNotLeaderOrFollower
	}
	diverging, err := replication.DivergingEpoch(l, s.asked.LastFetchedEpoch, s.asked.FetchOffset)
	if err != nil {
		return err
	}
	if diverging != nil {
		result.DivergingEpoch.Epoch, result.DivergingEpoch.EndOffset = diverging.Epoch, diverging.EndOffset
		result.HighWatermark, result.LogStartOffset = l.HighWatermark(), l.LocalStartOffset()
		return nil
	}
	data, err := l.ReadForFollower(s.asked.FetchOffset, min(int(s.asked.PartitionMaxBytes), left), left == int(f.request.MaxBytes))
	if err != nil {
		return err
	}
	defer data.Region.Release()
	if data.Region.Size() > 0 && !data.FirstBatchTooBig {
		if result.RecordBatches, err = data.Region.AppendStored(nil); err != nil {
			return err
		}
	}
	if !f.noted {
		err = p.NoteFetch(role.LeaderEpoch, replication.FollowerFetch{
			Broker: follower, BrokerEpoch: f.request.ReplicaState.Epoch, Offset: s.asked.FetchOffset, LogStartOffset: s.asked.LogStartOffset,
		})
	}
	result.HighWatermark, result.LogStartOffset = l.HighWatermark(), l.LocalStartOffset()
	return err
}
