package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// GroupDescription is one group as describe shows it.
type GroupDescription struct {
	Group        string              `json:"group"`
	State        string              `json:"state"`
	ProtocolType string              `json:"protocolType,omitempty"`
	Assignor     string              `json:"assignor,omitempty"`
	Coordinator  string              `json:"coordinator"`
	Members      []MemberDescription `json:"members"`
	Offsets      []GroupOffset       `json:"offsets"`
	TotalLag     int64               `json:"totalLag"` // -1: not known
	LagDetails

	GroupType string // see Group.Type

	GroupHistory  // see Admin.AddGroupHistory
	coordinatorID int32
}

// MemberDescription is one member of a [GroupDescription].
type MemberDescription struct {
	MemberID   string             `json:"memberId"`
	InstanceID string             `json:"instanceId,omitempty"`
	ClientID   string             `json:"clientId"`
	Host       string             `json:"host"`
	Assigned   map[string][]int32 `json:"assigned"`
	Subscribed []string           `json:"subscribed,omitempty"`
	Pattern    string             `json:"subscribedPattern,omitempty"`
	Principal  string             `json:"principal,omitempty"` // see Admin.AddGroupActivity
}

// GroupOffset is the position of a group in one partition.
type GroupOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"` // -1: none
	Start     int64  `json:"start"`     // -1: not known
	End       int64  `json:"end"`       // -1: not known
	Lag       int64  `json:"lag"`       // -1: not known
	MemberID  string `json:"memberId,omitempty"`
	ClientID  string `json:"clientId,omitempty"`
	Host      string `json:"host,omitempty"`
	Metadata  string `json:"metadata,omitempty"`
	Error     string `json:"error,omitempty"`

	LagSeconds int64 `json:"lagSeconds"` // -1: not known

	DeletedUnread int64 `json:"deletedUnread,omitempty"` // the offsets from Committed to Start
	BeyondEnd     int64 `json:"beyondEnd,omitempty"`     // how far Committed is above End

	// See Admin.AddGroupActivity.
	Fetched *int64         `json:"fetched,omitempty"`
	Jobs    *adminapi.Jobs `json:"jobs,omitempty"`

	LeaderEpoch int32 `json:"-"` // of the committed offset; -1: not known
	Err         error `json:"-"` // of which Error is the text
}

// DescribeGroup returns a group with its members, offsets and lag. If the group does not exist, the error wraps
// kerr.GroupIDNotFound.
func (a *Admin) DescribeGroup(ctx context.Context, name string) (d GroupDescription, err error) {
	g, err := DescribeGroup(ctx, a.AsClient(), name)
	if err != nil {
		return d, err
	}
	d = GroupDescription{Group: name, State: g.State, ProtocolType: g.ProtocolType, Assignor: g.Assignor,
		Coordinator: brokerText(g.Coordinator), Members: []MemberDescription{}, GroupType: g.Type, coordinatorID: g.Coordinator.NodeID}
	for _, m := range g.Members {
		d.Members = append(d.Members, MemberDescription{MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.Host, Assigned: m.Assigned,
			Subscribed: m.Subscribed(), Pattern: m.pattern})
	}
	offsets, totals, err := a.GroupOffsets(ctx, g)
	if err != nil {
		return d, err
	}
	d.Offsets, d.TotalLag, d.LagDetails = offsets, totals.Lag.Value(), totals.Details()
	if d.State == "Dead" && len(d.Members) == 0 && len(d.Offsets) == 0 {
		return d, wrapError(kerr.GroupIDNotFound, "cannot describe group %s", name)
	}
	return d, nil
}

// GroupOffsets returns one entry for each partition that has a committed offset or is assigned to one of g.Members.
func (a *Admin) GroupOffsets(ctx context.Context, g *Group) (all []GroupOffset, totals LagTotals, err error) {
	lags, err := ReadLags(ctx, a.AsClient(), LagScope{}, *g)
	offsets, owners := lags[0], g.Owners()
	if err := cmp.Or(offsets.Err, wrapError(err, "cannot list the end offsets of the partitions of group %s", g.ID)); err != nil {
		return nil, totals, err
	}
	all = []GroupOffset{}
	for _, p := range offsets.Positions {
		o := GroupOffset{Topic: p.Topic, Partition: p.Partition, Committed: p.Committed, Start: p.Start, End: p.End, Lag: p.Lag, Metadata: p.Metadata}
		o.LagSeconds, o.LeaderEpoch = p.LagSeconds, -1
		if p.Committed >= 0 {
			o.LeaderEpoch = p.leaderEpoch
		}
		if p.Lag >= 0 && p.Err == nil {
			o.DeletedUnread, o.BeyondEnd = p.DeletedUnread(), max(0, p.Committed-p.End)
		}
		if m := owners[p.TopicPartition]; m != nil {
			o.MemberID, o.ClientID, o.Host = m.ID, m.ClientID, m.Host
		}
		if p.Err != nil {
			o.Err, o.Error = p.Err, p.Err.Error()
		}
		all = append(all, o)
	}
	return all, offsets.Totals(), nil
}

func brokerText(b kgo.BrokerMetadata) string {
	if b.Host == "" {
		return fmt.Sprint(b.NodeID)
	}
	return fmt.Sprintf("%d (%s:%d)", b.NodeID, b.Host, b.Port)
}

// GroupToReset describes a group. A group that does not exist has no members; a commit creates it.
func (a *Admin) GroupToReset(ctx context.Context, id string) (*Group, error) {
	g, err := DescribeGroup(ctx, a.AsClient(), id)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return &Group{ID: id}, nil
	}
	return g, err
}
