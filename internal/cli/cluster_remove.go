package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// removePlan describes what has to be done to remove a node from the cluster.
type removePlan struct {
	Broker     int32 `json:"broker"`
	Registered bool  `json:"registered"` // the node is registered as a broker
	Votes      bool  `json:"votes"`      // the node is a voter in the metadata quorum
	VotersLeft int   `json:"votersLeft"`
	Done       bool  `json:"done"`
	// KeepsVote is true if the node is no longer a broker, but still runs as a controller and votes.
	KeepsVote bool `json:"keepsVote,omitempty"`
	// Deletions is how many deletions of topics wait for the broker. Only a cluster on ZooKeeper has any.
	Deletions int `json:"deletions,omitempty"`
	// LeavesAuditLog is true if the node may have an audit log, which searches of the cluster no longer reach.
	LeavesAuditLog bool `json:"leavesAuditLog,omitempty"`

	directory [16]byte // directory id of the voter, or of an observer that is not a broker
	address   string   // the broker's host and port
	drained   bool     // the broker is on the cluster's list of drained brokers
}

// planRemoval plans the removal of a node, which must have been drained and stopped. The same command removes the nodes
// in earlier first; in a dry run they are still in the state. deletions is [removePlan.Deletions].
func planRemoval(s *ops.State, id int32, earlier []int32, deletions int) (removePlan, error) {
	plan := removePlan{Broker: id, Deletions: deletions}
	what := fmt.Sprintf("broker %d cannot be removed", id)
	if s.Quorum != nil {
		for _, v := range s.Quorum.Voters {
			if v.ID == id {
				plan.Votes, plan.directory = true, v.DirectoryID
			} else if !slices.Contains(earlier, v.ID) {
				plan.VotersLeft++
			}
		}
	}
	b := s.Broker(id)
	plan.drained = slices.Contains(s.Drained, id)
	if b == nil && !plan.Votes && s.Quorum != nil { // a node that has joined, and has stopped before it registered
		plan.directory = s.Quorum.Observers[id]
	}
	// With ZooKeeper, a stopped broker appears only in the replica lists of partitions, and in the deletions that wait for it.
	isKnown := b != nil || plan.Votes || plan.drained || plan.directory != [16]byte{} || deletions > 0
	if !isKnown {
		return plan, planning.UnknownBroker(s, id)
	}
	if b != nil {
		plan.Registered, plan.address = b.Address != "", b.Address
	}
	var held ops.PartitionTally
	for i := range s.Partitions {
		if p := &s.Partitions[i]; slices.Contains(p.Replicas, id) || slices.Contains(p.Origin, id) {
			held.Add(p)
		}
	}
	switch {
	case held.Count > 0:
		return plan, &session.Failure{What: what, Why: held.AppendLine(nil, "it has replicas")[0],
			Advice: fmt.Sprintf("`barnabas cluster drain %d --execute --wait 1h` moves them to others.", id)}
	case s.IsLive(id):
		return plan, &session.Failure{What: what, Why: errRuns.Error(), Advice: "Stop it first.", RequestErr: errRuns}
	}
	return plan, nil
}

func clusterRemoveCommand() *command {
	var leavesAuditLog bool
	var wait time.Duration
	return &command{
		name: "remove", args: "BROKER...", minArgs: 1, maxArgs: -1, summary: "Remove brokers or controllers that have been drained and permanently stopped",
		detail: "Without --execute it only shows what it would do. If a node's controller is still running, only its broker is\n" +
			"unregistered, and the node remains a voter. On ZooKeeper, deletions of topics then no longer wait for the broker.\n" +
			"Searches of the cluster lose the node's audit log, so a cluster that keeps one also needs --leave-audit-log.",
		previews: true,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&leavesAuditLog, "leave-audit-log", 0, "confirm that you have copied the audit files of the nodes, or do not need them")
			f.Duration(&wait, "wait", 'w', "DURATION", "wait up to this long for the nodes to stop")
		},
		run: func(e *env, args []string) error {
			ids, err := cmdline.ParseBrokerIDs(args)
			if err != nil {
				return err
			}
			var planned []int32 // nodes that a dry run has shown
			for _, id := range ids {
				if err := e.removeNode(id, planned, leavesAuditLog, wait); err != nil {
					return err
				}
				if !e.execute {
					planned = append(planned, id)
				}
			}
			if !e.execute {
				fmt.Fprintln(e.Stderr, PreviewNote)
			}
			return nil
		},
	}
}

