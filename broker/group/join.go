package group

import (
	"encoding/hex"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// joinEvent is a JoinGroup, v0-v9 (KIP-62, KIP-345, KIP-394, KIP-559, KIP-800, KIP-814).
type joinEvent struct {
	rc     RequestContext
	req    *kmsg.JoinGroupRequest
	topics Topics
	done   func(*kmsg.JoinGroupResponse)
}

// joinResult is the response to a JoinGroup, independent of the version.
type joinResult struct {
	code           protocol.ErrorCode
	memberID       string
	generation     int32
	protocolType   string
	protocol       string
	hasProtocol    bool
	leaderID       string
	skipAssignment bool
	members        []kmsg.JoinGroupResponseMember
}

func joinFailed(memberID string, code protocol.ErrorCode) joinResult {
	return joinResult{code: code, memberID: memberID, generation: -1}
}

func (r *joinResult) response(version int16) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.Version = version
	resp.ErrorCode = int16(r.code)
	resp.Generation = r.generation
	if r.code != protocol.None && r.generation == 0 {
		resp.Generation = -1
	}
	resp.LeaderID = r.leaderID
	resp.MemberID = r.memberID
	resp.SkipAssignment = r.skipAssignment
	resp.Members = r.members
	if r.protocolType != "" {
		resp.ProtocolType = &r.protocolType
	}
	if (r.hasProtocol && r.protocol != "") || version < 7 { // before v7 null is not allowed; later, Apache Kafka sends null for ""
		resp.Protocol = &r.protocol
	}
	return resp
}

// joinResult returns the successful JoinGroup result for a member of the current generation.
func (g *group) joinResult(m *member) joinResult {
	r := joinResult{
		memberID: m.id, generation: g.generation, leaderID: g.leaderID,
		protocolType: g.protocolType, protocol: g.protocol, hasProtocol: g.hasProtocol,
	}
	if m.id == g.leaderID {
		r.members = g.memberList()
	}
	return r
}

// memberList returns the members and their subscriptions, from which the leader computes the assignment.
func (g *group) memberList() []kmsg.JoinGroupResponseMember {
	list := make([]kmsg.JoinGroupResponseMember, 0, len(g.members))
	for _, m := range g.members {
		metadata, _ := m.metadataFor(g.protocol)
		e := kmsg.JoinGroupResponseMember{MemberID: m.id, ProtocolMetadata: metadata}
		if m.isStatic {
			instanceID := m.instanceID
			e.InstanceID = &instanceID
		}
		list = append(list, e)
	}
	return list
}

// respondToJoin responds to a member's waiting JoinGroup, if there is one.
func (c *core) respondToJoin(g *group, m *member, r joinResult) {
	w := m.join
	if w == nil {
		return
	}
	m.join = nil
	g.awaitingJoin--
	c.reply(func() { w.done(r.response(w.version)) })
}

func (c *core) join(e joinEvent) {
	req := e.req
	reject := func(memberID string, code protocol.ErrorCode) {
		r := joinFailed(memberID, code)
		c.reply(func() { e.done(r.response(req.Version)) })
	}
	if t := int64(req.SessionTimeoutMillis); t < c.cfg.MinSessionTimeout.Milliseconds() || t > c.cfg.MaxSessionTimeout.Milliseconds() {
		reject(req.MemberID, protocol.ErrInvalidSessionTimeout)
		return
	}
	if !joinStringsFitRecord(e) {
		reject(req.MemberID, protocol.ErrInvalidRequest)
		return
	}
	if c.shares[req.Group] != nil {
		reject(req.MemberID, protocol.ErrInconsistentGroupProtocol)
		return
	}
	g := c.groups[req.Group]
	if g == nil && req.MemberID != "" {
		reject(req.MemberID, protocol.ErrUnknownMemberID)
		return
	}
	if code := c.admitJoin(g, &e); code != protocol.None {
		reject(req.MemberID, code)
		return
	}
	g = c.getOrCreate(req.Group)
	switch {
	case g.consumer != nil && len(g.consumer.members) > 0:
		c.classicJoinConsumerGroup(g, e)
		return
	case g.streams != nil && len(g.streams.members) > 0:
		reject(req.MemberID, protocol.ErrInconsistentGroupProtocol)
		return
	case g.modernState() != nil:
		c.convertEmptyToClassic(g)
	}
	switch {
	case !c.hasRoomFor(g, req.MemberID):
		if m := g.member(req.MemberID); m != nil {
			c.respondToSync(m, syncResult{code: protocol.ErrUnknownMemberID})
		}
		g.remove(req.MemberID)
		reject("", protocol.ErrGroupMaxSizeReached)
	case !g.supportsProtocols(req.ProtocolType, req.Protocols):
		reject(req.MemberID, protocol.ErrInconsistentGroupProtocol)
	case req.MemberID == "":
		c.joinNewMember(g, e, reject)
	default:
		c.joinKnownMember(g, e, reject)
	}
	c.tryCompleteJoin(g)
	c.finishChange(g)
}

