package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kerr"
)

func (e *env) kafkaListGroups(listed []ops.Group, o *consumerGroupsOptions) error {
	hasState, err := listFilter("state", o.state, "PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling")
	if err != nil {
		return err
	}
	hasType, err := listFilter("type", o.types, ops.ClassicGroup, ops.ConsumerGroup)
	if err != nil {
		return err
	}
	listed = slices.DeleteFunc(listed, func(g ops.Group) bool { return !hasState(g.State) || !hasType(cmp.Or(g.Type, ops.ClassicGroup)) })
	width := 0
	printRow := func(group, kind, state string) {
		line := fmt.Sprintf("%-*s", width, group)
		if o.withType {
			line += fmt.Sprintf(" %-20s", kind)
		}
		if o.withState {
			line += fmt.Sprintf(" %-20s", state)
		}
		fmt.Fprintln(e.Stdout, line)
	}
	if o.withState || o.withType {
		width = 25
		for _, g := range listed {
			width = max(width, len(g.ID)+10)
		}
		printRow("GROUP", "TYPE", "STATE")
	}
	for _, g := range listed {
		kind := cmp.Or(g.Type, ops.ClassicGroup)
		printRow(g.ID, strings.ToUpper(kind[:1])+kind[1:], g.State)
	}
	return nil
}

// listFilter returns a function that reports whether a value is in the list of an option. An empty list has all values.
func listFilter(option, list string, valid ...string) (func(string) bool, error) {
	wanted := cmdline.SplitList(strings.ToLower(list))
	for _, value := range wanted {
		if err := only(valid...)(value); err != nil {
			return nil, cmdline.Usagef("--%s %s: %v", option, value, err)
		}
	}
	return func(value string) bool { return len(wanted) == 0 || slices.Contains(wanted, strings.ToLower(value)) }, nil
}

func (e *env) kafkaDescribeGroups(a *admin, o *consumerGroupsOptions) error {
	detail := ops.MembersAndOffsets
	if o.withState || o.members {
		detail = ops.OnlyMembers
	}
	for r := range a.DescribeGroups(e.Ctx, o.groups, detail) {
		if err := e.printGroup(&r, o); err != nil {
			return err
		}
	}
	return nil
}

func (e *env) printGroup(r *ops.GroupReport, o *consumerGroupsOptions) error {
	g := r.Group
	if g == nil && !errors.Is(r.Err, kerr.GroupIDNotFound) {
		return r.Err
	}
	// Apache Kafka has other tools for share groups and streams groups.
	if g == nil || g.State == "Dead" || g.Type == ops.ShareGroup || g.Type == ops.StreamsGroup {
		return e.printGroupsError("Consumer group '%s' does not exist.", r.Name)
	}
	switch g.State {
	case "Empty":
		fmt.Fprintf(e.Stderr, "\nConsumer group '%s' has no active members.\n", r.Name)
	case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
		fmt.Fprintf(e.Stderr, "\nWarning: Consumer group '%s' is rebalancing.\n", r.Name)
	}
	var hidden []string
	if !o.verbose {
		hidden = []string{"LEADER-EPOCH", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH",
			"TARGET-ASSIGNMENT", "UPGRADED"}
	}
	switch {
	case o.withState:
		e.printGroupState(g, hidden)
	case o.members:
		e.printGroupMembers(g, hidden)
	case len(r.Description.Offsets) > 0:
		e.printGroupOffsets(g, r.Description.Offsets, hidden)
	}
	return r.Err
}

func (e *env) printGroupState(g *ops.Group, hidden []string) {
	coordinator := fmt.Sprintf("%s:%d  (%d)", g.Coordinator.Host, g.Coordinator.Port, g.Coordinator.NodeID)
	e.printTable([]string{"GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "#MEMBERS"},
		[][]string{{g.ID, coordinator, g.Assignor, g.State, formatEpoch(g, g.Epoch), formatEpoch(g, g.TargetEpoch), fmt.Sprint(len(g.Members))}}, hidden...)
}

func (e *env) printGroupOffsets(g *ops.Group, offsets []ops.GroupOffset, hidden []string) {
	var rows [][]string
	for _, o := range offsets {
		lag := session.OrDash(o.Lag)
		if o.BeyondEnd > 0 {
			lag = fmt.Sprint(-o.BeyondEnd)
		}
		rows = append(rows, []string{g.ID, o.Topic, fmt.Sprint(o.Partition), session.OrDash(int64(o.LeaderEpoch)), session.OrDash(o.Committed),
			session.OrDash(o.End), lag, o.MemberID, o.Host, o.ClientID})
	}
	e.printTable([]string{"GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"},
		rows, hidden...)
}

func (e *env) printGroupMembers(g *ops.Group, hidden []string) {
	var rows [][]string
	var hasStatic, hasClassic, hasUpgraded bool
	for _, m := range g.Members {
		hasStatic = hasStatic || m.InstanceID != ""
		hasClassic = hasClassic || m.IsClassic
		hasUpgraded = hasUpgraded || !m.IsClassic
		rows = append(rows, []string{g.ID, m.ID, m.InstanceID, m.Host, m.ClientID, fmt.Sprint(countPartitions(m.Assigned)),
			formatEpoch(g, m.Epoch), formatAssignment(m.Assigned), formatEpoch(g, g.TargetEpoch), formatAssignment(m.Target), fmt.Sprint(!m.IsClassic)})
	}
	if !hasStatic {
		hidden = append(hidden, "GROUP-INSTANCE-ID")
	}
	if !hasClassic || !hasUpgraded {
		hidden = append(hidden, "UPGRADED")
	}
	e.printTable([]string{"GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS",
		"CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT", "UPGRADED"}, rows, hidden...)
}

// formatEpoch returns "" for a classic group, which has no epochs.
func formatEpoch(g *ops.Group, epoch int32) string {
	if g.Type != ops.ConsumerGroup {
		return ""
	}
	return fmt.Sprint(epoch)
}

func formatAssignment(assigned map[string][]int32) string {
	var topics []string
	for _, topic := range slices.Sorted(maps.Keys(assigned)) {
		topics = append(topics, topic+":"+joinWithCommas(slices.Sorted(slices.Values(assigned[topic]))))
	}
	return strings.Join(topics, ";")
}

// columnWidths has the least width of the columns of kafka-consumer-groups for which it is not 15.
var columnWidths = map[string]int{"PARTITION": 10, "GROUP-INSTANCE-ID": 17, "COORDINATOR (ID)": 25, "ASSIGNMENT-STRATEGY": 20, "STATE": 20,
	"TARGET-ASSIGNMENT-EPOCH": 25, "CURRENT-ASSIGNMENT": 20, "TARGET-ASSIGNMENT": 20}

// printTable prints an empty line and a table without its hidden columns. An empty cell becomes a dash.
func (e *env) printTable(header []string, rows [][]string, hidden ...string) {
	rows = slices.Insert(rows, 0, header)
	lines := make([]string, len(rows))
	for column, name := range header {
		if slices.Contains(hidden, name) {
			continue
		}
		width := cmp.Or(columnWidths[name], 15)
		for _, row := range rows {
			width = max(width, len(row[column]))
		}
		for i, row := range rows {
			lines[i] += fmt.Sprintf("%-*s ", width, session.TextOrDash(row[column]))
		}
	}
	fmt.Fprintln(e.Stdout)
	for _, line := range lines {
		fmt.Fprintln(e.Stdout, strings.TrimRight(line, " "))
	}
}
