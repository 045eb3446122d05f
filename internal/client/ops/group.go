package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The types of groups, as ListGroups names them. Each has its own protocol.
const (
	ClassicGroup  = "classic"
	ConsumerGroup = "consumer" // KIP-848
	ShareGroup    = "share"    // KIP-932
	StreamsGroup  = "streams"  // KIP-1071
)

// Group is a group of any type.
type Group struct {
	ID           string
	Type         string // ClassicGroup, ConsumerGroup, ShareGroup or StreamsGroup; may be empty in the list of an old broker
	State        string
	ProtocolType string
	Coordinator  kgo.BrokerMetadata
	Assignor     string   // set only by DescribeGroup
	Members      []Member // set only by DescribeGroup

	Epoch, TargetEpoch int32 // set only by DescribeGroup, for the type ConsumerGroup
}

// Member is a member of a group.
type Member struct {
	ID         string
	InstanceID string // empty unless the member is static
	ClientID   string
	Host       string
	Assigned   map[string][]int32 // partitions by topic; in a streams group, the input partitions of the active tasks
	IsClassic  bool               // in a group of the type ConsumerGroup: the member still uses the classic protocol
	Epoch      int32              // in such a group: the member epoch
	Target     map[string][]int32 // in such a group: the target assignment

	topics       []string // the subscription of a member of the newer types
	pattern      string   // its regular expression, in a group of the type ConsumerGroup
	subscription []byte   // the subscription of a classic consumer, as it sent it
}

// Subscribed returns the topics that the member has subscribed to by name. A classic member's subscription is decoded only
// here, because the broker does not check those bytes and most callers do not need them.
func (m *Member) Subscribed() []string {
	var classic kmsg.ConsumerMemberMetadata
	if m.subscription != nil && classic.ReadFrom(m.subscription) == nil {
		return classic.Topics
	}
	return slices.Clone(m.topics)
}

// ListGroups lists the groups of all coordinators, sorted by id, with an error for each broker that sends no list. Each
// wraps a [BrokerError]. An empty list of states or types matches all groups. See also [CheckCoordinators].
func ListGroups(ctx context.Context, client Client, states, types []string) (listed []Group, errs []error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.StatesFilter, req.TypesFilter = states, types
	for _, shard := range client.RequestSharded(ctx, req) {
		err := shard.Err
		if err == nil {
			err = kerr.ErrorForCode(shard.Resp.(*kmsg.ListGroupsResponse).ErrorCode)
		}
		if err != nil {
			errs = append(errs, wrapError(&BrokerError{shard.Meta.NodeID, err}, "cannot list groups%s", ofBrokerSuffix(shard.Meta.NodeID)))
			continue
		}
		for _, g := range shard.Resp.(*kmsg.ListGroupsResponse).Groups {
			listed = append(listed, Group{ID: g.Group, Type: g.GroupType, State: g.GroupState, ProtocolType: g.ProtocolType, Coordinator: shard.Meta})
		}
	}
	slices.SortFunc(listed, func(a, b Group) int { return strings.Compare(a.ID, b.ID) })
	// Two brokers can list a group while its coordinator moves.
	return slices.CompactFunc(listed, func(a, b Group) bool { return a.ID == b.ID }), errs
}

// BrokerError is the reason why the part of one broker is missing from a list.
type BrokerError struct {
	Broker int32 // negative if not even the brokers are known
	Err    error
}

// Error implements error.
func (e *BrokerError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *BrokerError) Unwrap() error { return e.Err }

// CheckCoordinators returns an error if it finds that some groups have no coordinator. [ListGroups] does not ask a fenced broker.
// If no other broker could take over its groups, the list lacks them although each request has succeeded.
func CheckCoordinators(ctx context.Context, client Client) error {
	cluster, err := DescribeCluster(ctx, client)
	if err != nil || !slices.ContainsFunc(cluster.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.IsFenced }) {
		return nil //nolint:nilerr // Old brokers lack this request, and their lists are still useful.
	}
	// A request that names the topic would record a denial for a user who may not describe it.
	m, err := allTopics(ctx, client)
	if err != nil {
		return err
	}
	var down []int32
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if p.Leader < 0 && orEmpty(t.Topic) == metadata.OffsetsTopic {
				down = append(down, p.Replicas...)
			}
		}
	}
	if len(down) == 0 {
		return nil
	}
	return &Error{Op: "cannot list all groups",
		Reason: "some have no coordinator until the return of " + incident.NameBrokers(slices.Compact(slices.Sorted(slices.Values(down))))}
}

