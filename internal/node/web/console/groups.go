package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// groupsOnPage is the number of groups listed on one page. It is small because the page computes the lag of each group.
const groupsOnPage = 50

// groupRow is a group in the list.
type groupRow struct {
	ID         string
	State      string
	Type       string
	Lag        ops.LagTotals
	Members    int      // -1: not known
	Topics     []string // the first topicsOfGroup topics in which it has committed offsets
	MoreTopics int
	Notice     *incident.Application // nil if the group has none, or the person may not see it
}

// topicsOfGroup is the number of topics that the list names for a group.
const topicsOfGroup = 3

// groupsPage is one page of the list of groups.
type groupsPage struct {
	Find    string
	Order   tableOrder
	Skip    int
	Next    int // Skip of the next page; 0: there is none
	Total   int
	Rows    []groupRow
	Sampled bool // the history has chosen the groups of the page
}

// listGroups returns the groups that the person may see, sorted by id.
func (c *cluster) listGroups(info *clusterInfo) (all []groupRow, err error) {
	err = requestBrokersConcurrently(c, requestPerLiveBroker(info, withLatestVersion(kmsg.NewPtrListGroupsRequest())),
		func(_ int32, resp *kmsg.ListGroupsResponse) error {
			if err := responseError(resp.ErrorCode, nil, acl.Describe, acl.Cluster()); err != nil {
				return err
			}
			for _, g := range resp.Groups {
				all = append(all, groupRow{ID: g.Group, State: g.GroupState, Type: cmp.Or(g.GroupType, "classic"), Members: -1})
			}
			return nil
		})
	slices.SortFunc(all, func(a, b groupRow) int { return strings.Compare(a.ID, b.ID) })
	all = slices.CompactFunc(all, func(a, b groupRow) bool { return a.ID == b.ID })
	return all, err
}

func (v *pageRequest) groupsPage() error {
	info, err := v.describe()
	if err != nil {
		return err
	}
	all, err := v.listGroups(info)
	if err != nil && len(all) == 0 {
		return err
	}
	p := &groupsPage{Find: v.trimmedFormValue("find")}
	if p.Order, err = v.readOrder("name", "state", "type", "lag", "time"); err != nil {
		return err
	}
	find := strings.ToLower(p.Find)
	all = slices.DeleteFunc(all, func(g groupRow) bool { return !strings.Contains(strings.ToLower(g.ID), find) })
	p.Total = len(all)

	// The present lag of all groups would need the offsets of all partitions. So the last sample chooses the groups of the
	// page, and their present lag sorts them.
	byRecords := p.Order.Column == "lag"
	p.Sampled = (byRecords || p.Order.Column == "time") && len(all) > groupsOnPage
	if p.Sampled {
		sampled := map[string]statsapi.GroupLag{}
		for _, g := range v.queryStats(info, statsapi.Question{Lags: statsapi.MaxLags, ByRecords: byRecords}).groupLags() {
			sampled[g.Group] = g
		}
		for i := range all {
			all[i].Lag.Unread.Add(sampled[all[i].ID].Lag)
			all[i].Lag.Seconds.Raise(sampled[all[i].ID].Seconds)
		}
	}
	compare := func(a, b groupRow) int { return compareGroups(p.Order.Column, &a, &b) }
	sortRows(p.Order, all, compare)
	p.Skip, _ = strconv.Atoi(v.trimmedFormValue("skip"))
	p.Rows, p.Next = pageOf(all, p.Skip, groupsOnPage)
	v.fillLags(p.Rows, "")
	v.fillMembers(p.Rows)
	v.fillNotices(info, p.Rows)
	sortRows(p.Order, p.Rows, compare)
	return v.showPage("groups", "Groups", "groups", p)
}

func compareGroups(column string, a, b *groupRow) int {
	switch column {
	case "state":
		return strings.Compare(a.State, b.State)
	case "type":
		return strings.Compare(a.Type, b.Type)
	case "time":
		return cmp.Compare(a.Lag.Seconds.Value(), b.Lag.Seconds.Value())
	case "lag":
		return cmp.Compare(a.Lag.Unread.Value(), b.Lag.Unread.Value())
	}
	return strings.Compare(a.ID, b.ID)
}

