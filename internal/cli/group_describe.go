package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/ops"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// groupDescription is one group as describe shows it.
type groupDescription struct {
	Group        string              `json:"group"`
	State        string              `json:"state"`
	ProtocolType string              `json:"protocolType,omitempty"`
	Assignor     string              `json:"assignor,omitempty"`
	Coordinator  string              `json:"coordinator"`
	Members      []memberDescription `json:"members"`
	Offsets      []groupOffset       `json:"offsets"`
	TotalLag     int64               `json:"totalLag"`

	groupType string // see ops.Group.Type
}

type memberDescription struct {
	MemberID   string             `json:"memberId"`
	InstanceID string             `json:"instanceId,omitempty"`
	ClientID   string             `json:"clientId"`
	Host       string             `json:"host"`
	Assigned   map[string][]int32 `json:"assigned"`
}

// groupOffset is the position of a group in one partition.
type groupOffset struct {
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
}

func groupDescribeCommand() *command {
	return &command{
		name: "describe", args: "GROUP...", minArgs: 1, maxArgs: -1, summary: "Show a group's state, members, assignments and lag",
		complete: []string{"group"},
		run: func(e *env, groups []string) error {
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				described, err := a.describeGroups(ctx, groups)
				parts := make([]func(io.Writer) error, len(described))
				for i := range described {
					parts[i] = described[i].writeTo
				}
				if len(described) == 0 && err != nil {
					return err
				}
				return errors.Join(err, e.show(described, printSections(parts...)))
			})
		},
	}
}

func groupOffsetsCommand() *command {
	var topics []string
	return &command{
		name: "offsets", args: "GROUP...", minArgs: 1, maxArgs: -1, summary: "Show committed offsets and lag of groups",
		complete: []string{"group"},
		flags: func(f *flagSet) {
			f.strings(&topics, "topic", 't', "TOPIC", "only this topic; may be repeated")
			f.setCompletion("topic")
		},
		run: func(e *env, groups []string) error {
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				type row struct {
					Group string `json:"group"`
					groupOffset
				}
				rows, errs := []row{}, []error{}
				found := map[string]bool{}
				t := newTable("GROUP", "TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG")
				for _, group := range groups {
					offsets, err := a.committedOffsets(ctx, group)
					if err != nil {
						errs = append(errs, err)
						continue
					}
					for _, o := range offsets {
						if len(topics) > 0 && !slices.Contains(topics, o.Topic) {
							continue
						}
						found[o.Topic] = true
						rows = append(rows, row{group, o})
						t.row(group, o.Topic, formatNumber(o.Partition), orDash(o.Committed), orDash(o.End), orDash(o.Lag))
					}
				}
				missing := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return found[name] })
				if len(missing) > 0 && len(errs) == 0 {
					_, err := a.topics(ctx, missing...) // fails if one of the topics does not exist
					errs = append(errs, err)
				}
				if err := errors.Join(errs...); len(rows) == 0 && err != nil {
					return err
				}
				return errors.Join(append(errs, e.show(rows, t.writeTo))...)
			})
		},
	}
}

// describeGroups describes the named groups, of any type.
func (a *admin) describeGroups(ctx context.Context, names []string) (all []groupDescription, err error) {
	var errs []error
	for _, name := range names {
		d, err := a.describeGroup(ctx, name)
		if err != nil {
			errs = append(errs, err)
			if ctx.Err() != nil {
				break // --timeout has expired, so the other groups would fail in the same way
			}
			continue
		}
		all = append(all, d)
	}
	return all, errors.Join(errs...)
}