func ofBrokerSuffix(id int32) string {
	if id < 0 {
		return ""
	}
	return fmt.Sprintf(" of broker %d", id)
}

// DescribeGroup returns the state and the members of a group of any type. If there is no such group, the error wraps
// kerr.GroupIDNotFound; brokers before Kafka 4.0 report a classic group in the state Dead instead.
//
// Brokers hide the state and the members of a newer group if it reads a topic that the user may not describe. The error then wraps
// kerr.TopicAuthorizationFailed, and comes with a group that has its type and its coordinator.
//
// Each type has its own request, which returns GROUP_ID_NOT_FOUND for the other types. DescribeGroups comes first, because
// every broker serves it, and its response names the coordinator for the other three.
func DescribeGroup(ctx context.Context, client Client, id string) (*Group, error) {
	g := &Group{ID: id}
	classicErr := g.describeClassic(ctx, client)
	if !errors.Is(classicErr, kerr.GroupIDNotFound) && g.State != "Dead" {
		return g.orError(classicErr)
	}
	for _, kind := range []struct {
		name     string
		describe func(context.Context, Client) error
	}{{ConsumerGroup, g.describeConsumer}, {ShareGroup, g.describeShare}, {StreamsGroup, g.describeStreams}} {
		err := kind.describe(ctx, client)
		if errors.Is(err, kerr.TopicAuthorizationFailed) {
			g.setType(kind.name, "", "")
			return g, wrapError(err, "cannot describe group %s", id)
		}
		if !errors.Is(err, kerr.GroupIDNotFound) && !errors.Is(err, kerr.UnsupportedVersion) {
			return g.orError(err)
		}
	}
	return g.orError(classicErr)
}

// orError returns g if err is nil, and otherwise the error of DescribeGroup.
func (g *Group) orError(err error) (*Group, error) {
	if err != nil {
		return nil, wrapError(err, "cannot describe group %s", g.ID)
	}
	return g, nil
}

func (g *Group) describeClassic(ctx context.Context, client Client) error {
	resp, coordinator, err := requestShard(ctx, client, &kmsg.DescribeGroupsRequest{Groups: []string{g.ID}})
	g.Coordinator = coordinator
	d, err := only(resp.Groups, err)
	if err := cmp.Or(err, kerr.ErrorForCode(d.ErrorCode)); err != nil {
		return err
	}
	g.Type = ClassicGroup
	g.State = d.State
	g.ProtocolType = d.ProtocolType
	g.Assignor = d.Protocol
	for _, m := range d.Members {
		member := newMember(m.MemberID, m.InstanceID, m.ClientID, m.ClientHost)
		if d.ProtocolType == "consumer" {
			member.subscription = m.ProtocolMetadata
		}
		// A member whose assignment cannot be read is listed without partitions.
		var assignment kmsg.ConsumerMemberAssignment
		if d.ProtocolType == "consumer" && assignment.ReadFrom(m.MemberAssignment) == nil {
			for _, t := range assignment.Topics {
				member.assign(t.Topic, t.Partitions)
			}
		}
		g.Members = append(g.Members, member)
	}
	return nil
}

