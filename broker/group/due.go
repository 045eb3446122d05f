package group

import "slices"

// handleDueDeadlines runs before the core handles a request, and processes the deadlines of the request's group that have already
// passed. The group's timer does the same, but on a busy machine it may fire only after the request has arrived.
func (c *core) handleDueDeadlines(event any) {
	var groupID string
	switch e := event.(type) {
	case joinEvent:
		groupID = e.req.Group
	case syncEvent:
		groupID = e.req.Group
	case heartbeatEvent:
		groupID = e.req.Group
	case leaveEvent:
		groupID = e.req.Group
	case consumerHeartbeatEvent:
		groupID = e.req.Group
	case streamsHeartbeatEvent:
		groupID = e.req.Group
	case streamsDescriptionEvent:
		groupID = e.req.Group
	case shareHeartbeat:
		groupID = e.req.GroupID
	case shareOffsetsEvent:
		groupID = e.groupID
	case commitEvent:
		groupID = e.groupID
	case deleteOffsetsEvent:
		groupID = e.groupID
	case deleteGroupEvent:
		groupID = e.groupID
	case readOnlyEvent:
		if e.every {
			c.handleAllDueDeadlines()
			return
		}
		groupID = e.groupID
	default:
		return // not a request about a group with members
	}
	if at := c.nextTickMs(groupID); c.isDue(at) {
		c.handleDeadlines(tickEvent{groupID: groupID, atMs: at})
	}
}

func (c *core) handleAllDueDeadlines() {
	var due []string
	for id, g := range c.groups {
		if c.isDue(g.armedMs) {
			due = append(due, id)
		}
	}
	for id, sg := range c.shares {
		if c.isDue(sg.armedMs) {
			due = append(due, id)
		}
	}
	slices.Sort(due) // a fixed order keeps runs reproducible
	for _, id := range due {
		c.handleDeadlines(tickEvent{groupID: id, atMs: c.nextTickMs(id)})
	}
}

// nextTickMs returns when the shell will send the next tick for a group of any kind, 0 if it will not.
func (c *core) nextTickMs(groupID string) int64 {
	if g := c.groups[groupID]; g != nil {
		return g.armedMs
	}
	if sg := c.shares[groupID]; sg != nil {
		return sg.armedMs
	}
	return 0
}

func (c *core) isDue(atMs int64) bool { return atMs != 0 && atMs <= c.now.monotonicMs }
