package group

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A rebalance has two phases. In PreparingRebalance the coordinator waits until all members have sent a JoinGroup,
// and then responds to them together; this begins a new generation. In CompletingRebalance the leader computes the
// assignment and sends it in its SyncGroup, and the SyncGroup of each other member returns its part. The
// group is then Stable until the next rebalance.

func (c *core) setState(g *group, s state) {
	g.state = s
	g.stateTimestampMs = c.now.wallMs
}

// maybeRebalance begins a rebalance unless one is being prepared.
func (c *core) maybeRebalance(g *group) {
	if g.state != statePreparingRebalance {
		c.prepareRebalance(g)
	}
}

// prepareRebalance begins the join phase. Members that wait for an assignment get REBALANCE_IN_PROGRESS now; the others
// learn of the rebalance from their next heartbeat.
func (c *core) prepareRebalance(g *group) {
	if g.state == stateCompletingRebalance {
		c.failSyncs(g, protocol.ErrRebalanceInProgress)
	}
	g.clearPendingSyncs()
	wasEmpty := g.state == stateEmpty
	c.setState(g, statePreparingRebalance)
	c.stats.RebalancesBegun++
	if !wasEmpty {
		g.initialJoin = false
		g.joinDeadlineMs = c.now.monotonicMs + g.rebalanceTimeoutMs()
		return
	}
	// KIP-134: the members of a new group start at about the same time. Waiting a little
	// for the others saves a rebalance for each of them.
	delay := c.cfg.InitialRebalanceDelay.Milliseconds()
	g.initialJoin, g.newMemberAdded = true, false
	g.initialDelayMs = delay
	g.initialRemainsMs = max(g.rebalanceTimeoutMs()-delay, 0)
	g.joinDeadlineMs = c.now.monotonicMs + delay
	if delay <= 0 {
		c.completeJoin(g)
	}
}

// tryCompleteJoin ends the join phase if all members have joined. During the initial rebalance delay it does nothing,
// because that delay always runs to its end.
func (c *core) tryCompleteJoin(g *group) {
	if g.state == statePreparingRebalance && !g.initialJoin && g.allJoined() {
		c.completeJoin(g)
	}
}

// onJoinDeadline handles the expiry of the join deadline. It ends the join phase, or extends the initial rebalance delay if
// new members have joined during it.
func (c *core) onJoinDeadline(g *group) {
	if g.initialJoin && g.newMemberAdded && g.initialRemainsMs != 0 {
		g.newMemberAdded = false
		delay := min(c.cfg.InitialRebalanceDelay.Milliseconds(), g.initialRemainsMs)
		g.initialRemainsMs = max(g.initialRemainsMs-g.initialDelayMs, 0)
		g.initialDelayMs = delay
		g.joinDeadlineMs = c.now.monotonicMs + delay
		return
	}
	c.completeJoin(g)
}

// completeJoin starts the next generation with the members that have joined. Static members stay in the group even if they
// have not joined, because they may be restarting.
func (c *core) completeJoin(g *group) {
	deadlineMs := g.joinDeadlineMs
	g.joinDeadlineMs, g.initialJoin = 0, false
	for _, m := range g.members {
		if m.join == nil && !m.isStatic {
			c.reportTimeout(g, m, adminapi.MemberLate, deadlineMs)
			g.unlinkMember(m)
		}
	}
	g.removeUnlinked()
	if len(g.members) > 0 && !g.electJoinedLeader() {
		// Only static members that have not rejoined are left. Wait again; their sessions will expire eventually.
		g.joinDeadlineMs = c.now.monotonicMs + max(g.rebalanceTimeoutMs(), 1)
		return
	}
	// The members of the new generation are final, and if there are any, the leader has a JoinGroup waiting. From here on,
	// requests with the old generation are rejected.
	g.generation++
	g.clearPendingSyncs()
	if len(g.members) == 0 {
		g.protocol, g.hasProtocol = "", false
		g.subscribed, g.subscribedKnown = g.subscribedTopics()
		c.setState(g, stateEmpty)
		c.reportAssignment(g.id, g.generation, 0)
		// If this write fails, the next coordinator loads the previous generation. Its members are gone and will time out,
		// so the error needs no handling.
		c.writeGroup(g, nil, func(*core, protocol.ErrorCode) {})
		return
	}
	// The JoinGroups get their responses without a write, because they give no member a partition. Only the assignment must be
	// replicated first; see storeAssignment.
	g.protocol, g.hasProtocol = g.selectProtocol(), true
	g.subscribed, g.subscribedKnown = g.subscribedTopics()
	c.setState(g, stateCompletingRebalance)
	for _, m := range g.members {
		c.respondToJoin(g, m, g.joinResult(m))
		c.extendSession(m)
		m.isNew, m.formerEpoch = false, 0
		g.setPendingSync(m)
	}
	g.syncDeadlineMs = c.now.monotonicMs + g.rebalanceTimeoutMs()
}

