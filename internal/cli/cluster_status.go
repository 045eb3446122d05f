package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/ops"
)

// brokerStatus is a broker in the output of cluster status.
type brokerStatus struct {
	ID       int32  `json:"id"`
	Address  string `json:"address,omitempty"`
	Rack     string `json:"rack,omitempty"`
	State    string `json:"state"`    // serving, away or unknown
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
	Partitions      int            `json:"partitions"`
	Leaderless      int            `json:"leaderless"`
	UnderMinISR     int            `json:"underMinIsr"`
	UnderReplicated int            `json:"underReplicated"`
	Moving          int            `json:"moving"`
	Brokers         []brokerStatus `json:"brokers"`
	// Controllers are the voters that are not brokers.
	Controllers []brokerStatus `json:"controllers,omitempty"`

	lasting int // number of Problems that waiting will not resolve
}

// statusOf summarizes the state of the cluster and lists its problems. thin is the result of admin.findThin.
func statusOf(s *ops.State, thin ...string) clusterStatus {
	out := clusterStatus{ClusterID: s.ID, Partitions: len(s.Partitions), Problems: []string{}, Brokers: []brokerStatus{}}
	leads, replicas, inSync := map[int32]int{}, map[int32]int{}, map[int32]int{}
	var leaderless, offline, underMin, behind ops.PartitionTally
	for i := range s.Partitions {
		p := &s.Partitions[i]
		leads[p.Leader]++
		missing := false
		for _, id := range p.Replicas {
			replicas[id]++
			missing = missing || !slices.Contains(p.ISR, id)
		}
		for _, id := range p.ISR {
			inSync[id]++
		}
		if p.Moving {
			out.Moving++
		}
		switch {
		case p.Leader < 0:
			leaderless.Add(p)
		case p.Offline:
			offline.Add(p)
		case len(p.ISR) < p.MinISR:
			underMin.Add(p)
		case missing && !p.Moving:
			behind.Add(p)
		}
	}
	out.Leaderless, out.UnderMinISR, out.UnderReplicated = leaderless.Count, underMin.Count, behind.Count
	for _, b := range s.Brokers {
		state := "serving"
		if !b.Live {
			state = "away"
			out.Problems = append(out.Problems, fmt.Sprintf("broker %d is down", b.ID))
		}
		if b.Address == "" {
			state = "unknown"
		}
		out.Brokers = append(out.Brokers, brokerStatus{b.ID, b.Address, b.Rack, state, s.Quorum.Role(b.ID), leads[b.ID], replicas[b.ID], inSync[b.ID], slices.Contains(s.Drained, b.ID)})
	}
	if q := s.Quorum; q != nil {
		if q.Leader < 0 {
			out.Problems = append(out.Problems, "the metadata quorum has no leader")
		}
		for _, v := range q.Voters {
			if s.Broker(v.ID) == nil {
				out.Controllers = append(out.Controllers, brokerStatus{ID: v.ID, State: "controller", Metadata: q.Role(v.ID)})
			}
			if !v.InSync && q.Leader >= 0 {
				out.Problems = append(out.Problems, fmt.Sprintf("voter %d of the metadata quorum is down or lagging", v.ID))
			}
		}
	}
	out.Problems = leaderless.AppendLine(out.Problems, "without a leader")
	out.Problems = offline.AppendLine(out.Problems, "offline, because the leader's disk failed or was replaced")
	out.Problems = underMin.AppendLine(out.Problems, "fewer replicas in sync than min.insync.replicas")
	out.Problems = behind.AppendLine(out.Problems, "replicas that are not in sync")
	out.Problems = append(out.Problems, thin...)
	for _, i := range s.Incidents {
		out.Problems = append(out.Problems, describeIncident(i))
	}
	out.lasting = len(thin) + len(s.Incidents)
	out.Healthy = len(out.Problems) == 0
	return out
}

// isSettled reports whether no reassignment is in progress and no problem remains that waiting could resolve.
func (s *clusterStatus) isSettled() bool { return len(s.Problems) == s.lasting && s.Moving == 0 }

// expectBrokers adds a problem if the cluster knows fewer brokers than there should be.
func (s *clusterStatus) expectBrokers(brokers int) {
	if known := len(s.Brokers); known < brokers {
		s.Problems = append(s.Problems, fmt.Sprintf("%d of %s joined the cluster", known, ops.FormatCount(brokers, "broker")))
		s.Healthy = false
	}
}

func clusterStatusCommand() *command {
	var wait time.Duration
	var brokers int32
	return &command{
		name: "status", summary: "Show the health of brokers, partitions and the metadata quorum",
		flags: func(f *cmdline.FlagSet) {
			f.Duration(&wait, "wait", 'w', "DURATION", "wait up to this long for a healthy cluster with no reassignments; exit code 4 on timeout")
			f.Int32(&brokers, "brokers", 0, "N", "expected number of brokers; reports brokers that have never started")
		},
		run: func(e *env, _ []string) error {
			var status clusterStatus
			err := e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
				s, err := a.Cluster().State(ctx)
				if err != nil {
					return false, err
				}
				if err := a.Cluster().FindOffline(ctx, s); err != nil {
					return false, err
				}
				status = statusOf(s, a.findThin(ctx, s)...)
				status.expectBrokers(int(brokers))
				return status.isSettled(), nil
			})
			if err != nil {
				return err
			}
			if err := e.show(status, status.writeTo); err != nil || status.isSettled() || wait == 0 {
				return err
			}
			return session.ErrFound
		},
	}
}

func (s *clusterStatus) writeTo(w io.Writer) error {
	verdict := "healthy"
	if !s.Healthy {
		verdict = ops.FormatCount(len(s.Problems), "problem")
	}
	fmt.Fprintf(w, "cluster %s  %s  %s, %d being reassigned\n", session.EscapeControls(s.ClusterID), verdict, ops.FormatCount(s.Partitions, "partition"), s.Moving)
	for _, p := range s.Problems {
		fmt.Fprintln(w, "  "+session.EscapeControls(p))
	}
	fmt.Fprintln(w)
	t := newTable(">BROKER", "ADDRESS", "RACK", "STATE", "METADATA", ">LEADS", ">REPLICAS", ">IN SYNC")
	for _, b := range s.Brokers {
		state := b.State
		if b.Drained {
			state += ", drained"
		}
		t.row(formatNumber(b.ID), session.TextOrDash(b.Address), session.TextOrDash(b.Rack), state, session.TextOrDash(b.Metadata), formatNumber(b.Leads), formatNumber(b.Replicas), formatNumber(b.InSync))
	}
	for _, c := range s.Controllers {
		t.row(formatNumber(c.ID), "-", "-", c.State, c.Metadata, "-", "-", "-")
	}
	return t.writeTo(w)
}
