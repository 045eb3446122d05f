package fetch

import (
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// A response that says where a partition ends needs a confirmation of the leadership; see docs/decisions/0018-confirmed-leadership.md.

// errUnconfirmed makes clients of all versions look for the leader, and try again.
var errUnconfirmed = fmt.Errorf("%w: this broker cannot prove where the partition ends", protocol.ErrNotLeaderOrFollower)

// maxDetachedReplies bounds the requests of all connections that wait for a confirmation in a goroutine of their own. Further ones
// hold up their connections.
const maxDetachedReplies = 512

// reportedEnds has the leaderships on which the results of one response depend.
type reportedEnds struct {
	partitions   []*replication.Partition
	leaderEpochs []int32
}

func (e *reportedEnds) add(p *replication.Partition, leaderEpoch int32) {
	e.partitions = append(e.partitions, p)
	e.leaderEpochs = append(e.leaderEpochs, leaderEpoch)
}

// unproven returns the partitions whose results must be replaced with errUnconfirmed.
func (e *reportedEnds) unproven(c *replication.Confirmation) map[protocol.TopicPartition]bool {
	unproven := map[protocol.TopicPartition]bool{}
	for i, p := range e.partitions {
		if !c.Proves(p, e.leaderEpochs[i]) {
			unproven[p.TopicPartition] = true
		}
	}
	return unproven
}

// replyWhenConfirmed sends a response of ListOffsets. The next request of the connection starts during the wait, and shares a
// confirmation: librdkafka sends one for each partition.
func (h *Handlers) replyWhenConfirmed(r *network.Request, resp *kmsg.ListOffsetsResponse, ends *reportedEnds) {
	confirmation := h.Replicas.BeginConfirmation(ends.partitions...)
	reply := func() {
		unproven := ends.unproven(confirmation)
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				if out := &t.Partitions[i]; unproven[protocol.TopicPartition{Topic: t.Topic, Partition: out.Partition}] {
					setSearchError(out, errUnconfirmed)
				}
			}
		}
		r.Reply(resp)
	}
	// An exceeded quota must take effect before the next request starts.
	mayDetach := !confirmation.IsDone() && request.ThrottleMs(r) == 0
	if !mayDetach || !h.detachedReplies.TryAcquire(1) {
		request.AwaitConfirmation(r, confirmation)
		reply()
		return
	}
	r.BeginWait(time.Now())
	confirmation.Then(r.Context(), func() {
		defer h.detachedReplies.Release(1)
		reply()
	})
}

// confirmEpochEnds waits for a confirmation, and removes the results of OffsetForLeaderEpoch that lack it.
func (h *Handlers) confirmEpochEnds(r *network.Request, resp *kmsg.OffsetForLeaderEpochResponse, ends *reportedEnds) {
	confirmation := h.Replicas.BeginConfirmation(ends.partitions...)
	request.AwaitConfirmation(r, confirmation)
	unproven := ends.unproven(confirmation)
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if out := &t.Partitions[i]; unproven[protocol.TopicPartition{Topic: t.Topic, Partition: out.Partition}] {
				out.ErrorCode, out.LeaderEpoch, out.EndOffset = request.ErrorCode(errUnconfirmed), -1, -1
			}
		}
	}
}

// isBeyond reports whether a consumer's position may come from a later leader than that of the log l.
func (p *fetchPartition) isBeyond(l *log.Log) bool {
	return p.fetchOffset > l.LogEndOffset() || p.lastFetchedEpoch > l.LeaderEpoch()
}

// mayRejectOffset reports whether a consumer may learn that its position is beyond the end. If it has that position from the next
// leader, it would then repeat or skip records. A request waits for one confirmation of all its partitions.
func (f *fetch) mayRejectOffset(partition *replication.Partition) bool {
	role := partition.Role()
	if role.Leader != f.h.NodeID {
		return partition.HasLease(role.LeaderEpoch)
	}
	if !partition.MaySignalEnd(role, math.MaxInt64) {
		return false // the wait would be in vain, and would delay the other partitions
	}
	if f.confirmation == nil {
		var beyondEnd []*replication.Partition
		for i := range f.partitions {
			asked := &f.partitions[i]
			p := f.h.Replicas.Get(asked.name, asked.key.partition)
			if p == nil || !f.h.Decide(f.r, acl.Read, acl.Topic(asked.name)).Allowed {
				continue
			}
			if l, err := p.Log(); err == nil && asked.isBeyond(l) {
				beyondEnd = append(beyondEnd, p)
			}
		}
		f.confirmation = f.h.Replicas.Confirm(f.r.Context(), beyondEnd...)
	}
	return f.confirmation.Proves(partition, role.LeaderEpoch)
}
