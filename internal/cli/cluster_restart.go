package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// watchInterval is the polling interval of commands that wait.
const watchInterval = 500 * time.Millisecond

func clusterCanRestartCommand() *command {
	var wait time.Duration
	return &command{
		name: "can-restart", args: "[BROKER]", maxArgs: 1, summary: "Say whether a broker or controller can be restarted without making partitions unavailable",
		detail: `
The node also reads again what its next start needs, such as its key and its key stores, and runs its key command.
If its listeners have changed, it checks that it and the other brokers could still connect.
The exit code is 0 if it can, and 4 if it cannot yet. With --as-node, BROKER defaults to that node.`,
		flags: func(f *cmdline.FlagSet) {
			f.Duration(&wait, "wait", 'w', "DURATION", "wait up to this long for a restart to become safe")
		},
		run: func(e *env, args []string) error {
			id, err := e.brokerIDOrOwnNode(args)
			if err != nil {
				return err
			}
			var v ops.RestartVerdict
			err = e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
				s, err := a.Cluster().State(ctx)
				if err != nil {
					return false, err
				}
				if s.Broker(id) == nil && s.Quorum.Role(id) == "" {
					return false, planning.UnknownBroker(s, id)
				}
				v = ops.CheckRestart(s, id)
				if !v.CanRestart { // a long wait for replicas must not run the node's key command at each poll
					return false, nil
				}
				err = a.CheckNextStart(ctx, s, &v)
				return err == nil && v.CanRestart, err
			})
			if err != nil {
				return err
			}
			if v.Unchecked != "" {
				fmt.Fprintln(e.Stderr, "warning:", v.Unchecked)
			}
			return e.showVerdict(v, func(w io.Writer) {
				verdict := "broker %d can be restarted\n"
				if !v.CanRestart {
					verdict = "broker %d cannot be restarted now\n"
				}
				fmt.Fprintf(w, verdict, id)
				printEach(w, "  ", slices.Concat(v.Reasons, v.Outage))
			}, !v.CanRestart)
		},
	}
}

// brokerIDOrOwnNode returns the broker id given as the first argument or, if there is no argument, the id of the node that --as-node
// names.
func (e *env) brokerIDOrOwnNode(args []string) (int32, error) {
	if len(args) > 0 {
		return cmdline.ParseBrokerID(args[0])
	}
	if _, err := e.ClientConfig(); err != nil {
		return 0, err
	}
	if e.Config.Dial == nil {
		return 0, cmdline.Usagef("this command needs the id of a broker")
	}
	return e.NodeID, nil
}
