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
	Sampled bool            // the history has chosen the groups of the page
	Missing []int32         // the brokers whose groups are not listed
	Failure *displayedError // why other groups are not listed
}

// listGroups returns the groups that the person may see, sorted by id, and the brokers that have sent no list.
func (c *cluster) listGroups(info *clusterInfo) (all []groupRow, missing []int32) {
	bounded, end := c.withShortTimeout()
	defer end()
	listed, errs := ops.ListGroups(bounded.ctx, bounded.newOpsClient(), nil, nil)
	for _, g := range listed {
		all = append(all, groupRow{ID: g.ID, State: g.State, Type: cmp.Or(g.Type, ops.ClassicGroup), Members: -1})
	}
	for _, err := range errs {
		if failed, ok := errors.AsType[*ops.BrokerError](err); ok {
			missing = append(missing, failed.Broker)
			c.noteFailure(info, failed.Broker, failed.Err)
		}
	}
	slices.Sort(missing)
	return all, missing
}

// mayDescribeTopic is for the topics that a group reads. The person has not named them, so a request for one must not be denied.
func (c *cluster) mayDescribeTopic(name string) bool {
	return c.who.MayQuietly(acl.Describe, acl.Topic(name))
}

// mayDescribeGroup is for the groups of a list. Describe on the cluster lists all groups, but allows no request for one.
func (c *cluster) mayDescribeGroup(id string) bool {
	return c.who.MayQuietly(acl.Describe, acl.Group(id))
}

func (v *pageRequest) groupsPage(info *clusterInfo) error {
	all, missing := v.listGroups(info)
	p := &groupsPage{Find: v.trimmedFormValue("find"), Missing: missing}
	if len(info.liveIDs()) < len(info.Brokers) {
		if err := ops.CheckCoordinators(v.ctx, v.newOpsClient()); err != nil {
			p.Failure = &displayedError{Text: toSentence(incident.Reason(err))}
		}
	}
	var err error
	if p.Order, err = v.readOrder("name", "state", "type", "lag", "time"); err != nil {
		return err
	}
	all = keepMatches(all, p.Find, func(g groupRow) string { return g.ID })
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
			all[i].Lag.Lag.Add(sampled[all[i].ID].Lag)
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
		return cmp.Compare(a.Lag.Lag.Value(), b.Lag.Lag.Value())
	}
	return strings.Compare(a.ID, b.ID)
}

// fillLags sets the lag and the topics of each row. If topic is not empty, only that topic counts.
func (v *pageRequest) fillLags(rows []groupRow, topic string) {
	var groups []ops.Group
	var asked []*groupRow
	for i, g := range rows {
		if v.mayDescribeGroup(g.ID) {
			groups, asked = append(groups, ops.Group{ID: g.ID, Type: g.Type}), append(asked, &rows[i])
		}
	}
	var scope ops.LagScope
	if topic != "" {
		scope.HasTopic = func(name string) bool { return name == topic }
	}
	lags, _ := ops.ReadLags(v.ctx, v.newOpsClient(), scope, groups...) // the page shows which figures are not known
	for i, g := range lags {
		asked[i].Lag = g.Totals()
		asked[i].Topics, asked[i].MoreTopics = firstOf(g.Topics(), topicsOfGroup)
	}
}

// fillMembers sets the number of members of each row. An empty group needs no request.
func (v *pageRequest) fillMembers(rows []groupRow) {
	client := v.newOpsClient()
	for i := range rows {
		if rows[i].State == "Empty" {
			rows[i].Members = 0
		} else if v.mayDescribeGroup(rows[i].ID) {
			if g, err := ops.DescribeGroup(v.cluster.ctx, client, rows[i].ID); err == nil {
				rows[i].Members = len(g.Members)
			}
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

// committedOffsetRow is a row in the table of a group's committed offsets.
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
	MayDelete   bool
	IsHidden    bool // the broker hides the state and the members
	Positions   []committedOffsetRow
	Order       tableOrder // of Positions
	More        int        // number of positions that are not shown
	Lag         ops.LagTotals
	Charts      []chart
	Incomplete  bool     // see overviewPage.Incomplete
	Live        bool     // the browser reloads the page periodically
	Topics      []string // that the form of a reset offers
	Reset       resetForm
	Plan        *resetPreview
	Failure     *displayedError
	History     ops.GroupHistory // the newest change first

	offsets *ops.GroupOffsets // also those that are not shown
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
		slices.SortStableFunc(p.Positions, func(a, b committedOffsetRow) int { return comparePositions("lag", &b.Position, &a.Position) })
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
	p.History = ops.ReadGroupHistory(v.cluster.ctx, ops.AtBroker(v.newOpsClient(), p.Coordinator), p.ID)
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
		return cmp.Compare(max(a.Lag, a.Unread), max(b.Lag, b.Unread)) // without a commit, only Unread is known
	}
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// describeGroup returns a group whose State is empty if the broker hides it, and the members too.
func (v *pageRequest) describeGroup(id string) (*ops.Group, error) {
	if id == "" {
		return nil, inputError("the URL does not specify a group")
	}
	g, err := ops.DescribeGroup(v.ctx, v.newOpsClient(), id)
	switch {
	case g != nil:
		return g, nil
	case errors.Is(err, kerr.GroupIDNotFound):
		return nil, inputError(fmt.Sprintf("there is no group %s", escapeUnprintable(id)))
	}
	return nil, groupError(err, acl.Describe, id)
}

func (v *pageRequest) groupPage(id string) (*groupPage, error) {
	g, err := v.describeGroup(id)
	if err != nil {
		return nil, err
	}
	// The page shows which offsets are not known.
	lags, _ := ops.ReadLags(v.ctx, v.newOpsClient(), ops.LagScope{HasTopic: v.mayDescribeTopic, WholeTopics: true}, *g)
	offsets := lags[0]
	if offsets.Err != nil {
		return nil, groupError(offsets.Err, acl.Describe, id)
	}
	p := &groupPage{ID: id, State: g.State, IsHidden: g.State == "", Type: g.Type, Assignor: g.Assignor, Coordinator: g.Coordinator.NodeID,
		Lag: offsets.Totals(), Topics: offsets.Topics(), offsets: offsets, Reset: v.readResetForm(), MayDelete: v.who.MayQuietly(acl.Delete, acl.Group(id))}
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
	}
	p.Reset.Command = p.Reset.commandLine(id, false)
	return p, nil
}