// removeNode shows what has to be done to remove a node, and does it with --execute. If the node is still running,
// removeNode waits a limited time for it to stop.
func (e *env) removeNode(id int32, earlier []int32, leavesAuditLog bool, wait time.Duration) error {
	var running error // set if the last attempt failed because the node was still running
	err := e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
		s, err := a.Cluster().State(ctx)
		if err != nil {
			return false, err
		}
		var deletions int
		var controller kmsg.Requestor
		if isOnZooKeeper := s.Quorum == nil; isOnZooKeeper && !s.IsLive(id) {
			if deletions, controller, err = a.WaitingDeletions(ctx, id); err != nil {
				return false, err
			}
		}
		plan, err := planRemoval(s, id, earlier, deletions)
		if err == nil {
			err = a.checkRemoval(ctx, &plan)
		}
		plan.LeavesAuditLog = err == nil && a.MayHaveAuditLog(ctx, s.Brokers)
		if plan.LeavesAuditLog && e.execute && !leavesAuditLog {
			err = &session.Failure{What: fmt.Sprintf("node %d was not removed", id), Why: "its audit log is only on its disk",
				Advice: "Copy " + auditFiles + ", and then add --leave-audit-log. `barnabas audit search FILE` reads the copy."}
		}
		if err == nil && e.execute && deletions > 0 {
			err = ops.UnregisterBroker(ctx, controller, id)
		}
		if err == nil && e.execute {
			err = a.removeVoterAndBroker(ctx, &plan)
		}
		running = nil
		if errors.Is(err, errRuns) {
			running = err
			return false, nil
		}
		if err != nil {
			return true, err
		}
		return true, e.show(plan, plan.writeTo)
	})
	return cmp.Or(err, running)
}

const auditFiles = "its audit files (by default " + audit.DefaultName + "* in a data directory)"

// errRuns is the reason why a node that has not been stopped cannot be removed.
var errRuns = errors.New("it is running")

func (p *removePlan) writeTo(w io.Writer) {
	broker, vote := "broker %d would be unregistered\n",
		"node %d would leave the metadata quorum (unless its controller is still running): %s left, of which %d must be running\n"
	if p.Done {
		broker, vote = "broker %d is unregistered\n", "node %d leaves the metadata quorum: %s left, of which %d must be running\n"
	}
	if p.Registered || (!p.Votes && (p.drained || p.directory != [16]byte{})) {
		fmt.Fprintf(w, broker, p.Broker)
	}
	if p.Deletions > 0 {
		verb := "would no longer wait"
		if p.Done {
			verb = "no longer waits"
		}
		fmt.Fprintf(w, "the deletion of %s %s for broker %d\n", ops.FormatCount(p.Deletions, "topic"), verb, p.Broker)
	}
	switch {
	case p.KeepsVote:
		fmt.Fprintf(w, "node %d stays in the metadata quorum: its controller runs\n", p.Broker)
	case p.Votes:
		fmt.Fprintf(w, vote, p.Broker, ops.FormatCount(p.VotersLeft, "voter"), p.VotersLeft/2+1)
	}
	if p.LeavesAuditLog {
		advice := "copy " + auditFiles + ", and then add --leave-audit-log"
		if p.Done {
			advice = "keep " + auditFiles
		}
		fmt.Fprintf(w, "the audit log of node %d is only on its disk: %s\n", p.Broker, advice)
	}
}

// isResponding reports whether the broker at address responds to requests. A fenced broker may still respond, for example while
// it starts.
func (a *admin) isResponding(ctx context.Context, address string) bool {
	_, err := ops.Timed(a.Cluster().At(address), ops.BrokerTimeout).Request(ctx, ops.APIVersionsRequest())
	return err == nil
}

// checkRemoval rejects the removal of a fenced broker that still runs, and of a voter of a static quorum.
func (a *admin) checkRemoval(ctx context.Context, p *removePlan) error {
	if p.Registered && a.isResponding(ctx, p.address) {
		return &session.Failure{What: fmt.Sprintf("broker %d cannot be removed", p.Broker), Why: errRuns.Error(), Advice: "Stop it first.", RequestErr: errRuns}
	}
	if p.Registered && p.Deletions > 0 { // it does not respond, and the controller waits for it until its session has expired
		return &session.Failure{What: fmt.Sprintf("broker %d cannot be removed", p.Broker), Why: "it is still registered in ZooKeeper",
			Advice: "Stop it, and wait for its session to expire.", RequestErr: errRuns}
	}
	if p.Votes && p.directory == [16]byte{} {
		return &session.Failure{What: fmt.Sprintf("cannot remove node %d from the metadata quorum", p.Broker),
			Why:    "the voters of this cluster are fixed by controller.quorum.voters",
			Advice: "Remove it from there on every controller, and restart them one by one."}
	}
	return nil
}

// removeVoterAndBroker removes the node from the metadata quorum first, and then unregisters the broker. In the opposite order, a failure
// in between would leave a voter that is not listed as a broker and is easy to overlook.
func (a *admin) removeVoterAndBroker(ctx context.Context, p *removePlan) error {
	if p.directory != [16]byte{} {
		err := ops.RemoveVoter(ctx, a.AsClient(), p.Broker, p.directory)
		// A node can stop being a broker and remain a controller. Only the quorum leader knows for certain that the
		// controller is running, and it then rejects the request.
		p.KeepsVote = p.Registered && errors.Is(err, kerr.InvalidRequest)
		if isGone := p.Votes && errors.Is(err, kerr.VoterNotFound); err != nil && !isGone && !p.KeepsVote {
			return err
		}
	}
	if p.Registered {
		if err := ops.UnregisterBroker(ctx, a.AsClient(), p.Broker); err != nil {
			return err
		}
	}
	if !p.Registered && p.drained { // when a broker is unregistered, the cluster takes it off the drained list itself
		if _, err := a.updateDrainedList(ctx, kmsg.IncrementalAlterConfigOpSubtract, []int32{p.Broker}); err != nil {
			return err
		}
	}
	p.Done = true
	return nil
}
