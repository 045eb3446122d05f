package produce

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// The timeout of a Produce request limits only the wait for other brokers. Apache Kafka syncs during the append, if at all, and ignores
// the timeout with acks=1. So there are producers whose timeout is 0, or shorter than a sync. If our own sync counted against it, all
// their writes would fail, and each retry would be stored again.
const (
	// maxOwnSyncWait is how long after its timeout a request goes on waiting for this broker's sync. It matters only if the disk hangs
	// and no other broker can take over.
	maxOwnSyncWait = network.MaxCoordinatorWait
	// ownSyncCheckInterval is how often such a request checks whether the sync is still all that it waits for.
	ownSyncCheckInterval = time.Second
)

// produceWait is one partition that has been written and not yet replicated or synced.
type produceWait struct {
	partition *replication.Partition
	index     int // the partition's index in resp.Partitions
	ack       replication.Acknowledgement
	isOver    atomic.Bool // the partition has its result; see produce.endWait
}

// parkUntilAcked parks the request until every partition has its acknowledgement or has timed out.
func (p *produce) parkUntilAcked() {
	// If the client has exceeded a quota, ThrottleMs mutes the connection. That must happen now and not with the response, because the next
	// Produce request starts without waiting for this response.
	p.resp.ThrottleMs = request.ThrottleMs(p.r)
	deadline := time.Now().Add(time.Duration(max(0, p.req.TimeoutMs)) * time.Millisecond)
	isIdempotent := p.isIdempotent()
	p.req.Reset() // its slices point into the connection's buffer, which the next request will use
	p.left = len(p.waits)
	p.r.Park(network.ForReplicas, deadline, func() { p.onTimeout(deadline) })
	for i := range p.waits {
		w := &p.waits[i]
		ack := w.ack
		ack.GaveUp = &w.isOver
		w.partition.When(ack, func(err error) {
			// This broker has lost the leadership, but the next leader may have the records. After an error the producer would retry, and
			// without idempotence the records would then be stored twice. So we wait to see whether they are committed.
			if err != nil && !isIdempotent && errors.Is(err, protocol.ErrNotLeaderOrFollower) {
				p.awaitSuccessor(w)
				return
			}
			p.endWait(w, err)
		})
	}
}

// isIdempotent reports whether the first batch of the request has a producer id. If so, the log recognizes a retry as a duplicate.
func (p *produce) isIdempotent() bool {
	for t := range p.req.Topics {
		if partitions := p.req.Topics[t].Partitions; len(partitions) > 0 {
			h, err := protocol.ParseRecordBatch(partitions[0].Records)
			return err == nil && h.ProducerID >= 0
		}
	}
	return false
}

// awaitSuccessor is called if this broker has lost the leadership of a partition while the request waited. It acknowledges the records if
// the next leader commits them soon. Otherwise the partition gets NOT_LEADER_OR_FOLLOWER. It does not block.
func (p *produce) awaitSuccessor(w *produceWait) {
	w.partition.WhenCommittedBySuccessor(w.ack, func(err error) { p.endWait(w, err) })
}

// endWait gives a partition its result, unless it has one already. If it is the last partition, endWait sends the response.
func (p *produce) endWait(w *produceWait, err error) {
	if w.isOver.Swap(true) {
		return
	}
	if err != nil {
		p.resp.Partitions[w.index].Fail(request.CodeOf(err))
	}
	p.mu.Lock()
	p.left--
	isLast := p.left == 0
	p.mu.Unlock()
	if isLast {
		p.replyToParked()
	}
}

// onTimeout is called at the deadline of the request, and again at intervals while a partition waits for this broker's sync. Other
// partitions without an acknowledgement get REQUEST_TIMED_OUT. Their records stay in the log and may be committed later.
func (p *produce) onTimeout(deadline time.Time) {
	mayAwaitSync := time.Since(deadline) < maxOwnSyncWait
	for i := range p.waits {
		w := &p.waits[i]
		switch {
		case w.isOver.Load():
		case mayAwaitSync && p.awaitsOnlyOwnSync(w):
		case w.partition.CanAcknowledge(w.ack):
			p.endWait(w, nil)
		default:
			p.endWait(w, protocol.ErrRequestTimedOut)
			// Let the partition drop our callback. Otherwise it would stay in memory for as long as replication is stalled.
			w.partition.NoteGaveUp()
		}
	}
	// The sync can end at any moment, and its callback then responds. We hold the mutex so that this cannot happen between the check
	// and Park. Otherwise we could park a Request that has been reused.
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left > 0 {
		p.r.Park(network.ForReplicas, time.Now().Add(ownSyncCheckInterval), func() { p.onTimeout(deadline) })
	}
}

// awaitsOnlyOwnSync reports whether this broker still leads the partition, and needs nothing but its own sync to acknowledge.
//
// If the disk hangs, the controller elects another leader, but the same disk can keep the replica from learning of that. The replica is
// then outdated, and the producer should not wait for it.
func (p *produce) awaitsOnlyOwnSync(w *produceWait) bool {
	return w.partition.AwaitsOnlyOwnSync(w.ack) && !p.h.Replicas.IsOutdated(w.partition.Topic)
}

// replyToParked sends the response to a request that was parked. It does not return p to the pool, because an acknowledgement
// that arrives after the timeout still calls p.endWait.
func (p *produce) replyToParked() {
	r := p.r
	p.countCodes()
	// Errors that arrived during the wait have not passed through produce.explain, so we record their topics here.
	if len(r.Outcome.Errors) > 0 {
		rest := p.resp.Partitions
		for _, t := range p.resp.Topics {
			for i := range t.PartitionCount {
				r.Explain(rest[i].ErrorCode, network.Names{Topic: t.Name, TopicID: t.ID}, nil)
			}
			rest = rest[t.PartitionCount:]
		}
	}
	r.Encoded = p.resp.AppendFrame(r.Encoded[:0], r.Version, r.CorrelationID)
	r.ReplyEncoded()
}
