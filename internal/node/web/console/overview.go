package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// clusterProblem is a current problem of the cluster, with advice on how to fix it.
type clusterProblem struct {
	Severe   bool    // clients are rejected or records are at risk
	IsNotice bool    // the cluster is healthy with it
	Text     string  // a sentence that says what is wrong, without its full stop
	Brokers  []int32 // that have the problem; none for a problem of the whole cluster
	Details  []incident.Detail
	Help     string // a sentence that says what to do, with commands in backticks
	Link     string // URL of the page that shows the problem
}

// overviewPage is the data for the overview page: the state of the cluster, limited to what the user may see.
type overviewPage struct {
	Cluster      *clusterInfo
	Troubles     []clusterProblem // they come before the figures of the cluster
	Notices      []clusterProblem // these and the applications come after them, so that the first screen shows the cluster
	Applications applicationList
	Live         int
	Topics       int // as in the list of topics
	Internal     int // topics
	Partitions   int
	Groups       ops.Total
	Behind       []statsapi.GroupLag // the groups with the most lag in the last sample
	Disks        []disk
	Charts       []chart          // empty until the brokers have taken their first sample of the metrics
	Incomplete   bool             // some data is missing from the charts because a broker's metric history was full
	Hidden       []displayedError // one error for each part of the page that the user may not see
}

// groupsOnOverview is the number of groups that the overview names as furthest behind.
const groupsOnOverview = 5

// disk is a data directory of a broker.
type disk struct {
	Broker      int32
	Dir         string
	Total, Free int64 // bytes; -1: not known
	Err         string
}

// Used returns the part of the disk in use, in percent.
func (d *disk) Used() int {
	if d.Total <= 0 {
		return 0
	}
	return int((d.Total - d.Free) * 100 / d.Total)
}

func (v *pageRequest) overviewPage(info *clusterInfo) error {
	o := &overviewPage{Cluster: info}
	if err := v.findProblems(o); err != nil {
		return err
	}
	disks, err := v.disks(info)
	o.Disks = disks
	if isDenied(err) {
		v.noteHidden(&o.Hidden, err)
	} else if err != nil {
		o.Troubles = append(o.Troubles, clusterProblem{Text: "The disks of some brokers are not known", Details: []incident.Detail{{Text: incident.Reason(err)}},
			Help: "`barnabas cluster status` shows which brokers run.", Link: "/brokers"})
	}
	groups, missing := v.listGroups(info)
	o.Groups.Add(int64(len(groups)))
	if len(missing) > 0 {
		o.Groups.Add(-1)
	}
	responses := v.queryStats(info, statsapi.Question{Totals: true, Broker: true, Lags: groupsOnOverview})
	o.Behind, _ = firstOf(responses.groupLags(), groupsOnOverview)
	o.Charts, o.Incomplete = responses.appendLatencyChart(responses.charts()), responses.incomplete()
	return v.showPage("overview", "Overview", "overview", o)
}

// findProblems adds the open incidents to o, and counts the brokers, topics and partitions. A user who may not see an incident
// still gets its symptoms in the topics that the user may see.
func (v *pageRequest) findProblems(o *overviewPage) error {
	a, err := v.queryLocalStats(statsapi.Question{Census: true})
	if err != nil {
		return err
	}
	o.Topics, o.Internal, o.Partitions = a.Census.Topics, a.Census.Internal, a.Census.Partitions
	reported, unreported, denied := v.askIncidents(o.Cluster)
	if denied {
		v.noteHidden(&o.Hidden, &deniedError{acl.DescribeConfigs, acl.Cluster()})
	}
	tallyOf := func(c statsapi.ProblemCount) ops.PartitionTally {
		return ops.TallyOf(c.Count, c.First.Topic, c.First.Partition)
	}
	seen := ops.Symptoms{NoQuorum: v.options.IsQuorumLost(), Leaderless: tallyOf(a.Census.Leaderless), Behind: tallyOf(a.Census.Behind),
		Unreported: unreported}
	for _, b := range o.Cluster.Brokers {
		if !b.Live {
			seen.Down = append(seen.Down, b.ID)
		}
	}
	o.Live = len(o.Cluster.liveIDs())
	applications, ofCluster := incident.ByApplication(ops.Problems(reported, seen))
	o.Applications = v.listApplications(applications, incident.Subject{})
	for _, p := range problemsOf(ofCluster) {
		if p.IsNotice {
			o.Notices = append(o.Notices, p)
		} else {
			o.Troubles = append(o.Troubles, p)
		}
	}
	return nil
}

// disks asks all brokers for their data directories.
func (c *cluster) disks(info *clusterInfo) (all []disk, err error) {
	dirs, err := c.logDirs(info, kadm.TopicsSet{})
	for id := range dirs {
		for _, dir := range dirs[id] {
			d := disk{Broker: id, Dir: dir.Dir, Total: dir.TotalBytes, Free: dir.UsableBytes}
			if dir.ErrorCode != 0 {
				d.Err = protocol.ErrorCode(dir.ErrorCode).Error()
			}
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b disk) int {
		return cmp.Or(cmp.Compare(a.Broker, b.Broker), strings.Compare(a.Dir, b.Dir))
	})
	return all, err
}

// logDirs is [ops.ReadLogDirs] for the live brokers. With an error, it returns the directories of those that have responded.
func (c *cluster) logDirs(info *clusterInfo, partitions kadm.TopicsSet) (ops.LogDirs, error) {
	if err := c.checkQuietly(acl.Describe, acl.Cluster()); err != nil {
		return nil, err
	}
	dirs, unreported := ops.ReadLogDirs(c.ctx, c.newOpsClient(), info.liveIDs(), partitions)
	return dirs, opsError(unreported.Err(), acl.Describe, acl.Cluster())
}