// electJoinedLeader ensures that the leader is a member that has joined in this rebalance. It returns false if no member has
// joined.
func (g *group) electJoinedLeader() bool {
	if g.member(g.leaderID).join != nil {
		return true
	}
	for _, m := range g.members {
		if m.join != nil {
			g.leaderID = m.id
			return true
		}
	}
	return false
}

// removeUnsyncedMembers removes the members that joined but never asked for their assignment.
func (c *core) removeUnsyncedMembers(g *group) {
	deadlineMs := g.syncDeadlineMs
	g.syncDeadlineMs = 0
	if (g.state != stateCompletingRebalance && g.state != stateStable) || g.pendingSyncs == 0 {
		return
	}
	for _, m := range g.members {
		if m.pendingSync {
			c.reportTimeout(g, m, adminapi.MemberLate, deadlineMs)
			// A static member may have rejoined, and its JoinGroup may still be waiting for the group record to be written.
			c.respondToJoin(g, m, joinFailed("", protocol.ErrUnknownMemberID))
			c.respondToSync(m, syncResult{code: protocol.ErrUnknownMemberID})
			g.unlinkMember(m)
		}
	}
	g.removeUnlinked()
	c.prepareRebalance(g)
}

// removeMembers removes members and begins a rebalance among the others. The caller must call tryCompleteJoin when it
// is done with the group.
func (c *core) removeMembers(g *group, members []*member, code protocol.ErrorCode) {
	for _, m := range members {
		c.removeMember(g, m, code)
	}
	g.removeUnlinked()
}

// removeMember removes one member, as a step of removing several. The caller must call g.removeUnlinked after the last one. Until
// then g.members may contain removed members, so members must be looked up by id.
func (c *core) removeMember(g *group, m *member, code protocol.ErrorCode) {
	c.respondToJoin(g, m, joinFailed("", code))
	c.respondToSync(m, syncResult{code: code})
	g.unlinkMember(m)
	switch g.state {
	case stateStable, stateCompletingRebalance:
		g.removeUnlinked()
		c.prepareRebalance(g)
	}
}

func (c *core) extendSession(m *member) {
	m.deadlineMs = c.now.monotonicMs + int64(m.sessionTimeoutMs)
}

// writeGroup writes the current record of the group. finish receives the error code to send to members.
func (c *core) writeGroup(g *group, assignment func(*member) []byte, finish func(*core, protocol.ErrorCode)) *write {
	rec := g.record(assignment)
	records := append(g.unwritten, record{key: appendGroupKey(nil, g.id), value: appendGroupValue(nil, &rec)})
	g.unwritten = nil
	g.writes++
	w := &write{
		records: records,
		finish: func(c *core, code protocol.ErrorCode) {
			g.writes--
			if !wasAppendedToLog(code) {
				g.keepFailedTombstones(records)
			}
			finish(c, coordinator.WriteCode(code))
			c.tryCompleteJoin(g)
			c.finishChange(g)
		},
	}
	c.write(w)
	return w
}
