package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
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
	var wait time.Duration
	return &command{
		name: "move-logs", args: "BROKER", minArgs: 1, maxArgs: 1, summary: "Move replicas from one log directory of a broker to another, while it runs",
		detail: "Without --execute it only shows what it would do.", previews: true,
		flags: func(f *cmdline.FlagSet) {
			f.String(&from, "from", 0, "DIR", "log directory to empty")
			f.String(&to, "to", 0, "DIR", "destination log directory; must be in the broker's log.dirs")
			f.Strings(&topics, "topic", 't', "TOPIC", "only this topic; may be repeated")
			f.SetCompletion("topic")
			f.Duration(&wait, "wait", 'w', "DURATION", "with --execute: wait up to this long for the moves to finish; exit code 4 on timeout")
		},
		run: func(e *env, args []string) error {
			broker, err := cmdline.ParseBrokerID(args[0])
			switch {
			case err != nil:
				return err
			case from == "" || to == "" || path.Clean(from) == path.Clean(to):
				return cmdline.Usagef("this command needs --from and --to, two directories")
			case wait > 0 && !e.execute:
				return cmdline.Usagef("--wait requires --execute")
			}
			from, to = path.Clean(from), path.Clean(to) // a shell's completion adds a slash
			var moves []logMove
			err = e.withAdmin(func(ctx context.Context, a *admin) error {
				if len(topics) > 0 { // a misspelled topic would look like one that has been moved
					if _, err := a.TopicMetadata(ctx, topics...); err != nil {
						return err
					}
				}
				dirs, err := a.LogDirs(ctx, broker)
				if err != nil {
					return err
				}
				if moves, err = planLogMoves(dirs, from, to, topics); err != nil {
					return err
				}
				if e.execute && len(moves) > 0 {
					set := kadm.TopicsSet{}
					for _, m := range moves {
						set.Add(m.Topic, m.Partition)
					}
					if err := a.MoveLogs(ctx, broker, to, set); err != nil {
						return err
					}
				}
				return e.showChange(moves, func(w io.Writer) { writeLogMoves(w, moves) }, len(moves) > 0)
			})
			if err != nil || len(moves) == 0 || !e.execute {
				return err
			}
			return e.watchLogMoves(broker, to, moves, wait)
		},
	}
}

// planLogMoves lists the replicas in the source directory and checks that the destination directory has room for them.
func planLogMoves(dirs kadm.DescribedLogDirs, from, to string, topics []string) ([]logMove, error) {
	for _, name := range []string{from, to} {
		dir, known := dirs[name]
		if !known {
			return nil, &session.Failure{What: "the broker has no log directory " + name, Why: fmt.Sprintf("it has %v", slices.Sorted(maps.Keys(dirs)))}
		}
		if dir.Err != nil {
			return nil, session.WrapFailure(dir.Err, "cannot use %s", name)
		}
	}
	moves, total := []logMove{}, int64(0)
	for _, p := range dirs[from].Topics.Sorted() {
		if !p.IsFuture && (len(topics) == 0 || slices.Contains(topics, p.Topic)) {
			moves = append(moves, logMove{Topic: p.Topic, Partition: p.Partition, SizeBytes: p.Size})
			total += p.Size
		}
	}
	if dirs[to].IsCordoned && len(moves) > 0 {
		return nil, &session.Failure{What: to + " cannot get replicas", Why: "it is in cordoned.log.dirs"}
	}
	if free := dirs[to].UsableBytes; free >= 0 && total > free {
		return nil, &session.Failure{What: to + " has too little disk space",
			Why: fmt.Sprintf("it would get %s and has %s free", formatSize(total), formatSize(free))}
	}
	return moves, nil
}

func writeLogMoves(w io.Writer, moves []logMove) {
	if len(moves) == 0 {
		fmt.Fprintln(w, "nothing to move")
		return
	}
	t, total := newTable("TOPIC", ">PARTITION", ">SIZE"), int64(0)
	for _, m := range moves {
		t.addRow(m.Topic, formatNumber(m.Partition), formatSize(m.SizeBytes))
		total += m.SizeBytes
	}
	t.writeTo(w)
	fmt.Fprintf(w, "%s, %s to move\n", ops.FormatCount(len(moves), "replica"), formatSize(total))
}

// watchLogMoves waits until the replicas have arrived in the destination directory.
func (e *env) watchLogMoves(broker int32, to string, moves []logMove, wait time.Duration) error {
	left := 0
	err := e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
		dirs, err := a.LogDirs(ctx, broker)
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
		e.explainInterruption("`barnabas cluster log-dirs --partitions` shows when they are done")
		return err
	case left == 0:
		fmt.Fprintln(e.Stderr, "done")
		return nil
	}
	fmt.Fprintf(e.Stderr, "%s still being moved; `barnabas cluster log-dirs --partitions` shows when they are done\n", ops.FormatCount(left, "replica"))
	if wait > 0 {
		return session.ErrFound
	}
	return nil
}
