package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kerr"
)

// brokerStatus is a broker in the output of cluster status.
type brokerStatus struct {
	ID       int32  `json:"id"`
	Address  string `json:"address,omitempty"`
	Rack     string `json:"rack,omitempty"`
	State    string `json:"state"`    // serving, offline or unknown
	Metadata string `json:"metadata"` // role in the quorum: leader, voter, behind, or "" for a non-voter
	Leads    int    `json:"leads"`
	Replicas int    `json:"replicas"`
	InSync   int    `json:"inSync"`
	Drained  bool   `json:"drained,omitempty"` // emptied by `cluster drain`
}

// clusterStatus is the output of cluster status.
type clusterStatus struct {
	ClusterID       string         `json:"clusterId"`
	Healthy         bool           `json:"healthy"`
	Problems        []string       `json:"problems"`
	Notices         []string       `json:"notices,omitempty"` // worth knowing, but the cluster is healthy with them
	Partitions      int            `json:"partitions"`
	Leaderless      int            `json:"leaderless"`
	UnderMinISR     int            `json:"underMinIsr"`
	UnderReplicated int            `json:"underReplicated"`
	Moving          int            `json:"moving"`
	Brokers         []brokerStatus `json:"brokers"`
	// Controllers are the voters that are not brokers.
	Controllers []brokerStatus `json:"controllers,omitempty"`
	// Drained also has the ids that Brokers lacks: ZooKeeper forgets a broker that has stopped without replicas.
	Drained []int32 `json:"drained,omitempty"`
	// Incidents contains the same information as Problems and Notices, as structured fields instead of sentences.
	Incidents []incident.Incident `json:"incidents"`

	// Notices mixes notices about the cluster with notices about applications. The text output shows the second kind in a shorter form, so
	// these two fields keep them apart.
	clusterNotices []string
	applications   []incident.Application
	columns        int
}

// summarizeCluster summarizes the state of the cluster and lists its problems.
// own are the incidents that the command has found itself.
func summarizeCluster(s *ops.State, own ...incident.Incident) clusterStatus {
	out := clusterStatus{ClusterID: s.ID, Partitions: len(s.Partitions), Problems: []string{}, Brokers: []brokerStatus{}, Drained: s.Drained,
		columns: defaultColumns}
	leads, replicas, inSync := map[int32]int{}, map[int32]int{}, map[int32]int{}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		leads[p.Leader]++
		for _, id := range slices.Concat(p.Replicas, ops.Without(p.Origin, p.Replicas)) { // a replica that is to leave counts until it has left
			replicas[id]++
		}
		for _, id := range p.ISR {
			inSync[id]++
		}
		if p.Moving {
			out.Moving++
		}
	}
	seen := s.Symptoms()
	out.Leaderless = seen.Leaderless.Count
	out.UnderMinISR = seen.UnderMinISR.Count
	out.UnderReplicated = seen.Behind.Count
	for _, b := range s.Brokers {
		state := "serving"
		if !b.Live {
			state = "offline"
		}
		if b.Address == "" {
			state = "unknown"
		}
		out.Brokers = append(out.Brokers, brokerStatus{ID: b.ID, Address: b.Address, Rack: b.Rack, State: state,
			Metadata: s.Quorum.Role(b.ID), Leads: leads[b.ID], Replicas: replicas[b.ID], InSync: inSync[b.ID], Drained: slices.Contains(s.Drained, b.ID)})
	}
	if q := s.Quorum; q != nil {
		for _, v := range q.Voters {
			if s.Broker(v.ID) == nil {
				out.Controllers = append(out.Controllers, brokerStatus{ID: v.ID, State: "controller", Metadata: q.Role(v.ID)})
			}
		}
	}
	if s.MinISRErr != nil {
		out.Notices = append(out.Notices, "Some topics were not compared with their min.insync.replicas: that needs DescribeConfigs on them")
	}
	if errors.Is(s.IncidentsErr, kerr.ClusterAuthorizationFailed) {
		out.Notices = append(out.Notices, "Disks and the controller's progress were not checked: that needs DescribeConfigs on the cluster")
	} else if s.IncidentsErr != nil {
		own = append(own, unchecked("No broker has reported on its disks and the controller's progress", s.IncidentsErr))
	}
	out.Incidents = append([]incident.Incident{}, ops.Problems(slices.Concat(s.Incidents, own), seen)...)
	applications, ofCluster := incident.ByApplication(out.Incidents)
	for _, problem := range incident.Combine(ofCluster) {
		if problem.First.IsNotice() {
			out.Notices = append(out.Notices, describeProblem(problem))
			continue
		}
		out.Problems = append(out.Problems, describeProblem(problem))
	}
	if s.ReassignmentRate > 0 {
		out.Notices = append(out.Notices,
			fmt.Sprintf("In reassignments each broker copies at most %s per second. %s removes the limit",
				formatSize(s.ReassignmentRate), suggest.Command("barnabas config delete cluster %s", ops.ReassignmentRateKey)))
	}
	out.clusterNotices, out.applications = slices.Clone(out.Notices), applications
	for _, a := range applications {
		for _, i := range a.Notices {
			out.Notices = append(out.Notices, i.Text()+". To do: "+i.Advice)
		}
	}
	out.Healthy = len(out.Problems) == 0
	return out
}

