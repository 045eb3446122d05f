package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/zkstore"
)

const (
	afterMoveText = "The cluster has left ZooKeeper. Next: barnabas migrate verify, and barnabas migrate offsets.\n" +
		"Then remove zookeeper.connect, and restart one broker at a time.\n"
	leavePlanText = "%s\nThe move freezes the metadata for at most %v, and makes the brokers %d the controllers. Clients continue.\n" +
		"Afterwards the cluster cannot return to ZooKeeper or to Apache Kafka, and writes to ZooKeeper have no effect.\n" +
		"Nothing was changed: add --execute to apply.\n"
	frozenText = "Wait: the metadata is frozen for the move from ZooKeeper. To abort the move: barnabas migrate cancel.\n"
)

// describeLeaving returns the next step of a healthy cluster of Barnabas brokers, and whether it can be taken now.
func describeLeaving(m *zkstore.Metadata) (text string, isReady bool) {
	unprepared := slices.IndexFunc(m.Brokers, func(b zkstore.RegisteredBroker) bool { return len(b.Voters) == 0 })
	if unprepared >= 0 {
		return fmt.Sprintf("To leave ZooKeeper: restart broker %d with the settings of the controller quorum, as docs/guides/zookeeper.md says.\n"+
			"Or stop all brokers, then barnabas migrate copy.\n", m.Brokers[unprepared].ID), true
	}
	if obstacles := m.MoveObstacles(); len(obstacles) > 0 {
		return "Wait: the cluster cannot leave ZooKeeper now:\n  " + strings.Join(obstacles, "\n  ") + "\n", false
	}
	return "All brokers are prepared. Next: barnabas migrate leave.\n", true
}

// leave begins the move from ZooKeeper, unless it has begun, and waits for its end. Without --execute it writes nothing.
func (c *command) leave(ctx context.Context) error {
	m, err := c.readZooKeeper(ctx)
	if err != nil {
		return err
	}
	options, err := node.ZooKeeperOptions(c.config)
	if err != nil {
		return err
	}
	if m.Move.State != zkstore.MoveIdle && !c.Execute {
		return c.plan(ctx)
	}
	if m.Move.State == zkstore.MoveIdle {
		if obstacles := m.MoveObstacles(); len(obstacles) > 0 {
			return fmt.Errorf("the cluster cannot leave ZooKeeper now:\n  %s", strings.Join(obstacles, "\n  "))
		}
		if text, isReady := describeMigrationPlan(ctx, m, isListening); !isReady {
			fmt.Fprint(c.stdout, text)
			return ErrReported
		}
		if !c.Execute {
			fmt.Fprintf(c.stdout, leavePlanText, summaryLine(m), c.FreezeLimit, m.Brokers[0].Voters)
			return nil
		}
		fmt.Fprintf(c.stdout, "%s\nFreezing the metadata for at most %v.\n", summaryLine(m), c.FreezeLimit)
	}
	move, err := zkstore.Leave(ctx, options, m, c.FreezeLimit)
	if err != nil {
		return fmt.Errorf("the brokers commit or abort the move by themselves, and barnabas migrate plan shows the result: %w", errors.Join(ctx.Err(), err))
	}
	if move.State != zkstore.MoveCommitted {
		return fmt.Errorf("the move was aborted, and the cluster stays on ZooKeeper: %s", move.Reason)
	}
	fmt.Fprintln(c.stdout, "The move is committed.")
	if remaining, err := zkstore.AwaitSwitch(ctx, options); err != nil {
		return fmt.Errorf("the brokers %d have not switched yet; see their logs, and run this command again: %w", remaining, errors.Join(ctx.Err(), err))
	}
	fmt.Fprint(c.stdout, afterMoveText)
	return nil
}

// abortMove ends the freeze of a running cluster.
func (c *command) abortMove(ctx context.Context) error {
	options, err := node.ZooKeeperOptions(c.config)
	if err != nil {
		return err
	}
	move, err := zkstore.ReadMove(ctx, options)
	if err == nil && move.State == zkstore.MoveFrozen {
		move, err = zkstore.AbortMove(ctx, options, move, "barnabas migrate cancel")
	}
	switch {
	case err != nil:
		return err
	case move.State == zkstore.MoveCommitted:
		return errors.New("the move is committed: the cluster cannot return to ZooKeeper")
	case move.State == zkstore.MoveFrozen:
		return errors.New("another move has begun: run this command again")
	}
	fmt.Fprintln(c.stdout, "No move is under way. The cluster stays on ZooKeeper.")
	return nil
}
