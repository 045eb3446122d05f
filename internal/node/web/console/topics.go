package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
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
	Leaderless int
	Behind     int // number of under-replicated partitions
	Moving     int // number of partitions whose new replicas are catching up; they are not in Behind
	Bytes      int64
	Rate       int64   // records written per minute; -1: not known
	held       []int32 // the topic's partition numbers, used to request their sizes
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

func (v *pageRequest) topicsPage() error {
	order, err := v.readOrder("name", string(statsapi.ByPartitions), string(statsapi.ByReplicas), string(statsapi.ByRate), string(statsapi.BySize))
	if err != nil {
		return err
	}
	info, err := v.describe()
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
	err = v.walkTopics(slices.Sorted(slices.Values(names)), func(t *kmsg.DescribeTopicPartitionsResponseTopic) {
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
		switch {
		case p.LeaderID < 0:
			t.Leaderless++
		case len(p.ISR) < len(p.Replicas) && isMoving(t.Name, p.Partition):
			t.Moving++
		case len(p.ISR) < len(p.Replicas):
			t.Behind++
		}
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
	isPartial := all.incomplete() || sampled < len(requestPerLiveBroker(info, &q))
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
	index := map[string]*topicRow{}
	var asked []kmsg.DescribeLogDirsRequestTopic
	for i := range rows {
		index[rows[i].Name] = &rows[i]
		asked = append(asked, kmsg.DescribeLogDirsRequestTopic{Topic: rows[i].Name, Partitions: rows[i].held})
	}
	return v.logDirs(info, asked, func(_ int32, dir *kmsg.DescribeLogDirsResponseDir) {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				if row := index[t.Topic]; row != nil {
					row.Bytes = max(row.Bytes, 0) + p.Size
				}
			}
		}
	})
}

// topicHead is what all tabs of a topic's page begin with.
type topicHead struct {
	Name     string
	Internal bool
	Marks    statsapi.Marks
	Tab      string // "overview", "records", "partitions", "settings" or "acls"

	MayWrite, MayDelete, MayAlter, MayAlterConfigs bool
}

func (v *pageRequest) newTopicHead(t *topicMetadata, tab string) topicHead {
	may := func(op acl.Operation) bool { return v.who.MayQuietly(op, acl.Topic(t.name)) }
	return topicHead{Name: t.name, Internal: t.internal, Marks: v.marksOf(t.name)[t.name], Tab: tab,
		MayWrite: may(acl.Write), MayDelete: may(acl.Delete), MayAlter: may(acl.Alter), MayAlterConfigs: may(acl.AlterConfigs)}
}

// topicPage is the data for the page about one topic.
type topicPage struct {
	topicHead
	Notices    applicationList
	Count      int // number of partitions
	Leaderless int
	Behind     int // number of under-replicated partitions
	Moving     int // number of partitions whose new replicas are catching up; they are not in Behind
	Replicas   int
	Records    ops.Total // end offset minus start offset, summed over the partitions shown
	Bytes      int64     // -1: not known
	Partitions []partitionRow
	Previous   string // first partition of the previous page; empty if there is none
	Next       string
	Charts     []chart
	Incomplete bool // see overviewPage.Incomplete
	Settings   []settingRow
	All        bool // settings with their default value are shown too
	Hidden     []displayedError
	Order      tableOrder // of the partitions of this page
	topicLinks
	Clients *trafficapi.TopicClients // nil if not known

	Retention, CleanupPolicy string // empty if the person may not read the settings

	RemoteBytes   int64
	CheckpointAge string // empty unless the topic is tiered
}

type partitionRow struct {
	Partition  int32
	Leader     int32
	Replicas   []int32
	ISR        []int32
	Start, End int64 // -1: not known
	Bytes      int64 // size of the leader's replica; -1 if unknown

	Rates *trafficapi.Rates // nil if not known
}

// figure returns the value of a column.
func (p *partitionRow) figure(column string) int64 {
	switch column {
	case "leader":
		return int64(p.Leader)
	case "start":
		return p.Start
	case "end":
		return p.End
	case "size":
		return p.Bytes
	}
	return int64(p.Partition)
}

// Missing returns the replicas that are not in sync.
func (p *partitionRow) Missing() []int32 {
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(p.ISR, id) })
}

// serveTopic serves a tab of the topic's page, and requests only what that tab shows. The records have their own route.
func (v *pageRequest) serveTopic() error {
	t, err := v.cluster.topic(v.r.PathValue("topic"))
	if err != nil {
		return err
	}
	p := &topicPage{topicHead: v.newTopicHead(t, cmp.Or(v.trimmedFormValue("tab"), "overview")), Count: len(t.partitions), Bytes: -1}
	switch p.Tab {
	case "overview":
		err = v.addTopicOverview(p, t)
	case "partitions":
		_, _, err = v.addPartitionRows(p, t)
	case "settings":
		v.addTopicSettings(p)
	case "acls":
		v.addTopicACLs(p)
	default:
		err = inputError("the page of a topic has no such tab")
	}
	if err != nil {
		return err
	}
	return v.showPage("topic", t.name, "topics", p)
}