func (a *admin) describeGroup(ctx context.Context, name string) (d groupDescription, err error) {
	g, err := ops.DescribeGroup(ctx, a.client(), name)
	if err != nil {
		return d, err
	}
	d = groupDescription{Group: name, State: g.State, ProtocolType: g.ProtocolType, Assignor: g.Assignor,
		Coordinator: brokerText(g.Coordinator), Members: []memberDescription{}, groupType: g.Type}
	for _, m := range g.Members {
		d.Members = append(d.Members, memberDescription{MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.Host, Assigned: m.Assigned})
	}
	if d.Offsets, d.TotalLag, err = a.groupOffsets(ctx, g); err != nil {
		return d, err
	}
	if d.State == "Dead" && len(d.Members) == 0 && len(d.Offsets) == 0 {
		return d, wrapFailure(kerr.GroupIDNotFound, "cannot describe group %s", name)
	}
	return d, nil
}

// groupOffsets returns one entry for each partition that has a committed offset or is assigned to one of g.Members.
func (a *admin) groupOffsets(ctx context.Context, g *ops.Group) (all []groupOffset, totalLag int64, err error) {
	offsets := ops.FetchOffsets(ctx, a.client(), *g)[0]
	if offsets.Err != nil {
		return nil, 0, offsets.Err
	}
	owners := g.Owners()
	offsets.Include(slices.Collect(maps.Keys(owners)))
	if err := ops.ReadLag(ctx, a.client(), offsets); err != nil {
		return nil, 0, wrapFailure(err, "cannot list the end offsets of the partitions of group %s", g.ID)
	}
	all = []groupOffset{}
	for _, p := range offsets.Positions {
		o := groupOffset{Topic: p.Topic, Partition: p.Partition, Committed: p.Committed, Start: p.Start, End: p.End, Lag: p.Lag, Metadata: p.Metadata}
		if m := owners[p.TopicPartition]; m != nil {
			o.MemberID, o.ClientID, o.Host = m.ID, m.ClientID, m.Host
		}
		if p.Err != nil {
			o.Error = p.Err.Error()
		}
		all = append(all, o)
	}
	return all, offsets.TotalLag(), nil
}

// committedOffsets returns the entries of groupOffsets for the partitions that have a committed offset. It describes the
// group only if it finds none: the group may not exist, or it may be a share group.
func (a *admin) committedOffsets(ctx context.Context, name string) ([]groupOffset, error) {
	offsets, _, err := a.groupOffsets(ctx, &ops.Group{ID: name})
	if len(offsets) > 0 || err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return offsets, err
	}
	d, err := a.describeGroup(ctx, name)
	return slices.DeleteFunc(d.Offsets, func(o groupOffset) bool { return o.Committed < 0 }), err
}

func brokerText(b kgo.BrokerMetadata) string {
	if b.Host == "" {
		return formatNumber(b.NodeID)
	}
	return fmt.Sprintf("%d (%s:%d)", b.NodeID, b.Host, b.Port)
}

func (d *groupDescription) writeTo(w io.Writer) error {
	line := fmt.Sprintf("group %s  %s  coordinator %s  %s", escapeControls(d.Group), d.State, d.Coordinator, count(len(d.Members), "member"))
	if d.Assignor != "" {
		line += "  assignor " + d.Assignor
	}
	if _, err := fmt.Fprintf(w, "%s  total lag %d\n", line, d.TotalLag); err != nil {
		return err
	}
	if len(d.Members) > 0 {
		t := newTable("MEMBER", "INSTANCE", "CLIENT", "HOST", ">PARTITIONS")
		for _, m := range d.Members {
			n := 0
			for _, partitions := range m.Assigned {
				n += len(partitions)
			}
			t.row(m.MemberID, textOrDash(m.InstanceID), textOrDash(m.ClientID), textOrDash(m.Host), formatNumber(n))
		}
		if err := t.writeTo(w); err != nil {
			return err
		}
	}
	if len(d.Offsets) == 0 {
		return nil
	}
	t := newTable("TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", "MEMBER")
	for _, o := range d.Offsets {
		t.row(o.Topic, formatNumber(o.Partition), orDash(o.Committed), orDash(o.End), orDash(o.Lag), textOrDash(o.MemberID))
	}
	return t.writeTo(w)
}
