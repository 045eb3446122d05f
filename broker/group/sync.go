package group

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// syncEvent is a SyncGroup, v0-v5.
type syncEvent struct {
	owner string
	req   *kmsg.SyncGroupRequest
	done  func(*kmsg.SyncGroupResponse)
}

type syncResult struct {
	code         protocol.ErrorCode
	protocolType string
	protocol     string
	hasProtocol  bool
	assignment   []byte
}

func (r *syncResult) response(version int16) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.Version = version
	resp.ErrorCode = int16(r.code)
	resp.MemberAssignment = r.assignment
	if resp.MemberAssignment == nil {
		resp.MemberAssignment = []byte{}
	}
	if r.code == protocol.None {
		if r.protocolType != "" {
			resp.ProtocolType = &r.protocolType
		}
		if r.hasProtocol {
			resp.Protocol = &r.protocol
		}
	}
	return resp
}

// respondToSync responds to a member's waiting SyncGroup. It returns false if there is none.
func (c *core) respondToSync(m *member, r syncResult) bool {
	w := m.sync
	if w == nil {
		return false
	}
	m.sync = nil
	c.reply(func() { w.done(r.response(w.version)) })
	return true
}

// sync handles SyncGroup. While a classic group is in stateCompletingRebalance, the request waits until the leader's
// assignment is replicated. In stateStable it gets the assignment that the group already has.
func (c *core) sync(e syncEvent) {
	req := e.req
	respond := func(r syncResult) { c.reply(func() { e.done(r.response(req.Version)) }) }
	g := c.groups[req.Group]
	if g == nil {
		respond(syncResult{code: protocol.ErrUnknownMemberID})
		return
	}
	if g.consumer != nil {
		r := c.classicSyncConsumerGroup(g, req)
		if r.code != protocol.None {
			respond(r)
			c.finishChange(g)
			return
		}
		c.respondToSyncWhenReplicated(g, r, respond)
		return
	}
	m, code := g.validateMemberIDs(req.MemberID, req.InstanceID)
	switch {
	case code != protocol.None:
	case !g.isValidGeneration(m, req.Generation):
		code = protocol.ErrIllegalGeneration
	case m.formerEpoch != 0:
		code = protocol.ErrRebalanceInProgress // the member joined before the group became classic, perhaps with another protocol
	case req.ProtocolType != nil && *req.ProtocolType != g.protocolType,
		req.Protocol != nil && (!g.hasProtocol || *req.Protocol != g.protocol):
		code = protocol.ErrInconsistentGroupProtocol
	case g.state == statePreparingRebalance:
		code = protocol.ErrRebalanceInProgress
	case g.state == stateEmpty:
		code = protocol.ErrUnknownMemberID
	}
	if code != protocol.None {
		respond(syncResult{code: code})
		return
	}
	// The member belongs to the current generation, and the group is in stateCompletingRebalance or stateStable.
	g.clearPendingSync(m)
	if g.state == stateStable {
		c.extendSession(m)
		c.respondToSyncWhenReplicated(g, g.syncResult(m), respond)
		return
	}
	// Respond to an earlier SyncGroup that this one supersedes.
	c.respondToSync(m, syncResult{code: protocol.ErrRebalanceInProgress})
	m.sync = &syncWaiter{version: req.Version, done: e.done}
	if m.id == g.leaderID {
		c.storeAssignment(g, e.owner, req.GroupAssignment)
	}
	c.finishChange(g)
}

// respondToSyncWhenReplicated responds to a SyncGroup when everything that the response depends on is replicated: the next coordinator
// must know the same assignment.
func (c *core) respondToSyncWhenReplicated(g *group, r syncResult, respond func(syncResult)) {
	c.saveMembers(g, nil, func(code protocol.ErrorCode) {
		if code != protocol.None {
			r = syncResult{code: coordinator.WriteCode(code)}
		}
		respond(r)
	})
}

func (g *group) syncResult(m *member) syncResult {
	return syncResult{protocolType: g.protocolType, protocol: g.protocol, hasProtocol: g.hasProtocol, assignment: m.assignment}
}

// storeAssignment writes the leader's assignment to the log and, when it is replicated, sends each member its part. If the leader
// loses its connection, it may send a second assignment while the first is being written. The second is ignored: the
// members receive the first, and the next coordinator must load the same one.
func (c *core) storeAssignment(g *group, owner string, assignment []kmsg.SyncGroupRequestGroupAssignment) {
	if g.assigning == g.generation {
		return
	}
	assigned := make(map[string][]byte, len(g.members))
	for i := range assignment {
		if a := &assignment[i]; g.member(a.MemberID) != nil {
			assigned[a.MemberID] = append([]byte{}, a.MemberAssignment...)
		}
	}
	reservedBytes, err := c.admitAssignment(g, owner, assigned)
	if err != nil {
		c.failSyncsAndRebalance(g, protocol.ErrCoordinatorNotAvailable)
		c.noteMembers(g.id)
		return
	}
	generation := g.generation
	g.assigning = generation
	w := c.writeGroup(g, func(m *member) []byte { return assigned[m.id] }, func(c *core, code protocol.ErrorCode) {
		if g.state != stateCompletingRebalance || g.generation != generation {
			return // a newer rebalance has already responded to the waiting members
		}
		if code != protocol.None {
			c.failSyncsAndRebalance(g, code)
			return
		}
		// The assignment is replicated and its generation is still the current one. Only now may members see it.
		c.stats.RebalancesCompleted++
		c.reportAssignment(g.id, generation, g.countMoved(assigned))
		for _, m := range g.members {
			m.assignment, m.hasLostAssignment = assigned[m.id], false
		}
		c.setState(g, stateStable)
		for _, m := range g.members {
			if c.respondToSync(m, g.syncResult(m)) {
				c.extendSession(m)
			}
		}
	})
	c.reserve(g.id, w, offsetsSize{heapBytes: reservedBytes})
}

// failSyncsAndRebalance sends an error to the members that wait for their assignment, and begins another
// rebalance.
func (c *core) failSyncsAndRebalance(g *group, code protocol.ErrorCode) {
	c.reportChange(g.id, adminapi.AssignmentFailed, participant{}, nil)
	c.failSyncs(g, code)
	c.prepareRebalance(g)
}

func (c *core) failSyncs(g *group, code protocol.ErrorCode) {
	for _, m := range g.members {
		m.hasLostAssignment = m.hasLostAssignment || m.assignment != nil
		m.assignment = nil
		if c.respondToSync(m, syncResult{code: code}) {
			c.extendSession(m)
		}
	}
}
