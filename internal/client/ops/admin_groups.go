package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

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

// GroupDetail says what [Admin.DescribeGroups] reads.
type GroupDetail int

const (
	OnlyOffsets GroupDetail = iota // the committed offsets with their lag; it finds none for a share group
	OnlyMembers
	MembersAndOffsets // also the partitions that are assigned, and have no committed offset
	AllDetails        // also the history and the activity
)

// GroupReport is what [Admin.DescribeGroups] has read of one group.
type GroupReport struct {
	Name        string
	Group       *Group // nil if the group could not be described
	Description GroupDescription
	Err         error // it wraps kerr.GroupIDNotFound if the group does not exist
}

// GroupsAtOnce is how many groups share their requests for offsets. Each of them can have thousands, and a request has a time limit.
const GroupsAtOnce = 50

// DescribeGroups yields a report for each name, in order. Each step has its own time limit, so ctx needs none. After a step has used
// that up, the groups that it has not come to get one report with an error, because they would fail in the same way.
func (a *Admin) DescribeGroups(ctx context.Context, names []string, detail GroupDetail) iter.Seq[GroupReport] {
	return func(yield func(GroupReport) bool) {
		rest := names
		for some := range slices.Chunk(names, GroupsAtOnce) {
			reports, late := a.describeSomeGroups(ctx, some, detail)
			for _, r := range reports {
				if !yield(r) {
					return
				}
			}
			rest = rest[len(some):]
			if late != nil && len(rest) > 0 {
				yield(GroupReport{Name: rest[0], Err: wrapError(late, "cannot describe the last %s, from %s on", FormatCount(len(rest), "group"), rest[0])})
				return
			}
		}
	}
}

// describeSomeGroups returns the error of the context of a step that has run out of time.
func (a *Admin) describeSomeGroups(ctx context.Context, names []string, detail GroupDetail) (reports []GroupReport, late error) {
	step := func(run func(context.Context)) {
		ctx, cancel := context.WithTimeout(ctx, time.Duration(a.TimeoutMs)*time.Millisecond)
		defer cancel()
		run(ctx)
		late = cmp.Or(late, ctx.Err())
	}
	reports = mapSlice(names, func(name string) GroupReport { return GroupReport{Name: name, Group: &Group{ID: name}} })
	described := func() (all []*GroupReport) {
		for i := range reports {
			if reports[i].Err == nil {
				all = append(all, &reports[i])
			}
		}
		return all
	}
	if detail != OnlyOffsets {
		step(func(ctx context.Context) {
			groups, errs := AskEach(names, func(name string) (*Group, error) { return DescribeGroup(ctx, a.AsClient(), name) })
			for i := range reports {
				reports[i].setGroup(groups[i], errs[i])
			}
		})
	}
	if detail != OnlyMembers {
		step(func(ctx context.Context) {
			asked := described()
			lags, _ := ReadLags(ctx, a.AsClient(), LagScope{}, mapSlice(asked, func(r *GroupReport) Group { return *r.Group })...) // the positions have the error
			for i, r := range asked {
				r.Err = r.setOffsets(lags[i])
			}
		})
	}
	if detail == AllDetails {
		step(func(ctx context.Context) {
			asked := described()
			_, errs := AskEach(asked, func(r *GroupReport) (any, error) {
				a.AddGroupHistory(ctx, &r.Description)
				a.AddGroupActivity(ctx, &r.Description)
				return nil, nil
			})
			for i, r := range asked {
				r.Err = errs[i]
			}
		})
	}
	return reports, late
}

func (r *GroupReport) setGroup(g *Group, err error) {
	if err != nil {
		r.Group, r.Err = nil, err
		return
	}
	d := GroupDescription{Group: g.ID, State: g.State, ProtocolType: g.ProtocolType, Assignor: g.Assignor,
		Coordinator: brokerText(g.Coordinator), Members: []MemberDescription{}, GroupType: g.Type, coordinatorID: g.Coordinator.NodeID}
	for _, m := range g.Members {
		d.Members = append(d.Members, MemberDescription{MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.Host, Assigned: m.Assigned,
			Subscribed: m.Subscribed(), Pattern: m.pattern})
	}
	r.Group, r.Description = g, d
}

// setOffsets adds one entry for each partition that has a committed offset or is assigned to a member.
func (r *GroupReport) setOffsets(offsets *GroupOffsets) error {
	g, d := r.Group, &r.Description
	if err := cmp.Or(offsets.Err, wrapError(offsets.unreachableError(), "cannot list the end offsets of the partitions of group %s", g.ID)); err != nil {
		return err
	}
	if g.State == "Dead" && len(g.Members) == 0 && len(offsets.Positions) == 0 {
		return wrapError(kerr.GroupIDNotFound, "cannot describe group %s", g.ID)
	}
	all, owners, totals := []GroupOffset{}, g.Owners(), offsets.Totals()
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
	d.Offsets, d.TotalLag, d.LagDetails = all, totals.Lag.Value(), totals.Details()
	return nil
}

// unreachableError returns one of the errors if no broker has responded for any partition of the group, and nil otherwise.
func (g *GroupOffsets) unreachableError() error {
	ends := ListedOffsets{}
	for _, p := range g.Positions {
		ends[p.TopicPartition] = ListedOffset{Err: p.Err}
	}
	return ends.unreachableError()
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
