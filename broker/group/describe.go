package group

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The types of groups, as ListGroups names them.
const (
	classicGroupType  = "classic"
	consumerGroupType = "consumer"
	shareGroupType    = "share"
	streamsGroupType  = "streams"
)

// describe fills the response for one group; ok is false if it does not exist. As in Apache Kafka 4.x, the members'
// metadata is included only if the group is stable, and their assignments always.
func (c *core) describe(groupID string, resp *kmsg.DescribeGroupsResponseGroup) (ok bool) {
	g := c.groups[groupID]
	if g == nil || g.modernState() != nil {
		return false
	}
	resp.State = g.state.String()
	resp.ProtocolType = g.protocolType
	if g.state == stateStable {
		resp.Protocol = g.protocol
	}
	resp.Members = make([]kmsg.DescribeGroupsResponseGroupMember, 0, len(g.members))
	for _, m := range g.members {
		d := kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.id, ClientID: m.clientID, ClientHost: m.clientHost,
			ProtocolMetadata: []byte{}, MemberAssignment: []byte{},
		}
		if m.isStatic {
			instanceID := m.instanceID
			d.InstanceID = &instanceID
		}
		if g.state == stateStable {
			if metadata, ok := m.metadataFor(g.protocol); ok {
				d.ProtocolMetadata = metadata
			}
		}
		if m.assignment != nil {
			d.MemberAssignment = m.assignment
		}
		resp.Members = append(resp.Members, d)
	}
	return true
}

// describedBytes estimates the size of a group in the response.
func describedBytes(resp *kmsg.DescribeGroupsResponseGroup) int {
	const overhead = 128
	size := overhead
	for i := range resp.Members {
		m := &resp.Members[i]
		size += overhead + len(m.MemberID) + len(m.ClientID) + len(m.ClientHost) + len(m.ProtocolMetadata) + len(m.MemberAssignment)
	}
	return size
}

// list appends to dst the groups that match both filters, states and types. An empty filter matches every group.
func (c *core) list(dst []kmsg.ListGroupsResponseGroup, states, types []string) []kmsg.ListGroupsResponseGroup {
	for _, g := range c.groups {
		state, kind := g.state.String(), classicGroupType
		if n := g.modernState(); n != nil {
			state, kind = n.stateName(), n.kind()
		}
		if !matchesFilter(states, state) || !matchesFilter(types, kind) {
			continue
		}
		dst = append(dst, kmsg.ListGroupsResponseGroup{Group: g.id, ProtocolType: g.protocolType, GroupState: state, GroupType: kind})
	}
	for _, sg := range c.shares {
		if state := sg.state().String(); matchesFilter(states, state) && matchesFilter(types, shareGroupType) {
			dst = append(dst, kmsg.ListGroupsResponseGroup{Group: sg.id, ProtocolType: shareGroupType, GroupState: state, GroupType: shareGroupType})
		}
	}
	return dst
}

func matchesFilter(filter []string, s string) bool {
	if len(filter) == 0 {
		return true
	}
	for _, f := range filter {
		if strings.EqualFold(f, s) {
			return true
		}
	}
	return false
}
