package fetch

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// A response that says where a partition ends needs a confirmation of the leadership; see docs/decisions/0018-confirmed-leadership.md.

// errUnconfirmed makes clients of all versions look for the leader, and try again.
var errUnconfirmed = fmt.Errorf("%w: this broker cannot prove where the partition ends", protocol.ErrNotLeaderOrFollower)

// maxDetachedReplies bounds the ListOffsets requests of all connections that wait for a confirmation in a goroutine of their own. Further
// ones hold up their connections.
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

// check returns the errors that must replace results.
func (e *reportedEnds) check(c *replication.Confirmation) map[protocol.TopicPartition]error {
	errs := map[protocol.TopicPartition]error{}
	for i, p := range e.partitions {
		if err := c.Check(p, e.leaderEpochs[i]); err != nil {
			errs[p.TopicPartition] = err
		}
	}
	return errs
}

// replyWhenConfirmed sends a response of ListOffsets. The next request of the connection starts during the wait, and shares a
// confirmation: librdkafka sends one for each partition.
func (h *Handlers) replyWhenConfirmed(r *network.Request, resp *kmsg.ListOffsetsResponse, ends *reportedEnds) {
	reply := func(c *replication.Confirmation) {
		errs := ends.check(c)
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				out := &t.Partitions[i]
				switch err := errs[protocol.TopicPartition{Topic: t.Topic, Partition: out.Partition}]; {
				case err != nil && r.Version == 0:
					setSearchError(out, errUnconfirmed) // the oldest clients retry no other error
				case err != nil:
					setSearchError(out, err)
				}
			}
		}
		r.Reply(resp)
	}
	confirmation := h.Replicas.BeginConfirmationFor(r.Arrived, ends.partitions...)
	// An exceeded quota must take effect before the next request starts.
	mayDetach := !confirmation.IsSettled() && request.ThrottleMs(r) == 0
	if !mayDetach || !h.detachedReplies.TryAcquire(1) {
		reply(request.WaitForProof(r, confirmation, replication.MaxProofWait))
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	r.Park(network.ForProof, time.Now().Add(replication.MaxProofWait), cancel)
	go func() {
		defer h.detachedReplies.Release(1)
		defer cancel()
		reply(confirmation.Settle(ctx))
	}()
}

// confirmEpochEnds waits for a confirmation, and removes the results of OffsetForLeaderEpoch that lack it.
func (h *Handlers) confirmEpochEnds(r *network.Request, resp *kmsg.OffsetForLeaderEpochResponse, ends *reportedEnds) {
	confirmation := h.Replicas.BeginConfirmationFor(r.Arrived, ends.partitions...)
	errs := ends.check(request.WaitForProof(r, confirmation, replication.MaxProofWait))
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			out := &t.Partitions[i]
			if err := errs[protocol.TopicPartition{Topic: t.Topic, Partition: out.Partition}]; err != nil {
				out.ErrorCode, out.LeaderEpoch, out.EndOffset = request.ErrorCode(err), -1, -1
			}
		}
	}
}
