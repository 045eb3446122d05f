package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kerr"
)

func groupDescribeCommand() *command {
	return &command{
		name: "describe", args: "GROUP...", minArgs: 1, maxArgs: -1, summary: "Show a group's state, members, assignments, lag and last changes",
		complete: []string{"group"},
		runConnected: func(_ context.Context, a *admin, groups []string) error {
			var described []ops.GroupDescription
			var errs []error
			for r := range a.DescribeGroups(a.Ctx, groups, ops.AllDetails) {
				if r.Err != nil {
					errs = append(errs, r.Err)
					continue
				}
				d := r.Description
				described, errs = append(described, d), append(errs, unknownLagFailure(r.Name, d.Offsets))
				if d.IsLeftOut {
					errs = append(errs, &session.Failure{What: "cannot read the last changes of group " + r.Name, Why: d.ChangesError})
				}
			}
			return a.showPartial(described, asSections(described, writeGroupDescription), len(described), errors.Join(errs...))
		},
	}
}

func groupOffsetsCommand() *command {
	var topics []string
	return &command{
		name: "offsets", args: "GROUP...", minArgs: 1, maxArgs: -1, summary: "Show committed offsets and lag of groups",
		complete: []string{"group"},
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&topics, "topic", 't', "TOPIC", "only this topic; may be repeated")
			f.SetCompletion("topic")
		},
		runConnected: func(_ context.Context, a *admin, groups []string) error {
			type row struct {
				Group string `json:"group"`
				ops.GroupOffset
			}
			rows := []row{}
			found := map[string]bool{}
			t := newTable("GROUP", "TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG")
			var errs []error
			for _, r := range a.committedOffsets(groups) {
				offsets := slices.DeleteFunc(r.Description.Offsets, func(o ops.GroupOffset) bool { return len(topics) > 0 && !slices.Contains(topics, o.Topic) })
				for _, o := range offsets {
					found[o.Topic] = true
					rows = append(rows, row{r.Name, o})
					t.addRow(r.Name, o.Topic, formatNumber(o.Partition), session.OrDash(o.Committed), session.OrDash(o.End), session.OrDash(o.Lag))
				}
				errs = append(errs, r.Err, unknownLagFailure(r.Name, offsets))
			}
			err := errors.Join(errs...)
			missing := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return found[name] })
			if len(missing) > 0 && err == nil {
				ctx, cancel := context.WithTimeout(a.Ctx, a.Timeout)
				defer cancel()
				_, err = a.TopicMetadata(ctx, missing...) // fails if one of the topics does not exist
			}
			return a.showPartial(rows, t.writeTo, len(rows), err)
		},
	}
}

// unknownLagFailure names the first partition whose offsets could not be read, and counts the others. It returns nil if there is none.
// A deleted topic has no lag, although members may still name it.
func unknownLagFailure(group string, offsets []ops.GroupOffset) error {
	unknown := slices.DeleteFunc(slices.Clone(offsets), func(o ops.GroupOffset) bool {
		return o.Err == nil || errors.Is(o.Err, kerr.UnknownTopicOrPartition)
	})
	if len(unknown) == 0 {
		return nil
	}
	first := unknown[0]
	return session.WrapFailure(first.Err, "cannot read the lag of group %s in %s-%d%s", group, first.Topic, first.Partition,
		textIf(len(unknown) > 1, " and "+ops.FormatCount(len(unknown)-1, "more partition")))
}

// committedOffsets returns reports with the partitions that have a committed offset. It describes a group only if it finds none:
// the group may not exist, or it may be a share group.
func (a *admin) committedOffsets(groups []string) []ops.GroupReport {
	reports := slices.Collect(a.DescribeGroups(a.Ctx, groups, ops.OnlyOffsets))
	var names []string
	var places []int // in reports
	for i, r := range reports {
		if len(r.Description.Offsets) == 0 && (r.Err == nil || errors.Is(r.Err, kerr.GroupIDNotFound)) {
			names, places = append(names, r.Name), append(places, i)
		}
	}
	for i, r := range slices.Collect(a.DescribeGroups(a.Ctx, names, ops.MembersAndOffsets)) {
		r.Description.Offsets = slices.DeleteFunc(r.Description.Offsets, func(o ops.GroupOffset) bool { return o.Committed < 0 })
		reports[places[i]] = r
	}
	return reports
}

func writeGroupDescription(d ops.GroupDescription, w io.Writer) {
	lag := groupLag{d.TotalLag, d.LagDetails}
	fmt.Fprintf(w, "group %s  %s  coordinator %s  %s%s  lag time %s  total lag %s\n", session.EscapeControls(d.Group), d.State, d.Coordinator,
		ops.FormatCount(len(d.Members), "member"), textIf(d.Assignor != "", "  assignor "+d.Assignor), lag.timeText(), lag.recordsText())
	members := newTable("MEMBER", "INSTANCE", "CLIENT", "HOST", ">PARTITIONS", "PRINCIPAL", "SUBSCRIPTION")
	for _, m := range d.Members {
		n := 0
		for _, partitions := range m.Assigned {
			n += len(partitions)
		}
		members.addRow(m.MemberID, session.TextOrDash(m.InstanceID), session.TextOrDash(m.ClientID), session.TextOrDash(m.Host), formatNumber(n),
			session.TextOrDash(m.Principal), session.TextOrDash(subscriptionText(m)))
	}
	members.writeOr(w)
	columns := []string{"TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", ">LAG-TIME", "MEMBER"}
	if slices.ContainsFunc(d.Offsets, func(o ops.GroupOffset) bool { return offsetNote(o) != "" }) {
		columns = append(columns, "NOTE")
	}
	t := newTable(columns...)
	for _, o := range d.Offsets {
		row := []string{o.Topic, formatNumber(o.Partition), session.OrDash(o.Committed), session.OrDash(o.End), session.OrDash(o.Lag),
			ops.FormatLagSeconds(o.LagSeconds), session.TextOrDash(o.MemberID), session.TextOrDash(offsetNote(o))}
		t.addRow(row[:len(columns)]...)
	}
	t.writeOr(w)
	writeGroupHistory(w, d.GroupHistory)
}

// subscriptionText names the first topics of a member. JSON has all.
func subscriptionText(m ops.MemberDescription) string {
	const most = 5
	names := slices.Sorted(slices.Values(m.Subscribed))
	if len(names) > most {
		names = append(names[:most], fmt.Sprintf("+%d", len(names)-most))
	}
	if m.Pattern != "" {
		names = append(names, "/"+m.Pattern+"/")
	}
	return strings.Join(names, ",")
}

// offsetNote says what the figures of a partition do not show.
func offsetNote(o ops.GroupOffset) string {
	var notes []string
	if o.DeletedUnread > 0 {
		notes = append(notes, ops.FormatCount(int(o.DeletedUnread), "record")+" deleted unread")
	}
	if o.BeyondEnd > 0 {
		notes = append(notes, fmt.Sprintf("committed %d beyond the end", o.BeyondEnd))
	}
	if o.Fetched != nil && *o.Fetched > max(0, o.Committed) {
		notes = append(notes, fmt.Sprintf("fetched up to %d", *o.Fetched))
	}
	if o.Jobs != nil {
		notes = append(notes, fmt.Sprintf("%d acquired, %d delayed", o.Jobs.Acquired, o.Jobs.Delayed))
		if o.Jobs.IsFull {
			notes = append(notes, "share.partition.max.record.locks is reached")
		}
	}
	return strings.Join(notes, "; ")
}
