package adminapi

import (
	"cmp"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/protocol"
)

// GroupChanges must go to the group's coordinator. It returns the oldest change first.
var GroupChanges = newMethod[Group, []GroupChange](Info{
	Name: "group.changes", Doc: "the last changes of a group's members, with their reasons",
	OnGroup:   acl.Describe,
	IsCharged: true,
}, nil)

// DescribeGroupActivity must go to the group's coordinator, which asks the leaders.
var DescribeGroupActivity = newMethod[Group, GroupActivity](Info{
	Name: "group.activity", Doc: "the principals of a group's members, and what they have fetched or acquired",
	OnGroup: acl.Describe, Filters: []Permission{{acl.Describe, acl.TopicResource}, {acl.Describe, acl.ClusterResource}},
	IsCharged: true,
}, nil)

// GroupActivity is the response of [DescribeGroupActivity].
type GroupActivity struct {
	Principals map[string]string   `json:"principals"` // by member id
	Partitions []PartitionActivity `json:"partitions"`
}

// PartitionActivity is what the members of a group do in a partition. What is not known is nil.
type PartitionActivity struct {
	protocol.TopicPartition
	Fetched *int64 `json:"fetched,omitempty"` // see Fetches.Next
	Jobs    *Jobs  `json:"jobs,omitempty"`
}

// Group is a request about one group.
type Group struct {
	ID string `json:"group"`
}

func (g Group) namedGroup() string { return g.ID }

// GroupChange is one change of a group. The strings of clients are truncated, and not escaped.
type GroupChange struct {
	Time   time.Time    `json:"time"`
	Reason ChangeReason `json:"reason"`
	// These are empty if no member has caused the change.
	MemberID     string `json:"memberId,omitempty"`
	ClientID     string `json:"clientId,omitempty"`
	Host         string `json:"host,omitempty"`
	ClientReason string `json:"clientReason,omitempty"` // KIP-800
	// Epoch is the generation or group epoch of the assignment that followed. Several changes can share one. It is -1 until
	// then, and for a change that needs no assignment.
	Epoch int32 `json:"epoch"`
	// Moved is the number of partitions or active tasks that this assignment gave to a member that did not have them; -1: not known.
	Moved int `json:"moved"`
}

// ChangeReason says why a group has changed. It is also the value of a metric's label.
type ChangeReason string

// The reasons of a [GroupChange].
const (
	MemberJoined       ChangeReason = "joined"
	MemberReturned     ChangeReason = "returned"
	MemberLeft         ChangeReason = "left"
	MemberExpired      ChangeReason = "session_timeout"
	MemberLate         ChangeReason = "rebalance_timeout"
	MemberRequested    ChangeReason = "requested"
	MemberResubscribed ChangeReason = "subscription"
	StaticMemberLeft   ChangeReason = "static_left"
	StaticMemberBack   ChangeReason = "static_returned"
	AssignmentFailed   ChangeReason = "assignment_failed"
	MetadataChanged    ChangeReason = "metadata"
)

var changeTexts = map[ChangeReason]string{
	MemberReturned:     "joined again without a restart",
	MemberExpired:      "session timed out",
	MemberLate:         "missed the rebalance timeout",
	MemberRequested:    "asked for a rebalance",
	MemberResubscribed: "changed its subscription or assignor",
	StaticMemberLeft:   "static member left, and keeps its partitions",
	StaticMemberBack:   "static member returned",
	AssignmentFailed:   "the assignment could not be stored",
	MetadataChanged:    "topics, settings or the coordinator changed",
}

// Text returns the reason in words.
func (r ChangeReason) Text() string { return cmp.Or(changeTexts[r], string(r)) }
