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
	"github.com/barnabas-broker/barnabas/internal/ops"
	"github.com/barnabas-broker/barnabas/internal/stats"
)

// groupsOnPage is the number of groups listed on one page. It is small because the page computes the lag of each group.
const groupsOnPage = 50

// groupRow is a group in the list.
type groupRow struct {
	ID    string
	State string
	Type  string
	Lag   int64 // -1: not known
}

// groupsPage is one page of the list of groups.
type groupsPage struct {
	Find  string
	From  string
	Next  string
	Total int
	Rows  []groupRow
}

// listGroups returns the groups that the person may see, sorted by id.
func (c *cluster) listGroups(info *clusterInfo) (all []groupRow, err error) {
	err = requestBrokersConcurrently(c, requestPerLiveBroker(info, withLatestVersion(kmsg.NewPtrListGroupsRequest())), func(_ int32, resp *kmsg.ListGroupsResponse) error {
		if err := responseError(resp.ErrorCode, nil, acl.Describe, acl.Cluster()); err != nil {
			return err
		}
		for _, g := range resp.Groups {
			all = append(all, groupRow{g.Group, g.GroupState, cmp.Or(g.GroupType, "classic"), -1})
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
	p := &groupsPage{Find: v.trimmedFormValue("find"), From: v.r.FormValue("from")}
	find := strings.ToLower(p.Find)
	all = slices.DeleteFunc(all, func(g groupRow) bool { return !strings.Contains(strings.ToLower(g.ID), find) })
	p.Total = len(all)
	at, _ := slices.BinarySearchFunc(all, p.From, func(g groupRow, from string) int { return strings.Compare(g.ID, from) })
	p.Rows = all[at:]
	if len(p.Rows) > groupsOnPage {
		p.Next, p.Rows = p.Rows[groupsOnPage].ID, p.Rows[:groupsOnPage]
	}
	groups := make([]ops.Group, len(p.Rows))
	for i, g := range p.Rows {
		groups[i] = ops.Group{ID: g.ID, Type: g.Type}
	}
	client := v.newOpsClient()
	offsets := ops.FetchOffsets(v.cluster.ctx, client, groups...)
	if err := ops.ReadLag(v.cluster.ctx, client, offsets...); err == nil {
		for i, g := range offsets {
			if g.Err == nil {
				p.Rows[i].Lag = lagOf(g)
			}
		}
	}
	return v.showPage("groups", "Groups", "groups", p)
}

// committedOffsetRow is a row in the table of a group's committed offsets. The console shows Unread as the lag.
type committedOffsetRow struct {
	ops.Position
	Member string
	Chart  *chart // chart of the lag over time; nil if none has been recorded
}

// lagOf returns the lag that the console shows for a group: the unread records of the partitions with a committed offset.
func lagOf(g *ops.GroupOffsets) (sum int64) {
	for _, p := range g.Positions {
		if p.Committed >= 0 {
			sum += max(p.Unread, 0)
		}
	}
	return sum
}

const (
	positionsShown = 1000 // maximum number of partitions, and of members, on a group's page
	maxMoves       = 5000 // maximum number of offsets that one reset form can change
)

// groupPage is the data for the page about one group.
type groupPage struct {
	ID          string
	State       string
	Type        string
	Assignor    string
	Coordinator int32
	Members     []memberRow
	Positions   []committedOffsetRow
	More        int // number of positions that are not shown
	Lag         int64
	Charts      []chart
	Incomplete  bool     // see overviewPage.Incomplete
	Live        bool     // the browser reloads the page periodically
	Topics      []string // the topics whose committed offsets can be reset
	Reset       resetForm
	Plan        []plannedOffsetChange // what a reset would change
	Planned     bool                  // a preview of a reset was requested
	Moved       int                   // number of offsets that a reset has just changed
	Failure     *displayedError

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
	info, err := v.describe()
	if err != nil {
		return err
	}
	answers := v.queryStats(info, stats.Question{Group: p.ID})
	p.Charts, p.Incomplete, p.Live = answers.charts(), answers.incomplete(), v.r.Method == http.MethodGet
	lags := answers.lagCurves()
	for i := range p.Positions {
		o := &p.Positions[i]
		if curve := lags[o.TopicPartition]; len(curve) > 0 {
			o.Chart = new(chartOf("Lag", curve, 0, answers.interval(), countText))
		}
	}
	return v.showPage("group", "Group "+escapeUnprintable(p.ID), "groups", p)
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
	offsets := ops.FetchOffsets(v.cluster.ctx, client, *g)[0]
	if offsets.Err != nil {
		return nil, groupError(offsets.Err, acl.Describe, id)
	}
	offsets.Positions = slices.DeleteFunc(offsets.Positions, func(o ops.Position) bool { return o.Committed < 0 })
	_ = ops.ReadLag(v.cluster.ctx, client, offsets) // the page shows which offsets are not known

	p := &groupPage{ID: id, State: g.State, Type: g.Type, Assignor: g.Assignor, Coordinator: g.Coordinator.NodeID, Lag: lagOf(offsets), offsets: offsets,
		Reset: resetForm{Topic: v.trimmedFormValue("topic"), To: cmp.Or(v.trimmedFormValue("to"), "earliest"), At: v.trimmedFormValue("at")}}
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