// fillLags sets the lag and the topics of each row. If topic is not empty, only that topic counts.
func (v *pageRequest) fillLags(rows []groupRow, topic string) {
	groups := make([]ops.Group, len(rows))
	for i, g := range rows {
		groups[i] = ops.Group{ID: g.ID, Type: g.Type}
	}
	client := v.newOpsClient()
	offsets := ops.FetchOffsets(v.cluster.ctx, ops.ForLag(client), groups...)
	for i, g := range offsets {
		g.Positions = slices.DeleteFunc(g.Positions, func(o ops.Position) bool {
			return (o.Committed < 0 && o.Err == nil) || (topic != "" && o.Topic != topic)
		})
		var topics []string
		for _, o := range g.Positions {
			topics = append(topics, o.Topic)
		}
		topics = slices.Compact(topics)
		rows[i].Topics, rows[i].MoreTopics = topics[:min(len(topics), topicsOfGroup)], max(0, len(topics)-topicsOfGroup)
	}
	_ = ops.ReadLag(v.cluster.ctx, ops.ForLag(client), offsets...) // the page shows which figures are not known
	ops.ReadLagSeconds(v.cluster.ctx, client, offsets...)
	for i, g := range offsets {
		rows[i].Lag = g.Totals()
	}
}

// fillMembers sets the number of members of each row. An empty group needs no request.
func (v *pageRequest) fillMembers(rows []groupRow) {
	client := v.newOpsClient()
	for i := range rows {
		if rows[i].State == "Empty" {
			rows[i].Members = 0
		} else if g, err := ops.DescribeGroup(v.cluster.ctx, client, rows[i].ID); err == nil {
			rows[i].Members = len(g.Members)
		}
	}
}

// fillNotices marks the groups that have a notice. Their state does not show that: most of them are Stable.
func (v *pageRequest) fillNotices(info *clusterInfo, rows []groupRow) {
	for _, a := range v.askNotices(incident.Subject{}, v.queryStats(info, statsapi.Question{})) {
		if i := slices.IndexFunc(rows, func(g groupRow) bool { return g.ID == a.Subject.Group }); i >= 0 {
			rows[i].Notice = &a
		}
	}
}

// committedOffsetRow is a row in the table of a group's committed offsets. The console shows Unread as the lag.
type committedOffsetRow struct {
	ops.Position
	Member string
	Chart  *chart // chart of the lag over time; nil if none has been recorded
}

const (
	positionsShown = 1000 // maximum number of partitions, and of members, on a group's page
	maxMoves       = 5000 // maximum number of offsets that one reset form can change
)

// groupPage is the data for the page about one group.
type groupPage struct {
	Notices     applicationList
	ID          string
	State       string
	Type        string
	Assignor    string
	Coordinator int32
	Members     []memberRow
	Positions   []committedOffsetRow
	Order       tableOrder // of Positions
	More        int        // number of positions that are not shown
	Lag         ops.LagTotals
	Charts      []chart
	Incomplete  bool     // see overviewPage.Incomplete
	Live        bool     // the browser reloads the page periodically
	Topics      []string // the topics whose committed offsets can be reset
	Reset       resetForm
	Plan        []plannedOffsetChange // what a reset would change
	Planned     bool                  // a preview of a reset was requested
	Moved       int                   // number of offsets that a reset has just changed
	Failure     *displayedError
	History     ops.GroupHistory // the newest change first

	offsets *ops.GroupOffsets // all committed offsets, for the plan of a reset
}

type memberRow struct {
	ID, Instance, Client, Host string
	Partitions                 int
}

func (v *pageRequest) serveGroup() error {
	p, err := v.groupPage(v.r.FormValue("id"))
	if err != nil {
		return err
	}
	return v.showGroup(p)
}

