package group

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ShareGroupHeartbeat serves ShareGroupHeartbeat v1 (KIP-932). topics are the topics that the member may see.
func (c *Coordinator) ShareGroupHeartbeat(rc RequestContext, req *kmsg.ShareGroupHeartbeatRequest,
	topics Topics, done func(*kmsg.ShareGroupHeartbeatResponse)) {
	if req.GroupID == "" {
		done(shareHeartbeatFailed(req.Version, protocol.Errorf(protocol.ErrInvalidRequest, "GroupId can't be empty.")))
		return
	}
	if code := c.Do(req.GroupID, shareHeartbeat{rc: rc, req: req, topics: topics, done: done}); code != protocol.None {
		done(shareHeartbeatFailed(req.Version, code))
	}
}

// ShareGroupDescribe serves ShareGroupDescribe v1. The function nameOf returns the name of a topic, or "" if the topic has
// been deleted. The argument operations is as in [Coordinator.DescribeGroups].
func (c *Coordinator) ShareGroupDescribe(req *kmsg.ShareGroupDescribeRequest, groups GroupFilter, nameOf func(protocol.UUID) string,
	operations func(groupID string) int32, done func(*kmsg.ShareGroupDescribeResponse)) {
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	resp.Version = req.Version
	if !req.IncludeAuthorizedOperations {
		operations = nil
	}
	begin := func(id string) (*kmsg.ShareGroupDescribeResponseGroup, describedGroup) {
		out := kmsg.NewShareGroupDescribeResponseGroup()
		out.GroupID = id
		return &out, describedGroup{errorCode: &out.ErrorCode, errorMessage: &out.ErrorMessage, authorizedOperations: &out.AuthorizedOperations}
	}
	resp.Groups = describeGroupsOfKind(c, req.GroupIDs, groups, operations, begin,
		func(core *core, id string, out *kmsg.ShareGroupDescribeResponseGroup) func() int {
			sg := core.shares[id]
			if sg == nil {
				return nil
			}
			out.GroupState = sg.state().String()
			out.GroupEpoch = sg.epoch
			out.AssignmentEpoch = sg.epoch
			out.Assignor = "simple"
			members := make([]shareMember, 0, len(sg.members))
			for _, memberID := range slices.Sorted(maps.Keys(sg.members)) {
				members = append(members, *sg.members[memberID]) // a shallow copy is safe: sets are replaced, never modified
			}
			return func() (size int) {
				for i := range members {
					out.Members = append(out.Members, describeShareMember(&members[i], nameOf))
					size += 256 + 16*len(members[i].assigned)
				}
				return size
			}
		})
	slices.SortStableFunc(resp.Groups, func(a, b kmsg.ShareGroupDescribeResponseGroup) int { // as Apache Kafka: empty ids come first
		return cmp.Compare(min(len(a.GroupID), 1), min(len(b.GroupID), 1))
	})
	done(resp)
}

func describeShareMember(m *shareMember, nameOf func(protocol.UUID) string) kmsg.ShareGroupDescribeResponseGroupMember {
	d := kmsg.NewShareGroupDescribeResponseGroupMember()
	d.MemberID = m.id
	d.MemberEpoch = m.epoch
	d.ClientID = m.clientID
	d.ClientHost = m.clientHost
	d.SubscribedTopicNames = m.names
	if m.rack != "" {
		d.RackID = &m.rack
	}
	for _, t := range describePartitions(m.assigned, nameOf).TopicPartitions {
		d.Assignment.TopicPartitions = append(d.Assignment.TopicPartitions,
			kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.TopicID, Topic: t.Topic, Partitions: t.Partitions})
	}
	return d
}
