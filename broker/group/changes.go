package group

import (
	"bytes"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// The core reports each change of a group's members, and each assignment, in actions.changes. No decision depends on these
// reports. The shell hands them to the [changeHistory].

// arrival says when and how a member has joined. It is zero for a member that was loaded or converted.
type arrival struct {
	joinedMs   int64
	connection uint64 // see RequestContext.Connection

	conn *reading.Conn // of its last heartbeat or join, also for a member that was loaded; it may be nil
	// heldMs is conn.Held at that request, and creditedMs is how much of the later holds has been added to the session.
	heldMs, creditedMs int64
}

// useConn records the connection of a request that the group has accepted from the member.
func (a *arrival) useConn(conn *reading.Conn) {
	a.conn = conn
	a.heldMs, a.creditedMs = conn.Held().Milliseconds(), 0
	conn.SetMembership(reading.Joined)
}

// takeHeldMs returns by how much a session that has ended must be extended, because the broker has made its connection wait. The
// extensions since the last heartbeat add up to at most limitMs.
func (a *arrival) takeHeldMs(limitMs int32) int64 {
	const stepMs = 100 // limits the ticks during a hold
	steps := (a.conn.Held().Milliseconds() - a.heldMs + stepMs - 1) / stepMs
	extensionMs := max(0, min(steps*stepMs, int64(limitMs))-a.creditedMs)
	a.creditedMs += extensionMs
	return extensionMs
}

// participant is what a change says of a member of any kind of group.
type participant struct {
	arrival
	id, clientID, host string
	rebalanceTimeoutMs int32 // consumers send their max.poll.interval.ms; 0 in a share group
}

func (m *member) participant() participant {
	return participant{m.arrival, m.id, m.clientID, m.clientHost, m.rebalanceTimeoutMs}
}

func (a *memberBase[U, S]) participant() participant {
	return participant{a.arrival, a.id, a.clientID, a.clientHost, a.rebalanceTimeoutMs}
}

// change is a change of a group's members or, without a reason, a new assignment.
type change struct {
	groupID, owner string
	at             eventTime
	reason         adminapi.ChangeReason

	participant
	clientReason string
	lastSeenMs   int64 // when the member's session was last extended
	overdueMs    int64 // how long after its deadline the member was removed
	hasOthers    bool  // the group has other members

	epoch int32
	moved int // see adminapi.GroupChange
}

// isDeparture reports whether the change ends the member's work.
func (ch *change) isDeparture() bool {
	switch ch.reason {
	case adminapi.MemberLeft, adminapi.MemberExpired, adminapi.MemberLate, adminapi.StaticMemberLeft:
		return true
	}
	return false
}

// maxChangeTextBytes limits each string that a client has chosen.
const maxChangeTextBytes = 255

// shorten returns a copy of s. It leaves out the middle of a long one, because member ids differ at their ends.
func shorten(s string) string {
	const tailBytes = 40
	if len(s) <= maxChangeTextBytes {
		return strings.Clone(s)
	}
	return s[:maxChangeTextBytes-tailBytes-3] + "..." + s[len(s)-tailBytes:]
}

func (c *core) arrivalOf(rc RequestContext) arrival {
	a := arrival{joinedMs: c.now.monotonicMs, connection: rc.Connection}
	a.useConn(rc.Conn)
	return a
}

// reportChange reports a change. The member must be in the group. The caller may add to the result until the step ends.
func (c *core) reportChange(groupID string, reason adminapi.ChangeReason, p participant, clientReason *string) *change {
	p.id, p.clientID = shorten(p.id), shorten(p.clientID)
	ch := &change{groupID: groupID, at: c.now, reason: reason, participant: p, lastSeenMs: c.now.monotonicMs}
	if clientReason != nil {
		ch.clientReason = shorten(*clientReason)
	}
	if charge := c.charges[groupID]; charge != nil {
		ch.owner = charge.owner
	}
	if sg := c.shares[groupID]; sg != nil {
		ch.hasOthers = sg.size() > 1
	} else if g := c.groups[groupID]; g != nil {
		ch.hasOthers = len(g.byID) > 1 || (g.modernState() != nil && g.modernState().size() > 1)
	}
	c.out.changes = append(c.out.changes, ch)
	return ch
}

func (c *core) reportAssignment(groupID string, epoch int32, moved int) {
	ch := c.reportChange(groupID, "", participant{}, nil)
	ch.epoch, ch.moved = epoch, moved
}

// reportTimeout reports a classic member that has missed a deadline.
func (c *core) reportTimeout(g *group, m *member, reason adminapi.ChangeReason, deadlineMs int64) {
	ch := c.reportChange(g.id, reason, m.participant(), nil)
	ch.lastSeenMs, ch.overdueMs = m.deadlineMs-int64(m.sessionTimeoutMs), c.now.monotonicMs-deadlineMs
}

// reportTimeouts reports the result of overdueMembers.
func (r *memberTable[U, S, M]) reportTimeouts(c *core, groupID string, late []M, sessionTimeout time.Duration) {
	for _, m := range late {
		a, reason, sessionMs := m.common(), adminapi.MemberExpired, sessionTimeout.Milliseconds()
		if a.deadline() < a.deadlineMs {
			reason = adminapi.MemberLate
		}
		if a.classic != nil {
			sessionMs = int64(a.classic.sessionTimeoutMs)
		}
		ch := c.reportChange(groupID, reason, a.participant(), nil)
		ch.lastSeenMs, ch.overdueMs = a.deadlineMs-sessionMs, c.now.monotonicMs-a.deadline()
	}
}

// reportJoin reports a new member of a consumer, share or streams group.
func (a *memberBase[U, S]) reportJoin(c *core, groupID string, rc RequestContext, replacesStatic bool) {
	a.arrival = c.arrivalOf(rc)
	reason := adminapi.MemberJoined
	if replacesStatic {
		reason = adminapi.StaticMemberBack
	}
	c.reportChange(groupID, reason, a.participant(), nil)
}

// reportLeave reports a heartbeat with a negative epoch.
func (a *memberBase[U, S]) reportLeave(c *core, groupID string, epoch int32) {
	reason := adminapi.MemberLeft
	if epoch == epochStaticLeave {
		reason = adminapi.StaticMemberLeft
	}
	c.reportChange(groupID, reason, a.participant(), nil)
}

// reportSubscription reports a known member of a consumer group, if its request needs a new assignment.
func (c *core) reportSubscription(g *group, m *consumerMember, changed memberChange) {
	if changed == groupChanged {
		c.reportChange(g.id, adminapi.MemberResubscribed, m.participant(), nil)
	}
}

// countMoved returns how many partitions the leader of a classic group gives to a member that did not have them, or -1 if that
// is not known.
func (g *group) countMoved(assigned map[string][]byte) (moved int) {
	if g.protocolType != consumerProtocolType {
		return -1
	}
	for _, m := range g.members {
		if m.hasLostAssignment {
			return -1
		}
		if bytes.Equal(m.assignment, assigned[m.id]) {
			continue
		}
		before, after := assignedPartitions(m.assignment), assignedPartitions(assigned[m.id])
		if before == nil || after == nil {
			return -1
		}
		moved += countAdded(before, after)
	}
	return moved
}

// assignedPartitions returns nil if the bytes are not a consumer's assignment.
func assignedPartitions(assignment []byte) map[partitionKey]struct{} {
	list, _, err := parseAssignment(assignment)
	if err != nil {
		return nil
	}
	partitions := make(map[partitionKey]struct{}, len(list))
	for _, p := range list {
		if len(p.topic) > maxChangeTextBytes { // no topic has such a name, and the map would hash it for each partition
			return nil
		}
		partitions[p] = struct{}{}
	}
	return partitions
}

func countAdded[U comparable](before, after map[U]struct{}) (added int) {
	for u := range after {
		if _, ok := before[u]; !ok {
			added++
		}
	}
	return added
}
