package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const (
	topicsOnPage     = statsapi.MaxFound - 1
	partitionsOnPage = 200
)

// topicRow is a topic in the list.
type topicRow struct {
	Name       string
	Internal   bool
	Marks      statsapi.Marks
	Partitions int
	Replicas   int // replication factor
	partitionProblems
	Bytes int64
	Rate  int64   // records written per minute; -1: not known
	held  []int32 // the topic's partition numbers, used to request their sizes
}

// partitionProblems counts the partitions of a topic that lack a leader or a replica.
type partitionProblems struct {
	Leaderless int
	Behind     int // number of under-replicated partitions
	Moving     int // number of partitions whose new replicas are catching up; they are not in Behind
}

// count calls isMoving only if it must, because that may cost a request.
func (c *partitionProblems) count(leader int32, lacksReplica bool, isMoving func() bool) {
	switch {
	case leader < 0:
		c.Leaderless++
	case lacksReplica && isMoving():
		c.Moving++
	case lacksReplica:
		c.Behind++
	}
}

// topicsPage is one page of the list of topics.
type topicsPage struct {
	Find  string
	Only  string // "trouble", "internal", "deleted" or ""
	Order tableOrder
	Later bool   // this is not the first page
	Next  string // the address of the next page; empty: there is none
	Rows  []topicRow
	Sizes bool // the user may see the sizes
	Notes []string

	Deleted []deletedTopicRow // in the place of Rows
}

func (v *pageRequest) topicsPage(info *clusterInfo) error {
	order, err := v.readOrder("name", string(statsapi.ByPartitions), string(statsapi.ByReplicas), string(statsapi.ByRate), string(statsapi.BySize))
	if err != nil {
		return err
	}
	p := &topicsPage{Find: v.trimmedFormValue("find"), Only: v.trimmedFormValue("only"), Order: order}
	if p.Only == "deleted" {
		return v.deletedTopicsPage(p)
	}
	search := statsapi.Search{Part: p.Find, Trouble: p.Only == "trouble", Internal: p.Only == "internal"}
	var names []string
	if order.String() == "name" {
		names, err = v.topicsByName(p, search)
	} else {
		names, err = v.topicsInOrder(p, search, info)
	}
	if err != nil {
		return err
	}
	marks, isMoving := v.marksOf(names...), v.movingTest()
	err = ops.WalkPartitions(v.ctx, v.newOpsClient(), slices.Sorted(slices.Values(names)), func(t *kmsg.DescribeTopicPartitionsResponseTopic) {
		if n := len(p.Rows); n == 0 || p.Rows[n-1].Name != *t.Topic {
			p.Rows = append(p.Rows, topicRow{Name: *t.Topic, Internal: t.IsInternal, Marks: marks[*t.Topic], Bytes: -1, Rate: -1})
		}
		p.Rows[len(p.Rows)-1].add(t, isMoving)
	})
	if err != nil {
		return err
	}
	slices.SortFunc(p.Rows, func(a, b topicRow) int { return slices.Index(names, a.Name) - slices.Index(names, b.Name) })
	p.Sizes = v.fillSizes(info, p.Rows) == nil
	v.fillRates(info, p.Rows)
	return v.showPage("topics", "Topics", "topics", p)
}

// topicsByName returns the topics of a page in the default order. Its cost does not grow with the number of topics.
func (v *pageRequest) topicsByName(p *topicsPage, search statsapi.Search) ([]string, error) {
	search.From = v.trimmedFormValue("from")
	p.Later = search.From != ""
	own, err := v.queryLocalStats(statsapi.Question{Search: &search})
	if err != nil {
		return nil, err
	}
	if len(own.Found) <= topicsOnPage {
		return own.Found, nil
	}
	p.Next = "?" + queryOf("find", p.Find, "only", p.Only, "from", own.Found[topicsOnPage])
	return own.Found[:topicsOnPage], nil
}