// convertEmptyToClassic converts an empty consumer or streams group to a classic group. The group keeps its offsets.
func (c *core) convertEmptyToClassic(g *group) {
	records := g.tombstones()
	g.consumer = nil
	g.streams = nil
	g.protocolType = ""
	g.subscribed = nil
	g.subscribedKnown = false
	c.saveMembers(g, records, func(protocol.ErrorCode) {})
}

// joinStringsFitRecord reports whether the strings of the request fit into the records of __consumer_offsets. The compact strings of
// newer request versions can be longer than the records allow.
func joinStringsFitRecord(e joinEvent) bool {
	const reserve = 64 // for the random part of member ids
	fits := len(e.req.Group) <= maxStringBytes && len(e.req.MemberID) <= maxStringBytes && len(e.req.ProtocolType) <= maxStringBytes &&
		len(e.rc.ClientID) <= maxStringBytes-reserve && len(e.rc.ClientHost) <= maxStringBytes
	if e.req.InstanceID != nil {
		fits = fits && len(*e.req.InstanceID) <= maxStringBytes-reserve
	}
	for i := range e.req.Protocols {
		fits = fits && len(e.req.Protocols[i].Name) <= maxStringBytes
	}
	return fits
}

// hasRoomFor reports whether group.max.size allows the member to join. During PreparingRebalance, only the members that have
// already rejoined count towards the limit, so even a known member is rejected if it rejoins after the group is full.
func (c *core) hasRoomFor(g *group, memberID string) bool {
	m := g.member(memberID)
	switch g.state {
	case statePreparingRebalance:
		return (m != nil && m.join != nil) || g.awaitingJoin < c.cfg.MaxSize
	case stateCompletingRebalance, stateStable:
		return m != nil || len(g.members) < c.cfg.MaxSize
	}
	return true
}

// joinNewMember handles a JoinGroup without a member id.
func (c *core) joinNewMember(g *group, e joinEvent, reject func(string, protocol.ErrorCode)) {
	req := e.req
	if req.InstanceID != nil {
		id := *req.InstanceID + "-" + uuidText(c.memberID())
		if old := g.static[*req.InstanceID]; old != nil {
			c.replaceStaticMember(g, old, id, e)
		} else {
			c.addMember(g, id, e)
		}
		return
	}
	id := e.rc.ClientID + "-" + uuidText(c.memberID())
	if req.Version < 4 {
		c.addMember(g, id, e)
		return
	}
	// KIP-394: return the member id first, and add the member only when the client joins again with that id. Otherwise a
	// client whose responses are lost would leave an unused member behind on every retry.
	if g.pending == nil {
		g.pending = make(map[string]int64)
	}
	g.pending[id] = c.now.monotonicMs + min(int64(req.SessionTimeoutMillis), pendingMemberTimeoutMs)
	reject(id, protocol.ErrMemberIDRequired)
}

