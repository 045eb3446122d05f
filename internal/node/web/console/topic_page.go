package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/protocol"
)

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
	Notices applicationList
	Count   int // number of partitions
	partitionProblems
	Replicas   int
	Offsets    ops.Total // end offset minus start offset, summed over the partitions shown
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
	return ops.Without(p.Replicas, p.ISR)
}

// serveTopic serves a tab of the topic's page, and requests only what that tab shows. The records have their own route.
func (v *pageRequest) serveTopic(t *topicMetadata) (err error) {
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
		p.count(part.Leader, len(part.ISR) < len(part.Replicas), func() bool { return isMoving(t.name, part.Partition) })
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
	v.noteHidden(&p.Hidden, v.addRemoteSummary(p))
	return nil
}

// addRetention adds the settings that say how long the topic keeps its records, also if they are defaults. The tab of the
// settings explains why they cannot be read.
func (v *pageRequest) addRetention(p *topicPage) {
	if v.checkQuietly(acl.DescribeConfigs, acl.Topic(p.Name)) != nil {
		return
	}
	values, err := ops.ReadSettings(v.ctx, v.newOpsClient(), kmsg.ConfigResourceTypeTopic, p.Name)
	if err != nil {
		return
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
	v.noteHidden(&p.Hidden, v.addOffsets(p, t))
	if info, err = v.describe(); err != nil {
		return nil, nil, err
	}
	responses = v.queryStats(info, statsapi.Question{Topic: t.name, Readers: t.name})
	v.noteHidden(&p.Hidden, v.addPartitionSizes(info, p))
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
	v.noteHidden(&p.Hidden, err)
}

// addOffsets adds the offsets of the partitions in t, and returns the first error.
func (v *pageRequest) addOffsets(p *topicPage, t *topicMetadata) (err error) {
	var names []protocol.TopicPartition
	for _, row := range p.Partitions {
		names = append(names, protocol.TopicPartition{Topic: t.name, Partition: row.Partition})
	}
	client := ops.ForLag(v.newOpsClient(t))
	starts, ends := ops.ListOffsets(v.ctx, client, names, ops.EarliestOffset), ops.ListOffsets(v.ctx, client, names, ops.LatestOffset)
	for i, name := range names {
		if failure := cmp.Or(starts[name].Err, ends[name].Err); failure != nil {
			p.Offsets.Add(-1)
			err = cmp.Or(err, offsetError(failure, t.name))
			continue
		}
		row := &p.Partitions[i]
		row.Start, row.End = starts[name].Offset, ends[name].Offset
		p.Offsets.Add(max(0, row.End-row.Start))
	}
	return err
}

func (v *pageRequest) addPartitionSizes(info *clusterInfo, p *topicPage) error {
	asked := kadm.TopicsSet{}
	for _, row := range p.Partitions {
		asked.Add(p.Name, row.Partition)
	}
	dirs, err := v.logDirs(info, asked)
	sizes := dirs.ReplicaSizes()
	for i := range p.Partitions {
		row := &p.Partitions[i]
		byBroker := sizes[protocol.TopicPartition{Topic: p.Name, Partition: row.Partition}]
		p.Bytes = addSizes(p.Bytes, byBroker)
		if size, isKnown := byBroker[row.Leader]; isKnown {
			row.Bytes = size
		}
	}
	return err
}