func (v *pageRequest) showGroup(p *groupPage) error {
	if p.More = len(p.Positions) - positionsShown; p.More > 0 {
		slices.SortStableFunc(p.Positions, func(a, b committedOffsetRow) int { return cmp.Compare(b.Unread, a.Unread) })
		p.Positions = p.Positions[:positionsShown]
	}
	p.Members = p.Members[:min(len(p.Members), positionsShown)]
	var err error
	if p.Order, err = v.readOrder("topic", "committed", "end", "lag"); err != nil {
		return err
	}
	p.Order.path = "/group" // the page may be the response to a form, which has another address
	p.Order.query.Set("id", p.ID)
	sortRows(p.Order, p.Positions, func(a, b committedOffsetRow) int { return comparePositions(p.Order.Column, &a.Position, &b.Position) })
	info, err := v.describe()
	if err != nil {
		return err
	}
	responses := v.queryStats(info, statsapi.Question{Group: p.ID})
	p.Charts, p.Incomplete, p.Live = responses.charts(), responses.incomplete(), v.r.Method == http.MethodGet
	p.Notices = v.noticesAbout(incident.Subject{Group: p.ID}, responses)
	charts := responses.lagCharts()
	for i := range p.Positions {
		p.Positions[i].Chart = charts[p.Positions[i].TopicPartition]
	}
	p.History = ops.ReadGroupHistory(v.cluster.ctx, brokerRequestor{v.cluster, p.Coordinator}, p.ID)
	slices.Reverse(p.History.Changes)
	return v.showPage("group", "Group "+escapeUnprintable(p.ID), "groups", p)
}

func comparePositions(column string, a, b *ops.Position) int {
	switch column {
	case "committed":
		return cmp.Compare(a.Committed, b.Committed)
	case "end":
		return cmp.Compare(a.End, b.End)
	case "lag":
		return cmp.Compare(a.Unread, b.Unread)
	}
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func (v *pageRequest) groupPage(id string) (*groupPage, error) {
	if id == "" {
		return nil, inputError("the URL does not specify a group")
	}
	client := v.newOpsClient()
	g, err := ops.DescribeGroup(v.cluster.ctx, client, id)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, inputError(fmt.Sprintf("there is no group %s", escapeUnprintable(id)))
	}
	if err != nil {
		return nil, groupError(err, acl.Describe, id)
	}
	offsets := ops.FetchOffsets(v.cluster.ctx, client, *g)[0] // not ops.ForLag, because a reset begins with these
	if offsets.Err != nil {
		return nil, groupError(offsets.Err, acl.Describe, id)
	}
	offsets.Positions = slices.DeleteFunc(offsets.Positions, func(o ops.Position) bool { return o.Committed < 0 && o.Err == nil })
	_ = ops.ReadLag(v.cluster.ctx, client, offsets) // the page shows which offsets are not known
	ops.ReadLagSeconds(v.cluster.ctx, client, offsets)

	p := &groupPage{ID: id, State: g.State, Type: g.Type, Assignor: g.Assignor, Coordinator: g.Coordinator.NodeID, Lag: offsets.Totals(), offsets: offsets,
		Reset: v.readResetForm()}
	for _, m := range g.Members {
		row := memberRow{ID: m.ID, Instance: m.InstanceID, Client: m.ClientID, Host: m.Host}
		for _, partitions := range m.Assigned {
			row.Partitions += len(partitions)
		}
		p.Members = append(p.Members, row)
	}
	owners := g.Owners()
	for _, o := range offsets.Positions {
		row := committedOffsetRow{Position: o}
		if m := owners[o.TopicPartition]; m != nil {
			row.Member = m.ID
		}
		p.Positions = append(p.Positions, row)
		if n := len(p.Topics); g.Type != ops.ShareGroup && (n == 0 || p.Topics[n-1] != o.Topic) {
			p.Topics = append(p.Topics, o.Topic)
		}
	}
	p.Reset.Command = p.Reset.commandLine(id, false)
	p.Moved, _ = strconv.Atoi(v.trimmedFormValue("moved"))
	return p, nil
}
