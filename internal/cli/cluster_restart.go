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
			var v ops.RestartVerdict
			err = e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
				s, err := a.cluster().State(ctx)
				if err != nil {
					return false, err
				}
				if s.Broker(id) == nil && s.Quorum.Role(id) == "" {
					return false, unknownBroker(s, id)
				}
				v = ops.CheckRestart(s, id)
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
					_, err = fmt.Fprintln(w, "  "+escapeControls(line))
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
	return &failure{what: fmt.Sprintf("there is no broker %d", id), why: "the cluster has " + formatNumbers(known)}
}
