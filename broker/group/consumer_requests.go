package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ConsumerGroupHeartbeat serves ConsumerGroupHeartbeat v0-v1 (KIP-848). topics are the topics that the member may
// see.
func (c *Coordinator) ConsumerGroupHeartbeat(rc RequestContext, req *kmsg.ConsumerGroupHeartbeatRequest,
	topics Topics, done func(*kmsg.ConsumerGroupHeartbeatResponse)) {
	if req.Group == "" {
		done(heartbeatFailed(req.Version, protocol.Errorf(protocol.ErrInvalidRequest, "GroupId can't be empty.")))
		return
	}
	topics = c.matchTopics(req.Group, req.SubscribedTopicRegex, topics)
	if code := c.Do(req.Group, consumerHeartbeatEvent{rc: rc, req: req, topics: topics, done: done}); code != protocol.None {
		done(heartbeatFailed(req.Version, code))
	}
}

// ConsumerGroupDescribe serves ConsumerGroupDescribe v0-v1. The function nameOf returns the name of a topic, or "" if the
// topic has been deleted. The argument operations is as in [Coordinator.DescribeGroups].
func (c *Coordinator) ConsumerGroupDescribe(req *kmsg.ConsumerGroupDescribeRequest, groups GroupFilter, nameOf func(protocol.UUID) string,
	operations func(groupID string) int32, done func(*kmsg.ConsumerGroupDescribeResponse)) {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	resp.Version = req.Version
	if !req.IncludeAuthorizedOperations {
		operations = nil
	}
	begin := func(id string) (*kmsg.ConsumerGroupDescribeResponseGroup, describedGroup) {
		out := kmsg.NewConsumerGroupDescribeResponseGroup()
		out.Group = id
		return &out, describedGroup{errorCode: &out.ErrorCode, errorMessage: &out.ErrorMessage, authorizedOperations: &out.AuthorizedOperations}
	}
	resp.Groups = describeGroupsOfKind(c, req.Groups, groups, operations, begin,
		func(core *core, id string, out *kmsg.ConsumerGroupDescribeResponseGroup) func() int {
			g := core.groups[id]
			if g == nil || g.consumer == nil {
				return nil
			}
			cg := g.consumer
			out.State = cg.stateName()
			out.Epoch = cg.groupEpoch()
			out.AssignmentEpoch = cg.epoch
			out.AssignorName = cg.chooseAssignor()
			members := make([]consumerMember, 0, len(cg.members))
			for _, memberID := range slices.Sorted(maps.Keys(cg.members)) {
				members = append(members, *cg.members[memberID]) // a shallow copy is safe: sets are replaced, never modified
			}
			return func() (size int) {
				for i := range members {
					out.Members = append(out.Members, describeConsumerMember(&members[i], nameOf))
					size += 256 + 16*(len(members[i].assigned)+len(members[i].revoking)+len(members[i].target))
				}
				return size
			}
		})
	done(resp)
}

func describeConsumerMember(m *consumerMember, nameOf func(protocol.UUID) string) kmsg.ConsumerGroupDescribeResponseGroupMember {
	d := kmsg.NewConsumerGroupDescribeResponseGroupMember()
	d.MemberID = m.id
	d.MemberEpoch = m.epoch
	d.ClientID = m.clientID
	d.ClientHost = m.clientHost
	d.SubscribedTopics = m.names
	d.MemberType = 1
	if m.classic != nil {
		d.MemberType = 0
	}
	if m.isStatic {
		d.InstanceID = &m.instanceID
	}
	if m.rack != "" {
		d.RackID = &m.rack
	}
	d.SubscribedTopicRegex = &m.pattern // "" if the member has no pattern
	owned := partitionSet{}
	maps.Copy(owned, m.assigned)
	maps.Copy(owned, m.revoking) // the member still consumes these partitions until it has revoked them
	d.Assignment, d.TargetAssignment = describePartitions(owned, nameOf), describePartitions(m.target, nameOf)
	return d
}

func describePartitions(set partitionSet, nameOf func(protocol.UUID) string) kmsg.Assignment {
	var a kmsg.Assignment
	for _, p := range set.sorted() {
		n := len(a.TopicPartitions)
		if n == 0 || a.TopicPartitions[n-1].TopicID != p.topic {
			name := nameOf(p.topic)
			if name == "" {
				continue
			}
			a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: p.topic, Topic: name})
			n++
		}
		a.TopicPartitions[n-1].Partitions = append(a.TopicPartitions[n-1].Partitions, p.partition)
	}
	return a
}
