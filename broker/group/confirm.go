package group

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// coordinatorProof says for the groups of one OffsetFetch request whether another broker may coordinate them; see
// docs/decisions/0018-confirmed-leadership.md.
type coordinatorProof struct {
	h            *Handlers
	authorize    GroupFilter
	confirmation *replication.Confirmation // nil if the client asks for none
	// isMissing is set by filter if the wait for a group has ended without a result. The connection must then be closed, as after a
	// client's own timeout. Each error code makes some client give up, reset its position, or stay with a replaced coordinator.
	isMissing bool
}

// confirmCoordinator waits for the proof.
func (h *Handlers) confirmCoordinator(r *network.Request, req *kmsg.OffsetFetchRequest) *coordinatorProof {
	groups := req.Groups
	if r.Version < 8 {
		groups = []kmsg.OffsetFetchRequestGroup{{Group: req.Group}}
	}
	proof := &coordinatorProof{h: h, authorize: h.Filter(r, acl.Describe)}
	if !slices.ContainsFunc(groups, needsProof) {
		return proof
	}
	var partitions []*replication.Partition
	for i := range groups {
		id := groups[i].Group
		if n, ok := h.groups.PartitionFor(id); ok && h.Decide(r, acl.Describe, acl.Group(id)).Allowed {
			partitions = append(partitions, h.Replicas.Get(OffsetsTopic, n))
		}
	}
	confirmation := h.Replicas.BeginConfirmationFor(r.Arrived, partitions...)
	if !confirmation.IsDone() && r.Conn.HasNextRequest() {
		h.confirmAllGroups(r)
	}
	proof.confirmation = request.WaitForProof(r, confirmation, replication.MaxProofWait)
	return proof
}

func needsProof(g kmsg.OffsetFetchRequestGroup) bool {
	return !protocol.HasTag(&g.UnknownTags, protocol.TagUnconfirmed)
}

// confirmAllGroups begins a confirmation for the requests that have arrived with r. A monitor sends one for each group.
func (h *Handlers) confirmAllGroups(r *network.Request) {
	var partitions []*replication.Partition
	for _, p := range h.groups.Partitions() {
		partitions = append(partitions, h.Replicas.Get(OffsetsTopic, p.ID()))
	}
	h.Replicas.BeginConfirmationFor(r.Arrived, partitions...)
}

// filter is a [GroupFilter]. It authorizes Describe, and rejects a group without a proof.
func (c *coordinatorProof) filter(id string) protocol.ErrorCode {
	if code := c.authorize(id); code != protocol.None || c.confirmation == nil {
		return code
	}
	// The coordinator's own epoch counts: it learns of an election after the replica.
	p, code := c.h.groups.Partition(id)
	if code != protocol.None {
		return code
	}
	err := c.confirmation.Check(c.h.Replicas.Get(OffsetsTopic, p.ID()), p.LeaderEpoch())
	if err == nil {
		return protocol.None
	}
	c.isMissing = c.isMissing || errors.Is(err, replication.ErrUnproven)
	return protocol.ErrNotCoordinator
}
