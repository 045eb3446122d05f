package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/stats"
	"github.com/barnabas-broker/barnabas/protocol"
)

// diskNearlyFull is the disk usage, in percent, at which the overview starts to warn.
const diskNearlyFull = 85

// clusterProblem is a current problem of the cluster, with advice on how to fix it.
type clusterProblem struct {
	Severe  bool   // clients are refused or records are at risk
	Text    string // a sentence that says what is wrong
	Help    string // a sentence that says what to do
	Command string // a command that shows details or fixes the problem
	Link    string // URL of the page that shows the problem
}

// overviewPage is the data for the overview page: the state of the cluster, limited to what the user may see.
type overviewPage struct {
	Cluster    *clusterInfo
	Troubles   []clusterProblem
	Live       int
	Topics     int
	Partitions int
	Groups     int // -1: not known
	Disks      []disk
	Charts     []chart   // empty until the brokers have taken their first sample of the metrics
	Incomplete bool      // some data is missing from the charts because a broker's metric history was full
	Hidden     []failure // one error for each part of the page that the user may not see
}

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

func (v *pageRequest) overviewPage() error {
	info, err := v.describe()
	if err != nil {
		return err
	}
	o := &overviewPage{Cluster: info, Groups: -1}
	for _, b := range info.Brokers {
		if !b.Away {
			o.Live++
			continue
		}
		o.Troubles = append(o.Troubles, clusterProblem{true, fmt.Sprintf("Broker %d is down.", b.ID),
			"Its log says why it stopped. Start it again on its machine.", "systemctl start barnabas", "/brokers"})
	}
	if err := v.findPartitionTroubles(o); err != nil {
		return err
	}
	disks, err := v.disks(info)
	if o.Disks = disks; isDenied(err) {
		o.Hidden = append(o.Hidden, *v.problemOf(err))
	} else if err != nil {
		o.Troubles = append(o.Troubles, clusterProblem{true, toSentence(err.Error()), "The disks of this broker are not known.", "barnabas cluster status", "/brokers"})
	}
	o.Troubles = append(o.Troubles, diskTroubles(disks)...)
	if groups, err := v.listGroups(info); err == nil {
		o.Groups = len(groups)
	}
	answers := v.queryStats(info, stats.Question{Totals: true, Broker: true})
	o.Charts, o.Incomplete = answers.charts(), answers.incomplete()
	o.Troubles = append(o.Troubles, certificateTroubles(answers.certificates(time.Now()))...)
	slices.SortStableFunc(o.Troubles, func(a, b clusterProblem) int {
		switch {
		case a.Severe == b.Severe:
			return 0
		case a.Severe:
			return -1
		}
		return 1
	})
	return v.showPage("overview", "Overview", "overview", o)
}

func tallyText(t stats.ProblemCount, what string) string {
	if t.Count == 1 {
		return fmt.Sprintf("Partition %s-%d %s.", t.First.Topic, t.First.Partition, what)
	}
	return fmt.Sprintf("%s partitions, %s-%d among them, %s.", numberText(t.Count), t.First.Topic, t.First.Partition, what)
}

// findPartitionTroubles counts the topics and partitions that the user may see, and adds warnings about leaderless and
// under-replicated partitions to o.
func (v *pageRequest) findPartitionTroubles(o *overviewPage) error {
	a, err := v.askOwn(stats.Question{Census: true})
	if err != nil {
		return err
	}
	o.Topics, o.Partitions = a.Census.Topics, a.Census.Partitions
	if a.Census.Leaderless.Count > 0 {
		o.Troubles = append(o.Troubles, clusterProblem{true, tallyText(a.Census.Leaderless, "cannot be read or written: there is no leader"),
			"Start the brokers that have the replicas.", "barnabas topic describe --unavailable", "/topics?only=trouble"})
	}
	if a.Census.Behind.Count > 0 {
		o.Troubles = append(o.Troubles, clusterProblem{false, tallyText(a.Census.Behind, "may be at risk: under-replicated (some replicas are not in sync)"),
			"This resolves itself once all brokers are running and their disks have free space.", "barnabas topic describe --under-replicated", "/topics?only=trouble"})
	}
	return nil
}

func diskTroubles(disks []disk) (found []clusterProblem) {
	for i := range disks {
		d := &disks[i]
		where := fmt.Sprintf("%s of broker %d", d.Dir, d.Broker)
		switch {
		case d.Err != "":
			found = append(found, clusterProblem{true, fmt.Sprintf("The data directory %s has failed: %s.", where, d.Err), "Replace the disk, then start the broker again.", "barnabas cluster status", "/brokers"})
		case d.Total > 0 && d.Used() >= diskNearlyFull:
			found = append(found, clusterProblem{d.Used() >= 97, fmt.Sprintf("The disk with %s is %d%% full: %s are free.", where, d.Used(), sizeText(d.Free)),
				"Keep the records of large topics for a shorter time.", "barnabas config set topic TOPIC retention.ms=1d", "/brokers"})
		}
	}
	return found
}

// disks asks all brokers for their data directories.
func (c *cluster) disks(info *clusterInfo) (all []disk, err error) {
	err = c.logDirs(info, []kmsg.DescribeLogDirsRequestTopic{}, func(id int32, dir *kmsg.DescribeLogDirsResponseDir) {
		d := disk{Broker: id, Dir: dir.Dir, Total: dir.TotalBytes, Free: dir.UsableBytes}
		if dir.ErrorCode != 0 {
			d.Err = protocol.ErrorCode(dir.ErrorCode).Error()
		}
		all = append(all, d)
	})
	slices.SortFunc(all, func(a, b disk) int {
		return cmp.Or(cmp.Compare(a.Broker, b.Broker), strings.Compare(a.Dir, b.Dir))
	})
	return all, err
}

// logDirs asks all brokers for their data directories, including the replicas of the given topics. It calls take for each
// directory; the calls never overlap.
func (c *cluster) logDirs(info *clusterInfo, topics []kmsg.DescribeLogDirsRequestTopic, take func(broker int32, dir *kmsg.DescribeLogDirsResponseDir)) error {
	req := withLatestVersion(kmsg.NewPtrDescribeLogDirsRequest())
	req.Topics = topics
	err := askEach(c, toLive(info, req), func(id int32, resp *kmsg.DescribeLogDirsResponse) error {
		if err := responseError(resp.ErrorCode, nil, acl.Describe, acl.Cluster()); err != nil {
			return err
		}
		for i := range resp.Dirs {
			take(id, &resp.Dirs[i])
		}
		return nil
	})
	if isDenied(err) {
		return &deniedError{acl.Describe, acl.Cluster()} // report the denial once, not once per broker
	}
	return err
}
