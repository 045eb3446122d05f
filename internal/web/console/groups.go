package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/stats"
	"github.com/barnabas-broker/barnabas/protocol"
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
	err = askEach(c, toLive(info, latest(kmsg.NewPtrListGroupsRequest())), func(_ int32, resp *kmsg.ListGroupsResponse) error {
		if err := denied(resp.ErrorCode, nil, acl.Describe, acl.Cluster()); err != nil {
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

func (v *visit) groups() error {
	info, err := v.describe()
	if err != nil {
		return err
	}
	all, err := v.listGroups(info)
	if err != nil && len(all) == 0 {
		return err
	}
	p := &groupsPage{Find: v.value("find"), From: v.r.FormValue("from")}
	find := strings.ToLower(p.Find)
	all = slices.DeleteFunc(all, func(g groupRow) bool { return !strings.Contains(strings.ToLower(g.ID), find) })
	p.Total = len(all)
	at, _ := slices.BinarySearchFunc(all, p.From, func(g groupRow, from string) int { return strings.Compare(g.ID, from) })
	p.Rows = all[at:]
	if len(p.Rows) > groupsOnPage {
		p.Next, p.Rows = p.Rows[groupsOnPage].ID, p.Rows[:groupsOnPage]
	}
	var ids []string
	for _, g := range p.Rows {
		if g.Type != "share" {
			ids = append(ids, g.ID)
		}
	}
	if positions, err := v.positions(ids); err == nil {
		for i := range p.Rows {
			if g, ok := positions[p.Rows[i].ID]; ok && g.err == nil {
				p.Rows[i].Lag = g.lag()
			}
		}
	}
	return v.show("groups", "Groups", "groups", p)
}

// position is a group's committed offset and lag in one partition.
type position struct {
	Topic      string
	Partition  int32
	Committed  int64 // -1 if no offset is committed
	Start, End int64 // the partition's start and end offsets; -1 if unknown
	Lag        int64 // -1: not known
	Member     string
	Chart      *chart // chart of the lag over time; nil if none has been recorded
}

type groupPositions struct {
	coordinator int32
	all         []position // sorted by topic and partition
	err         error
}

func (g *groupPositions) lag() (sum int64) {
	for _, p := range g.all {
		sum += max(p.Lag, 0)
	}
	return sum
}

// positions returns the committed offsets and the lag of each of the groups.
func (c *cluster) positions(groups []string) (map[string]*groupPositions, error) {
	found := map[string]*groupPositions{}
	if len(groups) == 0 {
		return found, nil
	}
	req := latest(kmsg.NewPtrFindCoordinatorRequest())
	req.CoordinatorKeys = groups
	resp, err := ask[*kmsg.FindCoordinatorResponse](c, anyBroker, req)
	if err != nil {
		return nil, err
	}
	parts := map[int32]*kmsg.OffsetFetchRequest{}
	for _, co := range resp.Coordinators {
		found[co.Key] = &groupPositions{coordinator: co.NodeID, err: denied(co.ErrorCode, co.ErrorMessage, acl.Describe, acl.Group(co.Key))}
		if found[co.Key].err != nil {
			continue
		}
		part := parts[co.NodeID]
		if part == nil {
			part = kmsg.NewPtrOffsetFetchRequest()
			part.Version = 9
			parts[co.NodeID] = part
		}
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group, g.MemberEpoch, g.Topics = co.Key, -1, nil
		part.Groups = append(part.Groups, g)
	}
	err = askEach(c, parts, func(_ int32, resp *kmsg.OffsetFetchResponse) error {
		for _, g := range resp.Groups {
			out := found[g.Group]
			if out == nil {
				continue
			}
			out.err = denied(g.ErrorCode, nil, acl.Describe, acl.Group(g.Group))
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					if p.ErrorCode == 0 && p.Offset >= 0 {
						out.all = append(out.all, position{t.Topic, p.Partition, p.Offset, -1, -1, -1, "", nil})
					}
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return found, c.addEnds(found)
}

// addEnds fills in the start offset, end offset and lag of every position of the groups.
func (c *cluster) addEnds(groups map[string]*groupPositions) error {
	wanted := map[protocol.TopicPartition]bool{}
	names := map[string]bool{}
	for _, g := range groups {
		for _, p := range g.all {
			wanted[protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}], names[p.Topic] = true, true
		}
	}
	topics, err := c.topics(slices.Collect(maps.Keys(names)))
	if err != nil {
		return err
	}
	filter := func(topic string, partition int32) bool {
		return wanted[protocol.TopicPartition{Topic: topic, Partition: partition}]
	}
	starts, _ := c.offsets(topics, filter, atStart) // errors are ignored: the affected offsets stay unknown
	ends, _ := c.offsets(topics, filter, atEnd)
	for _, g := range groups {
		slices.SortFunc(g.all, func(a, b position) int {
			return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
		for i := range g.all {
			p := &g.all[i]
			key := protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}
			if start, ok := starts[key]; ok {
				p.Start = start
			}
			if end, ok := ends[key]; ok {
				p.End = end
				if p.Committed >= 0 {
					p.Lag = max(0, end-max(p.Committed, p.Start))
				}
			}
		}
	}
	return nil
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
	Positions   []position
	More        int // number of positions that are not shown
	Lag         int64
	Charts      []chart
	Incomplete  bool     // see overviewPage.Incomplete
	Live        bool     // the browser reloads the page periodically
	Topics      []string // the topics for which the group has committed offsets
	Reset       resetForm
	Plan        []move // what a reset would change
	Planned     bool   // a preview of a reset was requested
	Moved       int    // number of offsets that a reset has just changed
	Failure     *failure
}

type memberRow struct {
	ID, Instance, Client, Host string
	Partitions                 int
}

func (v *visit) group() error {
	p, err := v.groupPage(v.r.FormValue("id"))
	if err != nil {
		return err
	}
	return v.showGroup(p)
}

func (v *visit) showGroup(p *groupPage) error {
	if p.More = len(p.Positions) - positionsShown; p.More > 0 {
		slices.SortStableFunc(p.Positions, func(a, b position) int { return cmp.Compare(b.Lag, a.Lag) })
		p.Positions = p.Positions[:positionsShown]
	}
	p.Members = p.Members[:min(len(p.Members), positionsShown)]
	info, err := v.describe()
	if err != nil {
		return err
	}
	answers := v.recorded(info, stats.Question{Group: p.ID})
	p.Charts, p.Incomplete, p.Live = answers.charts(), answers.incomplete(), v.r.Method == http.MethodGet
	lags := answers.lags()
	for i := range p.Positions {
		o := &p.Positions[i]
		if curve := lags[protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}]; len(curve) > 0 {
			o.Chart = new(chartOf("Lag", curve, 0, answers.interval(), countText))
		}
	}
	return v.show("group", "Group "+visible(p.ID), "groups", p)
}

func (v *visit) groupPage(id string) (*groupPage, error) {
	if id == "" {
		return nil, inputError("the URL does not specify a group")
	}
	all, err := v.positions([]string{id})
	if err != nil {
		return nil, err
	}
	g := all[id]
	if g == nil {
		return nil, protocol.ErrCoordinatorNotAvailable
	}
	if g.err != nil {
		return nil, g.err
	}
	p := &groupPage{ID: id, Coordinator: g.coordinator, Positions: g.all, Lag: g.lag(), Reset: resetForm{Topic: v.value("topic"), To: cmp.Or(v.value("to"), "earliest"), At: v.value("at")}}
	for _, o := range g.all {
		if n := len(p.Topics); n == 0 || p.Topics[n-1] != o.Topic {
			p.Topics = append(p.Topics, o.Topic)
		}
	}
	assigned, err := v.members(p)
	if err != nil {
		return nil, err
	}
	for i := range p.Positions {
		o := &p.Positions[i]
		o.Member = assigned[protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}]
	}
	p.Reset.Command = p.Reset.command(id, false)
	p.Moved, _ = strconv.Atoi(v.value("moved"))
	return p, nil
}

// members adds the state and the members of a group to the page. Each type of group needs a different request. It returns
// the member to which each partition is assigned.
func (v *visit) members(p *groupPage) (assigned map[protocol.TopicPartition]string, err error) {
	assigned = map[protocol.TopicPartition]string{}
	req := latest(kmsg.NewPtrDescribeGroupsRequest())
	req.Groups = []string{p.ID}
	resp, err := ask[*kmsg.DescribeGroupsResponse](v.cluster, p.Coordinator, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Groups) > 0 && protocol.ErrorCode(resp.Groups[0].ErrorCode) != protocol.ErrGroupIDNotFound {
		g := &resp.Groups[0]
		p.State, p.Type, p.Assignor = g.State, "classic", g.Protocol
		for _, m := range g.Members {
			row := memberRow{m.MemberID, text(m.InstanceID), m.ClientID, m.ClientHost, 0}
			var a kmsg.ConsumerMemberAssignment
			if g.ProtocolType == "consumer" && a.ReadFrom(m.MemberAssignment) == nil {
				for _, t := range a.Topics {
					row.Partitions += len(t.Partitions)
					for _, part := range t.Partitions {
						assigned[protocol.TopicPartition{Topic: t.Topic, Partition: part}] = m.MemberID
					}
				}
			}
			p.Members = append(p.Members, row)
		}
		return assigned, denied(g.ErrorCode, g.ErrorMessage, acl.Describe, acl.Group(p.ID))
	}
	if known, err := v.consumerMembers(p, assigned); known || err != nil {
		return assigned, err
	}
	share := latest(kmsg.NewPtrShareGroupDescribeRequest())
	share.GroupIDs = []string{p.ID}
	described, err := ask[*kmsg.ShareGroupDescribeResponse](v.cluster, p.Coordinator, share)
	if err != nil {
		return nil, err
	}
	if len(described.Groups) == 0 || described.Groups[0].ErrorCode != 0 {
		return nil, inputError(fmt.Sprintf("there is no group %s", visible(p.ID)))
	}
	g := &described.Groups[0]
	p.State, p.Type, p.Assignor = g.GroupState, "share", g.Assignor
	for _, m := range g.Members {
		row := memberRow{m.MemberID, "", m.ClientID, m.ClientHost, 0}
		for _, t := range m.Assignment.TopicPartitions {
			row.Partitions += len(t.Partitions)
		}
		p.Members = append(p.Members, row)
	}
	return assigned, nil
}

func (v *visit) consumerMembers(p *groupPage, assigned map[protocol.TopicPartition]string) (known bool, err error) {
	req := latest(kmsg.NewPtrConsumerGroupDescribeRequest())
	req.Groups = []string{p.ID}
	resp, err := ask[*kmsg.ConsumerGroupDescribeResponse](v.cluster, p.Coordinator, req)
	if err != nil || len(resp.Groups) == 0 || resp.Groups[0].ErrorCode != 0 {
		return false, err
	}
	g := &resp.Groups[0]
	p.State, p.Type, p.Assignor = g.State, "consumer", g.AssignorName
	for _, m := range g.Members {
		row := memberRow{m.MemberID, text(m.InstanceID), m.ClientID, m.ClientHost, 0}
		for _, t := range m.Assignment.TopicPartitions {
			row.Partitions += len(t.Partitions)
			for _, part := range t.Partitions {
				assigned[protocol.TopicPartition{Topic: t.Topic, Partition: part}] = m.MemberID
			}
		}
		p.Members = append(p.Members, row)
	}
	return true, nil
}