// addTopicOverview adds the figures, the charts and the applications of a topic.
func (v *pageRequest) addTopicOverview(p *topicPage, t *topicMetadata) error {
	isMoving := v.movingTest()
	for _, part := range t.partitions { // all of them, also those beyond the first page
		switch {
		case part.Leader < 0:
			p.Leaderless++
		case len(part.ISR) < len(part.Replicas) && isMoving(t.name, part.Partition):
			p.Moving++
		case len(part.ISR) < len(part.Replicas):
			p.Behind++
		}
	}
	info, responses, err := v.addPartitionRows(p, t)
	if err != nil {
		return err
	}
	p.Charts, p.Incomplete = responses.charts(), responses.incomplete()
	p.Notices = v.noticesAbout(incident.Subject{Topic: p.Name}, responses)
	v.addReaders(info, p, responses)
	v.addTopicSchemas(p)
	v.addRetention(p)
	if err := v.addRemoteSummary(p); err != nil {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
	return nil
}

// addRetention adds the settings that say how long the topic keeps its records, also if they are defaults. The tab of the
// settings explains why they cannot be read.
func (v *pageRequest) addRetention(p *topicPage) {
	if v.checkQuietly(acl.DescribeConfigs, acl.Topic(p.Name)) != nil {
		return
	}
	rows, err := v.settings(topicConfigResource(p.Name), true)
	if err != nil {
		return
	}
	values := map[string]string{}
	for _, row := range rows {
		values[row.Name] = row.Value
	}
	policy := config.SplitCSV(values["cleanup.policy"])
	p.CleanupPolicy = cmp.Or(strings.Join(policy, ", "), "none")
	var limits []string
	if slices.Contains(policy, "delete") {
		// A time beyond the range of a Duration, which is 292 years, is a usual way to say "forever".
		if d, err := time.ParseDuration(values["retention.ms"] + "ms"); err == nil && d >= 0 {
			limits = append(limits, ops.FormatDuration(d))
		}
		if n, err := strconv.ParseInt(values["retention.bytes"], 10, 64); err == nil && n >= 0 {
			limits = append(limits, sizeText(n)+" per partition")
		}
	}
	switch {
	case len(limits) > 0:
		p.Retention = strings.Join(limits, " or ")
	case slices.Contains(policy, "compact"):
		p.Retention = "last value of each key"
	default:
		p.Retention = "unlimited"
	}
}

// addPartitionRows adds one page of partitions, with their sums and their traffic. It returns the brokers and their statistics.
func (v *pageRequest) addPartitionRows(p *topicPage, t *topicMetadata) (info *clusterInfo, responses brokerStats, err error) {
	if p.Order, err = v.readOrder("partition", "leader", "start", "end", "size"); err != nil {
		return nil, nil, err
	}
	from, _ := strconv.Atoi(v.trimmedFormValue("from"))
	from = min(max(from, 0), len(t.partitions))
	to := min(from+partitionsOnPage, len(t.partitions))
	if from > 0 {
		p.Previous = strconv.Itoa(max(0, from-partitionsOnPage))
	}
	if to < len(t.partitions) {
		p.Next = strconv.Itoa(to)
	}
	t.partitions = t.partitions[from:to]
	for _, part := range t.partitions {
		p.Replicas = max(p.Replicas, len(part.Replicas))
		p.Partitions = append(p.Partitions,
			partitionRow{Partition: part.Partition, Leader: part.Leader, Replicas: part.Replicas, ISR: part.ISR, Start: -1, End: -1, Bytes: -1})
	}
	if err := v.addOffsets(p, t); err != nil {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
	if info, err = v.describe(); err != nil {
		return nil, nil, err
	}
	responses = v.queryStats(info, statsapi.Question{Topic: t.name, Readers: t.name})
	if err := v.addSizes(info, p); err != nil {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
	v.addTraffic(p, responses)
	sortRows(p.Order, p.Partitions, func(a, b partitionRow) int { return cmp.Compare(a.figure(p.Order.Column), b.figure(p.Order.Column)) })
	return info, responses, nil
}

// addTopicSettings adds the settings, which need DescribeConfigs on the topic.
func (v *pageRequest) addTopicSettings(p *topicPage) {
	p.All = v.trimmedFormValue("settings") == "all"
	err := v.checkQuietly(acl.DescribeConfigs, acl.Topic(p.Name))
	if err == nil {
		p.Settings, err = v.settings(topicConfigResource(p.Name), p.All)
	}
	if err != nil {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
}

func (v *pageRequest) addOffsets(p *topicPage, t *topicMetadata) error {
	asked := map[string]*topicMetadata{t.name: t}
	start, err := v.offsets(asked, allPartitions, atStart, true)
	if err != nil {
		return err
	}
	end, err := v.offsets(asked, allPartitions, atEnd, true)
	for i := range p.Partitions {
		row := &p.Partitions[i]
		key := protocol.TopicPartition{Topic: t.name, Partition: row.Partition}
		first, known := start[key]
		last, ended := end[key]
		if known && ended {
			row.Start, row.End = first, last
			p.Records.Add(max(0, last-first))
		} else {
			p.Records.Add(-1)
		}
	}
	return err
}

func (v *pageRequest) addSizes(info *clusterInfo, p *topicPage) error {
	index := map[int32]*partitionRow{}
	topic := kmsg.DescribeLogDirsRequestTopic{Topic: p.Name}
	for i := range p.Partitions {
		index[p.Partitions[i].Partition] = &p.Partitions[i]
		topic.Partitions = append(topic.Partitions, p.Partitions[i].Partition)
	}
	total := int64(-1) // until a broker reports a replica
	err := v.logDirs(info, []kmsg.DescribeLogDirsRequestTopic{topic}, func(broker int32, dir *kmsg.DescribeLogDirsResponseDir) {
		for _, t := range dir.Topics {
			for _, replica := range t.Partitions {
				total = max(total, 0) + replica.Size
				if row := index[replica.Partition]; row != nil && row.Leader == broker {
					row.Bytes = replica.Size
				}
			}
		}
	})
	if isDenied(err) {
		return err
	}
	p.Bytes = total
	return err
}

// newTopicForm is the form that creates a topic.
type newTopicForm struct {
	Name       string
	Partitions string
	Replicas   string
	Settings   string // key=value, one a line
	Command    suggest.Line
	Failure    *displayedError
}

func (v *pageRequest) showNewTopicForm() error {
	f := v.readNewTopicForm()
	return v.showPage("new-topic", "New topic", "topics", f)
}

func (v *pageRequest) readNewTopicForm() *newTopicForm {
	f := &newTopicForm{Name: v.trimmedFormValue("name"), Partitions: v.trimmedFormValue("partitions"),
		Replicas: v.trimmedFormValue("replicas"), Settings: normalizeLineEnds(v.r.FormValue("settings"))}
	var words []string
	if f.Partitions != "" {
		words = append(words, "-p", f.Partitions)
	}
	if f.Replicas != "" {
		words = append(words, "-r", f.Replicas)
	}
	for _, line := range settingLines(f.Settings) {
		words = append(words, "-c", line)
	}
	f.Command = suggest.Unlogged("barnabas topic create %s %s", cmp.Or(f.Name, "NAME"), suggest.Options(words))
	return f
}

// normalizeLineEnds converts the CR LF line ends that browsers send in form fields to LF.
func normalizeLineEnds(s string) string { return strings.ReplaceAll(s, "\r\n", "\n") }

func (v *pageRequest) submitNewTopicForm() error {
	f := v.readNewTopicForm()
	if v.serveCommandIfRequested(f.Command) {
		return nil
	}
	if err := v.createTopic(f); err != nil {
		f.Failure = v.toDisplayedError(err)
		return v.showPage("new-topic", "New topic", "topics", f)
	}
	return v.succeed("Created topic "+f.Name+".", "/topics/"+f.Name)
}

func (v *pageRequest) createTopic(f *newTopicForm) error {
	t := &ops.NewTopic{Name: f.Name, Partitions: -1, Replicas: -1}
	if f.Name == "" {
		return inputError("the topic needs a name")
	}
	if f.Partitions != "" {
		n, err := strconv.ParseInt(f.Partitions, 10, 32)
		if err != nil || n < 1 {
			return inputError(fmt.Sprintf("%s is not a valid number of partitions", f.Partitions))
		}
		t.Partitions = int32(n)
	}
	if f.Replicas != "" {
		n, err := strconv.ParseInt(f.Replicas, 10, 16)
		if err != nil || n < 1 {
			return inputError(fmt.Sprintf("%s is not a valid number of replicas", f.Replicas))
		}
		t.Replicas = int16(n)
	}
	for _, line := range formLines(f.Settings) {
		name, value, err := parseSetting(line)
		if err != nil {
			return err
		}
		t.Configs = append(t.Configs, [2]string{name, *value})
	}
	_, err := ops.PlanTopicCreation([]*ops.NewTopic{t}, false).Execute(v.ctx, v.newOpsClient(), ops.Unconfirmed)
	return opsError(err, acl.Create, acl.Topic(f.Name))
}
