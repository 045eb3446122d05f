package mirror

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// peers sends requests to the other brokers of this cluster. Its connections stay open, because each login costs time
// and an audit event. It is safe for concurrent use.
type peers struct {
	pool *brokerclient.Pool

	mu       sync.Mutex
	idle     map[int32]brokerclient.Connection
	isClosed bool
}

// peer implements kmsg.Requestor.
type peer struct {
	all *peers
	id  int32
}

func (p *peers) of(id int32) peer { return peer{p, id} }

// Request sends a request that only reads.
func (p peer) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout/4)
	defer cancel()
	if conn, ok := p.all.take(p.id); ok {
		if resp, err := conn.Request(ctx, req); err == nil {
			p.all.put(p.id, conn)
			return resp, nil
		}
		_ = conn.Close() // the other broker may have closed it while it was idle
	}
	conn, err := p.all.pool.Connect(ctx, p.id)
	if err != nil {
		return nil, err
	}
	resp, err := conn.Request(ctx, req)
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	p.all.put(p.id, conn)
	return resp, nil
}

// take removes the idle connection to a broker, so that each request has one to itself.
func (p *peers) take(id int32) (brokerclient.Connection, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	conn, ok := p.idle[id]
	delete(p.idle, id)
	return conn, ok
}

// put keeps one connection for each broker, and closes others.
func (p *peers) put(id int32, conn brokerclient.Connection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, hasOther := p.idle[id]; hasOther || p.isClosed {
		_ = conn.Close()
		return
	}
	if p.idle == nil {
		p.idle = map[int32]brokerclient.Connection{}
	}
	p.idle[id] = conn
}

func (p *peers) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.idle {
		_ = conn.Close()
	}
	p.idle, p.isClosed = nil, true
}

func (l *link) localOffsets(ctx context.Context, image *metadata.Image, partitions map[protocol.TopicPartition]bool,
	isolation int8) map[protocol.TopicPartition]int64 {
	return l.listLocalOffsets(ctx, &l.peers, image, partitions, log.TimestampLatest, isolation)
}

// listLocalOffsets asks the leaders of this cluster for high watermarks, or with readCommitted for last stable offsets.
// With log.TimestampEarliest it asks for log start offsets.
// The partitions of a leader that does not respond are missing.
//
// A new leader is left out until it has caught up with its epoch, because its high watermark may be too low. An offset
// that was lowered to it would make its group repeat work for no reason.
func (s *Service) listLocalOffsets(ctx context.Context, brokers *peers, image *metadata.Image,
	partitions map[protocol.TopicPartition]bool, timestamp int64, isolation int8) map[protocol.TopicPartition]int64 {
	found, remote := map[protocol.TopicPartition]int64{}, map[int32]map[protocol.TopicPartition]int32{}
	var hosted []*replication.Partition
	for tp := range partitions {
		hosted = append(hosted, s.Replicas.Get(tp.Topic, tp.Partition))
	}
	confirmation := s.Replicas.Confirm(ctx, hosted...)
	for tp := range partitions {
		if p := image.Partition(tp); p.Leader != s.NodeID {
			putNested(remote, p.Leader, tp, p.LeaderEpoch)
			continue
		}
		l, err := s.leaderLogOf(image.Topic(tp.Topic), tp.Partition)
		if err != nil || confirmation.CheckEnd(l.partition) != nil {
			continue
		}
		switch {
		case timestamp == log.TimestampEarliest:
			found[tp] = l.LogStartOffset()
		case isolation == readCommitted:
			found[tp] = l.LastStableOffset()
		default:
			found[tp] = l.HighWatermark()
		}
	}
	delete(remote, metadata.NoLeader)
	for leader, epochs := range remote {
		resp, err := listOffsetsRequest(epochs, timestamp, isolation).RequestWith(ctx, brokers.of(leader))
		if err != nil {
			continue
		}
		listed := map[protocol.TopicPartition]listedOffset{}
		_ = addListed(listed, resp) // the partitions with errors are left out
		for tp, o := range listed {
			found[tp] = o.Offset
		}
	}
	return found
}