// joinKnownMember handles a JoinGroup with a member id.
func (c *core) joinKnownMember(g *group, e joinEvent, reject func(string, protocol.ErrorCode)) {
	req := e.req
	if _, ok := g.pending[req.MemberID]; ok {
		if req.InstanceID != nil { // pending ids are given to dynamic members only
			reject(req.MemberID, protocol.ErrUnknownServerError)
			return
		}
		c.addMember(g, req.MemberID, e)
		return
	}
	m, code := g.validateMemberIDs(req.MemberID, req.InstanceID)
	if code != protocol.None {
		reject(req.MemberID, code)
		return
	}
	switch g.state {
	case statePreparingRebalance:
		c.updateMember(g, m, e)
	case stateCompletingRebalance:
		// A member that joins again with the same protocols has missed the response, and gets it again. Only changed
		// protocols begin another rebalance.
		if m.hasSameProtocols(req.Protocols) {
			r := g.joinResult(m)
			c.reply(func() { e.done(r.response(req.Version)) })
			return
		}
		c.updateMember(g, m, e)
	case stateStable:
		// A JoinGroup from the leader always starts a rebalance: that is how the leader requests a new assignment.
		if m.id != g.leaderID && m.hasSameProtocols(req.Protocols) {
			r := g.joinResult(m)
			c.reply(func() { e.done(r.response(req.Version)) })
			return
		}
		c.updateMember(g, m, e)
	default:
		reject(req.MemberID, protocol.ErrUnknownMemberID)
	}
}

func (c *core) addMember(g *group, id string, e joinEvent) {
	req := e.req
	m := &member{
		id: id, isNew: true, arrival: c.arrivalOf(e.rc),
		clientID: intern(e.rc.ClientID), clientHost: intern(e.rc.ClientHost),
		rebalanceTimeoutMs: rebalanceTimeout(req), sessionTimeoutMs: req.SessionTimeoutMillis,
		protocols: copyProtocols(req.Protocols),
		join:      &joinWaiter{version: req.Version, done: e.done},
	}
	if req.InstanceID != nil {
		m.isStatic, m.instanceID = true, *req.InstanceID
	}
	if g.state == statePreparingRebalance && g.generation == 0 {
		g.newMemberAdded = true
	}
	if len(g.members) == 0 {
		g.protocolType = intern(req.ProtocolType)
	}
	m.deadlineMs = c.now.monotonicMs + newMemberJoinTimeoutMs
	g.add(m)
	c.reportChange(g.id, adminapi.MemberJoined, m.participant(), req.Reason)
	c.maybeRebalance(g)
}

// updateMember stores the protocols and timeouts of a member that joins again, and lets its JoinGroup wait.
func (c *core) updateMember(g *group, m *member, e joinEvent) {
	if g.state != statePreparingRebalance { // otherwise the member only follows a rebalance
		c.reportChange(g.id, adminapi.MemberRequested, m.participant(), e.req.Reason)
	}
	c.setWaitingJoin(g, m, e)
	c.maybeRebalance(g)
}

func (c *core) setWaitingJoin(g *group, m *member, e joinEvent) {
	// This request supersedes a JoinGroup that is still waiting. The old one must get a response anyway: it may be ahead of
	// this one on the same connection, and would block its response.
	c.respondToJoin(g, m, joinFailed(m.id, protocol.ErrRebalanceInProgress))
	g.setProtocols(m, copyProtocols(e.req.Protocols))
	m.rebalanceTimeoutMs = rebalanceTimeout(e.req)
	m.sessionTimeoutMs = e.req.SessionTimeoutMillis
	m.join, m.formerEpoch = &joinWaiter{version: e.req.Version, done: e.done}, 0
	g.awaitingJoin++
}

