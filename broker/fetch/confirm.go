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

// A leader that was paused or cut off may have been replaced without knowing it. If it gave a client its old end offset, the client would
// miss committed records. So a ListOffsets or OffsetForLeaderEpoch response that reports the end of a partition waits until the
// leadership is confirmed. See [replication.Confirmation] and docs/decisions/0018-confirmed-leadership.md. For Fetch, see withhold.go.

// errUnconfirmed means that this broker cannot report the end of a partition. It wraps NOT_LEADER_OR_FOLLOWER, which makes clients of all
// versions look for the leader and try again.
var errUnconfirmed = fmt.Errorf("%w: this broker cannot prove where the partition ends", protocol.ErrNotLeaderOrFollower)

// maxDetachedReplies limits how many ListOffsets requests of all connections wait for a confirmation in a goroutine of their own. A
// further request waits in the goroutine that reads its connection, and so delays the requests behind it.
const maxDetachedReplies = 512

// reportedEnds lists the partitions whose end a response reports, each with the leader epoch in which the end was read. These leaderships
// must be confirmed before the response is sent.
type reportedEnds struct {
	partitions   []*replication.Partition
	leaderEpochs []int32
}

func (e *reportedEnds) add(p *replication.Partition, leaderEpoch int32) {
	e.partitions = append(e.partitions, p)
	e.leaderEpochs = append(e.leaderEpochs, leaderEpoch)
}

// check returns an error for each partition whose leadership c has not confirmed. The error must replace the partition's result.
func (e *reportedEnds) check(c *replication.Confirmation) map[protocol.TopicPartition]error {
	errs := map[protocol.TopicPartition]error{}
	for i, p := range e.partitions {
		if err := c.Check(p, e.leaderEpochs[i]); err != nil {
			errs[p.TopicPartition] = err
		}
	}
	return errs
}

// replyWhenConfirmed sends a ListOffsets response after the leaderships in ends have been confirmed. A partition that is not confirmed
// gets an error instead of its result.
//
// If possible, the request waits in a goroutine of its own, so that the connection can start its next request. librdkafka sends one
// request for each partition, and these requests would otherwise wait for their confirmations one after another.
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
	// To detach means to wait in a new goroutine, so that the connection's next request can start. A client that has exceeded a quota
	// must be paused before its next request, so its request does not detach.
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

// confirmEpochEnds blocks until the leaderships in ends are confirmed or refuted, at most for [replication.MaxProofWait]. In resp, it
// replaces the result of each partition that is not confirmed with an error.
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
