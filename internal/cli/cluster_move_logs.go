package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// logMove is a replica to be moved to another log directory on the same broker.
type logMove struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	SizeBytes int64  `json:"sizeBytes"`
}

func clusterMoveLogsCommand() *command {
	var from, to string
	var topics []string
	var execute bool
	var wait time.Duration
	return &command{
		name: "move-logs", args: "BROKER", minArgs: 1, maxArgs: 1, summary: "Move replicas from one log directory of a broker to another, while it runs",
		detail: "Without --execute it only shows what it would do.",
		flags: func(f *flagSet) {
			f.string(&from, "from", 0, "DIR", "log directory to empty")
			f.string(&to, "to", 0, "DIR", "destination log directory; must be in the broker's log.dirs")
			f.strings(&topics, "topic", 't', "TOPIC", "only this topic; may be repeated")
			f.setCompletion("topic")
			f.bool(&execute, "execute", 'x', "make the change; without it the command only shows what it would do")
			f.duration(&wait, "wait", 'w', "DURATION", "with --execute: wait up to this long for the moves to finish; exit code 4 on timeout")
		},
		run: func(e *env, args []string) error {
			broker, err := brokerID(args[0])
			switch {
			case err != nil:
				return err
			case from == "" || to == "" || from == to:
				return badUsage("this command needs --from and --to, two directories")
			case wait > 0 && !execute:
				return badUsage("--wait requires --execute")
			}
			var moves []logMove
			err = e.withAdmin(func(ctx context.Context, a *admin) error {
				dirs, err := a.logDirs(ctx, broker)
				if err != nil {
					return err
				}
				if moves, err = planLogMoves(dirs, from, to, topics); err != nil {
					return err
				}
				if execute && len(moves) > 0 {
					if err := a.moveLogs(ctx, broker, to, moves); err != nil {
						return err
					}
				}
				return e.show(moves, func(w io.Writer) error { return writeLogMoves(w, moves) })
			})
			if err != nil || len(moves) == 0 {
				return err
			}
			if !execute {
				fmt.Fprintln(e.stderr, "nothing was changed: add --execute to apply")
				return nil
			}
			return e.watchLogMoves(broker, to, moves, wait)
		},
	}
}

// logDirs describes the log directories of a broker.
func (a *admin) logDirs(ctx context.Context, broker int32) (kadm.DescribedLogDirs, error) {
	dirs, err := a.DescribeBrokerLogDirs(ctx, broker, nil)
	return dirs, wrapFailure(err, "cannot read the log directories of broker %d", broker)
}

// planLogMoves lists the replicas in the source directory and checks that the destination directory has room for them.
func planLogMoves(dirs kadm.DescribedLogDirs, from, to string, topics []string) ([]logMove, error) {
	for _, name := range []string{from, to} {
		dir, known := dirs[name]
		if !known {
			return nil, &failure{what: "the broker has no log directory " + name, why: fmt.Sprintf("it has %v", sortedKeys(dirs))}
		}
		if dir.Err != nil {
			return nil, wrapFailure(dir.Err, "cannot use %s", name)
		}
	}
	moves, total := []logMove{}, int64(0)
	for _, p := range dirs[from].Topics.Sorted() {
		if !p.IsFuture && (len(topics) == 0 || slices.Contains(topics, p.Topic)) {
			moves = append(moves, logMove{p.Topic, p.Partition, p.Size})
			total += p.Size
		}
	}
	if free := dirs[to].UsableBytes; free >= 0 && total > free {
		return nil, &failure{what: to + " has too little disk space", why: fmt.Sprintf("it would get %s and has %s free", size(total), size(free))}
	}
	return moves, nil
}

func writeLogMoves(w io.Writer, moves []logMove) error {
	if len(moves) == 0 {
		_, err := fmt.Fprintln(w, "nothing to move")
		return err
	}
	t, total := newTable("TOPIC", ">PARTITION", ">SIZE"), int64(0)
	for _, m := range moves {
		t.row(m.Topic, formatNumber(m.Partition), size(m.SizeBytes))
		total += m.SizeBytes
	}
	if err := t.writeTo(w); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s, %s to move\n", count(len(moves), "replica"), size(total))
	return err
}

func (a *admin) moveLogs(ctx context.Context, broker int32, to string, moves []logMove) error {
	set := kadm.TopicsSet{}
	for _, m := range moves {
		set.Add(m.Topic, m.Partition)
	}
	resp, err := a.AlterBrokerReplicaLogDirs(ctx, broker, kadm.AlterReplicaLogDirsReq{to: set})
	if err != nil {
		return wrapFailure(err, "cannot move replicas of broker %d", broker)
	}
	var errs []error
	for _, r := range resp.Sorted() {
		errs = append(errs, wrapFailure(r.Err, "cannot move %s-%d", r.Topic, r.Partition))
	}
	return errors.Join(errs...)
}

// watchLogMoves waits until the replicas have arrived in the destination directory.
func (e *env) watchLogMoves(broker int32, to string, moves []logMove, wait time.Duration) error {
	left := 0
	err := e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
		dirs, err := a.logDirs(ctx, broker)
		if err != nil {
			return false, err
		}
		left = 0
		for _, m := range moves {
			if p, there := dirs[to].Topics[m.Topic][m.Partition]; !there || p.IsFuture {
				left++
			}
		}
		return left == 0, nil
	})
	switch {
	case err != nil:
		return err
	case left == 0:
		fmt.Fprintln(e.stderr, "done")
		return nil
	}
	fmt.Fprintf(e.stderr, "%s still being moved; `barnabas cluster log-dirs --partitions` shows when they are done\n", count(left, "replica"))
	if wait > 0 {
		return errFound
	}
	return nil
}
