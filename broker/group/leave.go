package group

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// leaveEvent is a LeaveGroup, v0-v5. Either a member leaves, or an administrator removes several members.
type leaveEvent struct {
	req  *kmsg.LeaveGroupRequest
	done func(*kmsg.LeaveGroupResponse)
}

func (c *core) leave(e leaveEvent) {
	req := e.req
	resp := kmsg.NewPtrLeaveGroupResponse()
	resp.Version = req.Version
	g := c.groups[req.Group]
	if g != nil && g.consumer != nil {
		c.classicLeaveConsumerGroup(g, e)
		return
	}
	if req.Version < 3 {
		resp.ErrorCode = int16(c.leaveOne(g, req.MemberID, nil, nil))
	} else {
		for i := range req.Members {
			asked := &req.Members[i]
			resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{
				MemberID: asked.MemberID, InstanceID: asked.InstanceID,
				ErrorCode: int16(c.leaveOne(g, asked.MemberID, asked.InstanceID, asked.Reason)),
			})
		}
	}
	c.reply(func() { e.done(resp) })
	if g != nil {
		c.noteMembers(g.id)
		g.removeUnlinked()
		c.tryCompleteJoin(g)
		c.finishChange(g)
	}
}

func (c *core) leaveOne(g *group, memberID string, instanceID, reason *string) protocol.ErrorCode {
	if g == nil {
		return protocol.ErrUnknownMemberID
	}
	if memberID == "" { // an admin names a static member by its instance id alone
		if instanceID == nil || g.static[*instanceID] == nil {
			return protocol.ErrUnknownMemberID
		}
		c.reportChange(g.id, adminapi.MemberLeft, g.static[*instanceID].participant(), reason)
		c.removeMember(g, g.static[*instanceID], protocol.ErrUnknownMemberID)
		return protocol.None
	}
	if _, ok := g.pending[memberID]; ok {
		delete(g.pending, memberID)
		return protocol.None
	}
	m, code := g.validateMemberIDs(memberID, instanceID)
	if code != protocol.None {
		return code
	}
	c.reportChange(g.id, adminapi.MemberLeft, m.participant(), reason)
	c.removeMember(g, m, protocol.ErrUnknownMemberID)
	return protocol.None
}
