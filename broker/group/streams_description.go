package group

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Values of TopologyDescriptionStatus in a StreamsGroupDescribe response.
const (
	descriptionNotStored int8 = 1
	descriptionAvailable int8 = 3
)

// streamsDescriptionEvent is a StreamsGroupTopologyDescriptionUpdate, v0.
type streamsDescriptionEvent struct {
	owner string
	req   *kmsg.StreamsGroupTopologyDescriptionUpdateRequest
	done  func(error)
}

// StreamsGroupTopologyDescriptionUpdate serves StreamsGroupTopologyDescriptionUpdate v0: a member describes the topology of
// its application. The description is kept only in memory, so a new coordinator asks the members for it again.
func (c *Coordinator) StreamsGroupTopologyDescriptionUpdate(rc RequestContext, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest, done func(error)) {
	switch {
	case !c.cfg.StreamsDescriptions:
		done(protocol.Errorf(protocol.ErrUnsupportedVersion, "The broker has no streams group topology description plugin configured."))
		return
	case req.Group == "":
		done(protocol.Errorf(protocol.ErrInvalidRequest, "GroupId can't be empty."))
		return
	case req.MemberID == "":
		done(protocol.Errorf(protocol.ErrInvalidRequest, "MemberId can't be empty."))
		return
	case !hasOnlyKnownNodeTypes(&req.TopologyDescription):
		done(protocol.Errorf(protocol.ErrInvalidRequest, "The topology description has a node of unknown type."))
		return
	}
	if code := c.Do(req.Group, streamsDescriptionEvent{owner: rc.Owner, req: req, done: done}); code != protocol.None {
		done(code)
	}
}

func hasOnlyKnownNodeTypes(d *kmsg.TopologyDescription) bool {
	unknown := func(n kmsg.TopologyDescriptionNode) bool { return n.NodeType < 1 || n.NodeType > 3 } // source, processor, sink
	return !slices.ContainsFunc(d.Subtopologies, func(s kmsg.TopologyDescriptionSubtopology) bool { return slices.ContainsFunc(s.Nodes, unknown) }) &&
		!slices.ContainsFunc(d.GlobalStores, func(s kmsg.TopologyDescriptionGlobalStore) bool { return unknown(s.Source) || unknown(s.Processor) })
}

func (c *core) updateTopologyDescription(e streamsDescriptionEvent) {
	err := error(nil)
	switch g := c.groups[e.req.Group]; {
	case g == nil || g.streams == nil:
		err = protocol.Errorf(protocol.ErrGroupIDNotFound, "Group %s is not a streams group.", e.req.Group)
	case g.streams.members[e.req.MemberID] == nil:
		err = protocol.Errorf(protocol.ErrUnknownMemberID, "Member %s is not a member of group %s.", e.req.MemberID, e.req.Group)
	case e.req.TopologyEpoch != g.streams.topology.epoch:
		err = protocol.Errorf(protocol.ErrInvalidRequest, "The topology of the group has the epoch %d, not %d.", g.streams.topology.epoch, e.req.TopologyEpoch)
	default:
		bytes := descriptionBytes(e.req)
		err = c.admitMember(g.id, e.owner, bytes-g.streams.descriptionBytes)
		if err == nil {
			g.streams.description, g.streams.descriptionBytes = &e.req.TopologyDescription, bytes
		}
	}
	c.reply(func() { e.done(err) })
}

// describeTopology adds the topology description to the response and returns its approximate size.
func (sg *streamsGroup) describeTopology(out *kmsg.StreamsGroupDescribeResponseGroup) (size int) {
	out.TopologyDescriptionStatus = descriptionNotStored
	if sg.description == nil {
		return 0
	}
	out.TopologyDescriptionStatus = descriptionAvailable
	out.TopologyDescription = &kmsg.StreamsGroupDescribeResponseGroupTopologyDescription{Subtopologies: sg.description.Subtopologies,
		GlobalStores: sg.description.GlobalStores}
	size = 512 * len(sg.description.GlobalStores)
	for i := range sg.description.Subtopologies {
		size += 256 * (1 + len(sg.description.Subtopologies[i].Nodes))
	}
	return size
}

// missingTags returns the required tags that the member lacks.
func (m *streamsMember) missingTags(required []string) (missing []string) {
	for _, tag := range required {
		if !slices.ContainsFunc(m.tags, func(t clientTag) bool { return t.key == tag }) {
			missing = append(missing, tag)
		}
	}
	return missing
}