// isSettled reports whether the cluster is healthy, and no reassignment is in progress.
func (s *clusterStatus) isSettled() bool { return s.Healthy && s.Moving == 0 }

// isAvailable reports whether no node, leader or replica is missing, and no reassignment is in progress. Unlike isSettled, it ignores the
// other incidents, which need an operator and do not end by waiting.
func (s *clusterStatus) isAvailable() bool {
	return s.Moving == 0 && !slices.ContainsFunc(s.Incidents, func(i incident.Incident) bool { return i.Row().IsAboutAvailability })
}

// unchecked describes a part of the status that the command could not get.
func unchecked(headline string, err error) incident.Incident {
	return incident.Incident{Kind: incident.KindUnchecked, Headline: headline, Detail: incident.Reason(err),
		Advice: "check that this machine reaches the advertised address of each broker"}
}

func clusterStatusCommand() *command {
	var wait time.Duration
	var brokers int32
	var onlyAvailable bool
	return &command{
		name: "status", summary: "Show the health of brokers, partitions and the metadata quorum",
		flags: func(f *cmdline.FlagSet) {
			f.Duration(&wait, "wait", 'w', "DURATION", "wait up to this long for a healthy cluster with no reassignments; exit code 4 on timeout")
			f.Bool(&onlyAvailable, "available", 0, "wait only for nodes, leaders and replicas, and not for incidents that need an operator")
			f.Int32(&brokers, "brokers", 0, "N", "expected number of brokers; reports brokers that have never started")
		},
		run: func(e *env, _ []string) error {
			if onlyAvailable && wait == 0 {
				return cmdline.Usagef("--available needs --wait")
			}
			var status clusterStatus
			isDone := status.isSettled
			if onlyAvailable {
				isDone = status.isAvailable
			}
			err := e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
				s, err := a.Cluster().StateToShow(ctx)
				if err != nil {
					return false, err
				}
				var own []incident.Incident
				if err := a.Cluster().FindOffline(ctx, s); err != nil {
					own = append(own, unchecked("Offline partitions may be missing here", err))
				}
				if known := len(s.Brokers); known < int(brokers) {
					own = append(own, incident.Incident{Kind: incident.KindBroker, Advice: "start the others; their logs say why they do not join",
						Headline: fmt.Sprintf("%d of %s joined the cluster", known, ops.FormatCount(int(brokers), "broker"))})
				}
				status = summarizeCluster(s, own...)
				return isDone(), nil
			})
			if err != nil {
				return err
			}
			status.columns = columnsOf(e.Stdout)
			return e.showVerdict(status, status.writeTo, wait != 0 && !isDone())
		},
	}
}

func (s *clusterStatus) writeTo(w io.Writer) {
	verdict := "healthy"
	if !s.Healthy {
		verdict = ops.FormatCount(len(s.Problems), "problem")
	}
	fmt.Fprintf(w, "cluster %s  %s  %s, %d being reassigned\n", session.EscapeControls(s.ClusterID), verdict, ops.FormatCount(s.Partitions, "partition"), s.Moving)
	printEach(w, "  ", slices.Concat(s.Problems, s.clusterNotices))
	writeApplications(w, s.applications, time.Now(), s.columns)
	fmt.Fprintln(w)
	t := newTable(">BROKER", "ADDRESS", "RACK", "STATE", "METADATA", ">LEADS", ">REPLICAS", ">IN SYNC")
	for _, b := range s.Brokers {
		state := b.State + textIf(b.Drained, ", drained")
		t.addRow(formatNumber(b.ID), session.TextOrDash(b.Address), session.TextOrDash(b.Rack), state,
			session.TextOrDash(b.Metadata), formatNumber(b.Leads), formatNumber(b.Replicas), formatNumber(b.InSync))
	}
	for _, c := range s.Controllers {
		t.addRow(formatNumber(c.ID), "-", "-", c.State, c.Metadata, "-", "-", "-")
	}
	t.writeTo(w)
}