// replaceStaticMember handles a static member that has restarted: the client that joins with the same instance id replaces it. A
// stable group needs no rebalance for that, unless the new client's protocols change which protocol is selected, or it
// subscribes to other topics.
func (c *core) replaceStaticMember(g *group, m *member, newID string, e joinEvent) {
	oldID, oldLeaderID := m.id, g.leaderID
	oldProtocols, oldRebalanceTimeoutMs, oldSessionTimeoutMs := m.protocols, m.rebalanceTimeoutMs, m.sessionTimeoutMs
	oldMetadata, _ := m.metadataFor(g.protocol)
	c.respondToJoin(g, m, joinFailed(oldID, protocol.ErrFencedInstanceID))
	c.respondToSync(m, syncResult{code: protocol.ErrFencedInstanceID})
	g.replaceStaticMemberID(m, newID)
	c.setWaitingJoin(g, m, e)
	c.extendSession(m)
	m.arrival = c.arrivalOf(e.rc)
	report := c.reportChange(g.id, adminapi.StaticMemberBack, participant{id: newID, clientID: e.rc.ClientID, host: e.rc.ClientHost}, e.req.Reason)

	switch {
	case g.state == stateCompletingRebalance:
		// The leader may be computing an assignment for the old id right now.
		c.prepareRebalance(g)
		return
	case g.state != stateStable:
		return
	case g.selectProtocol() != g.protocol, g.hasChangedTopics(m, oldMetadata):
		report.reason = adminapi.MemberResubscribed
		c.maybeRebalance(g)
		return
	}
	version := e.req.Version
	c.writeGroup(g, func(m *member) []byte { return m.assignment }, func(c *core, code protocol.ErrorCode) {
		if g.member(newID) != m {
			return // the member was removed or replaced again during the write, which completed its JoinGroup
		}
		if code != protocol.None {
			if g.state == stateStable {
				g.setProtocols(m, oldProtocols)
				m.rebalanceTimeoutMs, m.sessionTimeoutMs = oldRebalanceTimeoutMs, oldSessionTimeoutMs
				g.replaceStaticMemberID(m, oldID)
				c.extendSession(m)
			}
			c.respondToJoin(g, m, joinResult{
				code: code, generation: g.generation, leaderID: oldLeaderID,
				protocolType: g.protocolType, protocol: g.protocol, hasProtocol: g.hasProtocol,
			})
			return
		}
		if g.state != stateStable {
			return // a rebalance has begun; the JoinGroup gets its response when it completes
		}
		r := g.joinResult(m)
		if version >= 9 {
			// KIP-814: a leader is notified that it is the leader, but that it must skip the assignment.
			r.skipAssignment = m.id == g.leaderID
		} else {
			// Before v9, a leader would compute an assignment that is then ignored. Report the old leader id instead: the
			// client does not recognize that id as its own, and acts as a follower.
			r.leaderID, r.members = oldLeaderID, nil
		}
		c.respondToJoin(g, m, r)
		c.extendSession(m)
	})
}

func rebalanceTimeout(req *kmsg.JoinGroupRequest) int32 {
	if req.Version == 0 {
		return req.SessionTimeoutMillis
	}
	return req.RebalanceTimeoutMillis
}

// copyProtocols copies the protocols out of the request's memory, and drops duplicate names.
func copyProtocols(protocols []kmsg.JoinGroupRequestProtocol) []protocolMetadata {
	protocols = distinctProtocols(protocols)
	list := make([]protocolMetadata, 0, len(protocols))
	for i := range protocols {
		list = append(list, protocolMetadata{name: intern(protocols[i].Name), metadata: append([]byte(nil), protocols[i].Metadata...)})
	}
	return list
}

// distinctProtocols returns the protocols without duplicates, keeping the first of each name.
func distinctProtocols(protocols []kmsg.JoinGroupRequestProtocol) []kmsg.JoinGroupRequestProtocol {
	if len(protocols) < 2 {
		return protocols
	}
	seen := make(map[string]struct{}, len(protocols))
	list := make([]kmsg.JoinGroupRequestProtocol, 0, len(protocols))
	for i := range protocols {
		if name := protocols[i].Name; !contains(seen, name) {
			seen[name] = struct{}{}
			list = append(list, protocols[i])
		}
	}
	return list
}

// uuidText formats a UUID with dashes, as java.util.UUID does.
func uuidText(u protocol.UUID) string {
	var b [36]byte
	hex.Encode(b[0:8], u[0:4])
	hex.Encode(b[9:13], u[4:6])
	hex.Encode(b[14:18], u[6:8])
	hex.Encode(b[19:23], u[8:10])
	hex.Encode(b[24:36], u[10:16])
	for _, i := range [...]int{8, 13, 18, 23} {
		b[i] = '-'
	}
	return string(b[:])
}
