package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/ops"
)

// restartVerdict is the answer to the question whether a broker can be restarted now.
type restartVerdict struct {
	Broker     int32 `json:"broker"`
	CanRestart bool  `json:"canRestart"` // Invariant: true if and only if Reasons is empty
	// Reasons lists the obstacles that go away by themselves, so that waiting helps.
	Reasons []string `json:"reasons"`
	// Outage lists what does not work while the broker is down. Waiting would not help with these, so they do not block
	// the restart.
	Outage []string `json:"outage"`
}

// checkRestart decides whether a broker can be restarted now. The answer is no if a restart now would make a partition or the
// metadata quorum unavailable, and waiting for replicas or voters to catch up could avoid that.
func checkRestart(s *ops.State, id int32) restartVerdict {
	v := restartVerdict{Broker: id, Reasons: []string{}, Outage: []string{}}
	if s.IsLive(id) {
		checkRestartPartitions(s, &v)
	}
	checkRestartVoter(s, &v)
	v.CanRestart = len(v.Reasons) == 0
	return v
}

// checkRestartPartitions checks the partitions that have an in-sync replica on the broker. A partition is fine if enough other
// replicas are in sync. If not, and other replicas can still catch up, the partition is a reason to wait. If no replica is
// left to catch up, waiting does not help, and the partition is only reported as affected by the restart.
func checkRestartPartitions(s *ops.State, v *restartVerdict) {
	var behind, unwritable, offline examples
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if !slices.Contains(p.ISR, v.Broker) {
			continue
		}
		left := 0 // live in-sync replicas on other brokers
		for _, id := range p.ISR {
			if id != v.Broker && s.IsLive(id) {
				left++
			}
		}
		others := len(slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return id == v.Broker }))
		switch {
		case left >= p.MinISR && left > 0:
		case left < others:
			behind.add(p)
		case left == 0:
			offline.add(p)
		default:
			unwritable.add(p)
		}
	}
	v.Reasons = behind.appendTo(v.Reasons, "too few other replicas are in sync")
	v.Outage = offline.appendTo(v.Outage, "unavailable during the restart, with no other replica")
	v.Outage = unwritable.appendTo(v.Outage, "not writable with acks=all during the restart, because of min.insync.replicas")
}

// checkRestartVoter checks the metadata quorum: a majority of the voters has to stay in sync.
func checkRestartVoter(s *ops.State, v *restartVerdict) {
	if s.Quorum == nil {
		return
	}
	if s.Quorum.Leader < 0 {
		v.Reasons = append(v.Reasons, "the metadata quorum has no leader")
		return
	}
	votes, left := false, 0 // votes is true if the broker is an in-sync voter
	for _, voter := range s.Quorum.Voters {
		if voter.ID == v.Broker {
			votes = voter.InSync
		} else if voter.InSync {
			left++
		}
	}
	voters := len(s.Quorum.Voters)
	switch majority := voters/2 + 1; {
	case !votes || left >= majority:
	case left < voters-1:
		v.Reasons = append(v.Reasons, fmt.Sprintf("%d of the %d voters of the metadata quorum are needed, and %d others are in sync", majority, voters, left))
	default:
		v.Outage = append(v.Outage, fmt.Sprintf("metadata cannot change during the restart: the quorum has %s", count(voters, "voter")))
	}
}

// examples counts the partitions that share a problem, and keeps the first one to name in a message.
type examples struct {
	count int
	first *ops.Partition
}

func (x *examples) add(p *ops.Partition) {
	if x.count++; x.first == nil {
		x.first = p
	}
}

// appendTo appends a line about the partitions, if there are any.
func (x *examples) appendTo(lines []string, what string) []string {
	switch x.count {
	case 0:
		return lines
	case 1:
		return append(lines, fmt.Sprintf("%s: %s-%d", what, x.first.Topic, x.first.Partition))
	}
	return append(lines, fmt.Sprintf("%s: %s-%d and %d more", what, x.first.Topic, x.first.Partition, x.count-1))
}

// watchInterval is the polling interval of commands that wait.
const watchInterval = 500 * time.Millisecond

func clusterCanRestartCommand() *command {
	var wait time.Duration
	return &command{
		name: "can-restart", args: "[BROKER]", maxArgs: 1, summary: "Say whether a broker or controller can be restarted without making partitions unavailable",
		detail: "The exit code is 0 if it can, and 4 if it cannot yet. With --as-node, BROKER defaults to that node.",
		flags: func(f *flagSet) {
			f.duration(&wait, "wait", 'w', "DURATION", "wait up to this long for a restart to become safe")
		},
		run: func(e *env, args []string) error {
			id, err := e.nodeOr(args)
			if err != nil {
				return err
			}
			var v restartVerdict
			err = e.watching(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
				s, err := a.cluster().State(ctx)
				if err != nil {
					return false, err
				}
				if s.Broker(id) == nil && s.Quorum.Role(id) == "" {
					return false, unknownBroker(s, id)
				}
				v = checkRestart(s, id)
				return v.CanRestart, nil
			})
			if err != nil {
				return err
			}
			err = e.show(v, func(w io.Writer) error {
				verdict := "broker %d can be restarted\n"
				if !v.CanRestart {
					verdict = "broker %d cannot be restarted now\n"
				}
				_, err := fmt.Fprintf(w, verdict, id)
				for _, line := range slices.Concat(v.Reasons, v.Outage) {
					_, err = fmt.Fprintln(w, "  "+printable(line))
				}
				return err
			})
			if err == nil && !v.CanRestart {
				return errFound
			}
			return err
		},
	}
}

// nodeOr returns the broker id given as the first argument or, if there is no argument, the id of the node that --as-node
// names.
func (e *env) nodeOr(args []string) (int32, error) {
	if len(args) > 0 {
		return brokerID(args[0])
	}
	if _, err := e.client(); err != nil {
		return 0, err
	}
	if e.conf.Dial == nil {
		return 0, badUsage("this command needs the id of a broker")
	}
	return e.nodeID, nil
}

// brokerID reads the id of a broker.
func brokerID(s string) (int32, error) {
	id, err := strconv.ParseInt(s, 10, 32)
	if err != nil || id < 0 {
		return 0, badUsage("%q is not the id of a broker", s)
	}
	return int32(id), nil
}

func unknownBroker(s *ops.State, id int32) error {
	var known []int32
	for _, b := range s.Brokers {
		known = append(known, b.ID)
	}
	return &failure{what: fmt.Sprintf("there is no broker %d", id), why: "the cluster has " + numbers(known)}
}