// topicsInOrder returns the topics of a page in any other order. It asks the brokers for one figure of each topic.
func (v *pageRequest) topicsInOrder(p *topicsPage, search statsapi.Search, info *clusterInfo) ([]string, error) {
	// Every topic has partitions and replicas, so this response has all names.
	by := statsapi.Measure(p.Order.Column)
	search.Measure = statsapi.ByPartitions
	if by == statsapi.ByReplicas {
		search.Measure = by
	}
	own, err := v.queryLocalStats(statsapi.Question{Search: &search})
	if err != nil {
		return nil, err
	}
	names, values := slices.Sorted(maps.Keys(own.Measures)), own.Measures
	if len(names) == statsapi.MaxMeasured {
		p.Notes = append(p.Notes, fmt.Sprintf("Only the first %s topics by name are sorted. Search for a part of a name.", numberText(len(names))))
	}
	if by == statsapi.ByRate || by == statsapi.BySize {
		search.Measure, values = by, map[string]int64{}
		responses := v.queryStats(info, statsapi.Question{Search: &search})
		if local := responses[v.options.NodeID]; local != nil && local.Measures == nil {
			return nil, &deniedError{acl.Describe, acl.Cluster()}
		}
		for _, a := range responses {
			for name, n := range a.Measures {
				values[name] += n
			}
		}
		if len(responses) < len(info.Brokers) {
			p.Notes = append(p.Notes, "Not all brokers have responded. The order follows the figures of the others.")
		}
	}
	sortRows(p.Order, names, func(a, b string) int {
		if p.Order.Column == "name" {
			return strings.Compare(a, b)
		}
		return cmp.Compare(values[a], values[b])
	})
	skip, _ := strconv.Atoi(v.trimmedFormValue("skip"))
	names, next := pageOf(names, skip, topicsOnPage)
	p.Later = skip > 0
	if next > 0 {
		p.Next = "?" + queryOf("find", p.Find, "only", p.Only, "sort", p.Order.String(), "skip", strconv.Itoa(next))
	}
	return names, nil
}

func (t *topicRow) add(part *kmsg.DescribeTopicPartitionsResponseTopic, isMoving func(string, int32) bool) {
	t.Partitions += len(part.Partitions)
	for _, p := range part.Partitions {
		t.Replicas = max(t.Replicas, len(p.Replicas))
		t.count(p.LeaderID, len(p.ISR) < len(p.Replicas), func() bool { return isMoving(t.Name, p.Partition) })
		t.held = append(t.held, p.Partition)
	}
}

// fillRates sets each row's Rate to the topic's write rate in the most recent sample, summed over the brokers.
func (v *pageRequest) fillRates(info *clusterInfo, rows []topicRow) {
	var q statsapi.Question
	for i := range rows {
		q.Rates = append(q.Rates, rows[i].Name)
	}
	all := v.queryStats(info, q)
	sampled := 0
	for _, a := range all {
		if a.Rates != nil {
			sampled++
		}
	}
	isPartial := all.incomplete() || sampled < len(info.liveIDs())
	for i := range rows {
		for _, a := range all {
			if a.Rates != nil {
				rows[i].Rate = max(rows[i].Rate, 0) + a.Rates[rows[i].Name]
			}
		}
		if rows[i].Rate == 0 && isPartial {
			rows[i].Rate = -1
		}
	}
}

// fillSizes sets each row's Bytes to the total size of all replicas of the topic.
func (v *pageRequest) fillSizes(info *clusterInfo, rows []topicRow) error {
	if len(rows) == 0 {
		return nil
	}
	index, asked := map[string]*topicRow{}, kadm.TopicsSet{}
	for i := range rows {
		index[rows[i].Name] = &rows[i]
		asked.Add(rows[i].Name, rows[i].held...)
	}
	dirs, err := v.logDirs(info, asked)
	for name, byBroker := range dirs.ReplicaSizes() {
		if row := index[name.Topic]; row != nil {
			row.Bytes = addSizes(row.Bytes, byBroker)
		}
	}
	return err
}

// addSizes adds the sizes of a partition's replicas to a total, which is -1 as long as no size is known.
func addSizes(total int64, byBroker map[int32]int64) int64 {
	for _, size := range byBroker {
		total = max(total, 0) + size
	}
	return total
}
