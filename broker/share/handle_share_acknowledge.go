package share

import (
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareAcks are the acknowledgements of one request.
type shareAcks struct {
	h          *Handlers
	r          *network.Request
	renews     bool
	partitions []partitionAcks
}

type partitionAcks struct {
	topic     protocol.UUID
	partition int32
	batches   []locks.Acknowledgement
	err       error // the outcome
}

func newShareAcks(h *Handlers, r *network.Request, renews bool) *shareAcks {
	return &shareAcks{h: h, r: r, renews: renews}
}

// add adds the acknowledgements for one partition, if there are any.
func (a *shareAcks) add(topic protocol.UUID, partition int32, batches []locks.Acknowledgement) {
	if len(batches) > 0 {
		a.partitions = append(a.partitions, partitionAcks{topic: topic, partition: partition, batches: batches})
	}
}

// applyAndWait applies the acknowledgements and waits until they are stored.
func (a *shareAcks) applyAndWait(m shareMember) {
	if len(a.partitions) == 0 {
		return
	}
	type outcome struct {
		i   int
		err error
	}
	settings := a.h.GroupSettings(m.group)
	outcomes := make(chan outcome, len(a.partitions))
	var found []*sharedPartition
	for i := range a.partitions {
		p := &a.partitions[i]
		done := func(err error) { outcomes <- outcome{i, err} }
		shared, err := a.findAuthorizedPartition(m, p, settings.ShareRenew)
		if err != nil {
			done(err)
			continue
		}
		found = append(found, shared)
		shared.changeAndStore(func(core *locks.Partition, limits locks.Limits) (*locks.Write, error) {
			return core.Acknowledge(m.member, a.h.nowMs(), p.batches, limits)
		}, done)
	}
	for range a.partitions {
		select {
		case o := <-outcomes:
			a.partitions[o.i].err = o.err
		case <-a.h.Ctx.Done():
			return
		}
	}
	for _, shared := range found { // the member may no longer be reading this partition
		shared.dropIdle()
	}
}

func (a *shareAcks) findAuthorizedPartition(m shareMember, p *partitionAcks, mayRenew bool) (*sharedPartition, error) {
	topic := a.h.Image().TopicByID(p.topic)
	if topic == nil {
		return nil, protocol.ErrUnknownTopicID
	}
	if !a.h.Authorize(a.r, acl.Read, acl.Topic(topic.Name)) {
		return nil, protocol.ErrTopicAuthorizationFailed
	}
	if err := locks.CheckAcknowledgements(p.batches, a.renews); err != nil {
		return nil, err
	}
	if !mayRenew && slices.ContainsFunc(p.batches, locks.Acknowledgement.RenewsLock) {
		return nil, protocol.Errorf(protocol.ErrInvalidRecordState, "Renewing acquisition locks is not enabled for the group.")
	}
	return a.h.shared.get(sharestate.Key{Group: m.group, Topic: p.topic, Partition: p.partition})
}

// HandleShareAcknowledge serves API key 79, v1-v2 (KIP-932): a member acknowledges records that it has acquired. Needs Read
// on the group and on each topic.
func (h *Handlers) HandleShareAcknowledge(r *network.Request) {
	req := r.Msg.(*kmsg.ShareAcknowledgeRequest)
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	session := sessionRequest{shareMember: shareMember{stringOrEmpty(req.GroupID), stringOrEmpty(req.MemberID)}, client: shareClientOf(r), connection: r.Conn.ID(),
		epoch: req.ShareSessionEpoch}
	if !h.Authorize(r, acl.Read, acl.Group(session.group)) {
		resp.ErrorCode = int16(protocol.ErrGroupAuthorizationFailed)
		r.Reply(resp)
		return
	}
	if _, code := h.shared.findOrOpenSession(&session); code != protocol.None {
		resp.ErrorCode = int16(code)
		r.Reply(resp)
		return
	}
	settings := h.GroupSettings(session.group)
	resp.AcquisitionLockTimeoutMillis = int32(settings.ShareRecordLockDuration.Milliseconds())
	acks := newShareAcks(h, r, req.IsRenewAck)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			batches := make([]locks.Acknowledgement, len(p.AcknowledgementBatches))
			for i, a := range p.AcknowledgementBatches {
				batches[i] = locks.Acknowledgement{First: a.FirstOffset, Last: a.LastOffset, Types: a.AcknowledgeTypes}
			}
			acks.add(t.TopicID, p.Partition, batches)
		}
	}
	go func() {
		acks.applyAndWait(session.shareMember)
		if session.epoch == shareSessionCloses {
			h.shared.closeMemberSession(session.shareMember)
		}
		at := map[protocol.UUID]int{}
		for i := range acks.partitions {
			p := &acks.partitions[i]
			t, ok := at[p.topic]
			if !ok {
				t = len(resp.Topics)
				at[p.topic] = t
				resp.Topics = append(resp.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: p.topic})
			}
			out := kmsg.NewShareAcknowledgeResponseTopicPartition()
			out.Partition, out.ErrorCode, out.ErrorMessage = p.partition, request.ErrorCode(p.err), request.MessageOf(p.err)
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = -1, -1 // the default would name broker 0
			if protocol.ErrorCode(out.ErrorCode) == protocol.ErrNotLeaderOrFollower {
				leader, endpoint := h.leaderAndEndpoint(r, p.topic, p.partition)
				out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leader.LeaderID, leader.LeaderEpoch
				if endpoint != nil &&
					!slices.ContainsFunc(resp.NodeEndpoints, func(e kmsg.ShareAcknowledgeResponseNodeEndpoint) bool { return e.NodeID == endpoint.NodeID }) {
					e := kmsg.NewShareAcknowledgeResponseNodeEndpoint()
					e.NodeID = endpoint.NodeID
					e.Host = endpoint.Host
					e.Port = endpoint.Port
					e.Rack = nullable(endpoint.Rack)
					resp.NodeEndpoints = append(resp.NodeEndpoints, e)
				}
			}
			resp.Topics[t].Partitions = append(resp.Topics[t].Partitions, out)
		}
		r.Reply(resp)
	}()
}