func (g *Group) describeConsumer(ctx context.Context, client Client) error {
	resp, err := requestIfSupported(ctx, client, g.Coordinator.NodeID, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{g.ID}})
	d, err := only(resp.Groups, err)
	if err := cmp.Or(err, kerr.ErrorForCode(d.ErrorCode)); err != nil {
		return err
	}
	g.setType(ConsumerGroup, d.State, d.AssignorName)
	g.Epoch, g.TargetEpoch = d.Epoch, d.AssignmentEpoch
	for _, m := range d.Members {
		member := newMember(m.MemberID, m.InstanceID, m.ClientID, m.ClientHost)
		member.topics, member.pattern = m.SubscribedTopics, orEmpty(m.SubscribedTopicRegex)
		member.IsClassic = m.MemberType == 0
		member.Epoch, member.Target = m.MemberEpoch, map[string][]int32{}
		for _, t := range m.TargetAssignment.TopicPartitions {
			member.Target[t.Topic] = t.Partitions
		}
		for _, t := range m.Assignment.TopicPartitions {
			member.assign(t.Topic, slices.Sorted(slices.Values(t.Partitions)))
		}
		g.Members = append(g.Members, member)
	}
	return nil
}

func (g *Group) describeShare(ctx context.Context, client Client) error {
	resp, err := requestIfSupported(ctx, client, g.Coordinator.NodeID, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{g.ID}})
	d, err := only(resp.Groups, err)
	if err := cmp.Or(err, kerr.ErrorForCode(d.ErrorCode)); err != nil {
		return err
	}
	g.setType(ShareGroup, d.GroupState, d.Assignor)
	for _, m := range d.Members {
		member := newMember(m.MemberID, nil, m.ClientID, m.ClientHost)
		member.topics = m.SubscribedTopicNames
		for _, t := range m.Assignment.TopicPartitions {
			member.assign(t.Topic, t.Partitions)
		}
		g.Members = append(g.Members, member)
	}
	return nil
}

func (g *Group) describeStreams(ctx context.Context, client Client) error {
	resp, err := requestIfSupported(ctx, client, g.Coordinator.NodeID, &kmsg.StreamsGroupDescribeRequest{Groups: []string{g.ID}})
	d, err := only(resp.Groups, err)
	if err := cmp.Or(err, kerr.ErrorForCode(d.ErrorCode)); err != nil {
		return err
	}
	g.setType(StreamsGroup, d.State, orEmpty(d.AssignorName))
	// A task reads the partition with its own number from each input topic of its subtopology.
	inputs := map[string][]string{}
	var allInputs []string
	if d.Topology != nil {
		for _, s := range d.Topology.Subtopologies {
			topics := slices.Clone(s.SourceTopics)
			for _, t := range s.RepartitionSourceTopics {
				topics = append(topics, t.Topic)
			}
			inputs[s.SubtopologyID] = topics
			allInputs = append(allInputs, topics...)
		}
	}
	for _, m := range d.Members {
		member := newMember(m.MemberID, m.InstanceID, m.ClientID, m.ClientHost)
		member.topics = allInputs
		for _, tasks := range m.Assignment.ActiveTasks {
			for _, topic := range inputs[tasks.SubtopologyID] {
				member.assign(topic, tasks.Partitions)
			}
		}
		g.Members = append(g.Members, member)
	}
	return nil
}

// setType describes a group of one of the newer types, whose protocol type has the name of the type.
func (g *Group) setType(groupType, state, assignor string) {
	g.Type = groupType
	g.ProtocolType = groupType
	g.State = state
	g.Assignor = assignor
}

func newMember(id string, instanceID *string, clientID, host string) Member {
	return Member{ID: id, InstanceID: orEmpty(instanceID), ClientID: clientID, Host: host, Assigned: map[string][]int32{}}
}

func (m *Member) assign(topic string, partitions []int32) {
	m.Assigned[topic] = append(m.Assigned[topic], partitions...)
}

// Owners returns the member to which each partition is assigned. In a share group it is the last of several members.
func (g *Group) Owners() map[protocol.TopicPartition]*Member {
	owners := map[protocol.TopicPartition]*Member{}
	for i := range g.Members {
		for topic, partitions := range g.Members[i].Assigned {
			for _, p := range partitions {
				owners[protocol.TopicPartition{Topic: topic, Partition: p}] = &g.Members[i]
			}
		}
	}
	return owners
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
