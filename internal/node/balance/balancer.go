package balance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// A Balancer checks the cluster every busyInterval while it has replicas to move, and every idleInterval otherwise.
	busyInterval = 5 * time.Second
	idleInterval = time.Minute
	// stepTimeout limits the requests of one step together.
	stepTimeout = 30 * time.Second
)

// Balancer implements barnabas.balance=auto: it moves replicas to balance the brokers, and re-creates the replicas of
// brokers that stay down. Every broker runs a Balancer, but only the one for which InCharge returns true acts. It uses the
// same requests and plans as `barnabas cluster balance` and `barnabas cluster drain`, and authenticates with the broker's
// own credentials. It keeps its state only in memory. A broker that takes over makes a new plan, and restarts the timers
// that measure how long each broker has been down.
type Balancer struct {
	// Config returns the broker's configuration as it is now.
	Config func() *config.Config
	// Address is the host and port at which other brokers reach this one.
	Address string
	// Network is that of the node.
	Network env.Network
	// InCharge reports whether this broker is the one that balances. It is harmless if it returns true on two brokers at
	// once.
	InCharge func() bool
	// IsGrowing reports whether a topic is still to get replicas. A move would end that, so the topic is not balanced. It may be nil.
	IsGrowing func(topic string) bool
	Logger    *slog.Logger

	plan      autoPlanner
	lastError string // the last error that was logged
}

// Run balances until ctx ends.
func (b *Balancer) Run(ctx context.Context) {
	for pause := busyInterval; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = idleInterval
		if b.Step(ctx, time.Now()) {
			pause = busyInterval
		}
	}
}

// Register adds no method: the balancer uses Kafka's APIs, and a setting controls it.
func (b *Balancer) Register(*adminapi.Mux) {}

// Incidents returns nothing: a step that fails is logged, and tried again.
func (b *Balancer) Incidents() []incident.Incident { return nil }

// WriteMetrics writes nothing: the broker has the metrics of reassignments.
func (b *Balancer) WriteMetrics(*exposition.Writer, bool) {}

// Step reads the state of the cluster once and starts the next reassignments. It reports whether there is more to do. Errors
// are logged.
func (b *Balancer) Step(ctx context.Context, now time.Time) (busy bool) {
	c := b.Config()
	if c.Broker().Replication.Balance != "auto" || !b.InCharge() {
		b.plan = autoPlanner{}
		return false
	}
	busy, err := b.connectAndStep(ctx, c, now)
	lastError := ""
	if err != nil && ctx.Err() == nil {
		if lastError = err.Error(); lastError != b.lastError {
			b.Logger.Warn("cannot balance the cluster; it is tried again later", "err", lastError, "do", "`barnabas cluster balance` shows what would be moved")
		}
	}
	b.lastError = lastError
	return busy && err == nil
}

// Connect returns new connections to the cluster of a broker, with the credentials that the broker has now.
func Connect(network env.Network, c *config.Config, address string) (cluster *ops.Cluster, closeAll func(), err error) {
	conf, err := clientconf.AsNode(network, c)
	if err != nil {
		return nil, nil, err
	}
	connect := func(more ...kgo.Opt) (*kgo.Client, error) {
		return kgo.NewClient(slices.Concat(ops.ClientOptions(stepTimeout), []kgo.Opt{kgo.SeedBrokers(address)}, conf.Kgo(), more)...)
	}
	client, err := connect()
	if err != nil {
		return nil, nil, err
	}
	cluster = ops.NewCluster(ops.NewClient(client), stepTimeout, connect)
	return cluster, func() {
		cluster.Close()
		client.Close()
	}, nil
}

// connectAndStep runs one step on connections of its own.
func (b *Balancer) connectAndStep(ctx context.Context, c *config.Config, now time.Time) (busy bool, err error) {
	cluster, closeAll, err := Connect(b.Network, c, b.Address)
	if err != nil {
		return false, err
	}
	defer closeAll()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return b.step(ctx, cluster, now, c.Broker().Replication.ReplaceAfter)
}

// step reads the state, plans, and starts the next reassignments. The replacement of lost brokers comes before balancing.
//
// The state can be out of date by then, so a step can replace a reassignment that an operator starts at the same moment.
func (b *Balancer) step(ctx context.Context, cluster *ops.Cluster, now time.Time, replaceAfter time.Duration) (busy bool, err error) {
	s, err := cluster.State(ctx)
	if err != nil {
		return false, err
	}
	if !s.DrainedKnown {
		return false, errors.New("it is not known which brokers are drained: the broker's user needs DescribeConfigs on the cluster")
	}
	gone := b.plan.trackDownBrokers(s, now, replaceAfter)
	copying := slices.IndexFunc(s.Partitions, func(p ops.Partition) bool { return isCopying(s, &p) })
	if len(replacementMoves(s, gone, nil)) == 0 {
		b.plan.heldSince = time.Time{}
		if copying >= 0 || len(gone) > 0 || !b.plan.wantsBalance(s, now) {
			return copying >= 0, nil
		}
	}
	replicas, room, err := cluster.ReplicaSizes(ctx)
	if err != nil {
		return false, err
	}
	s.SetSizes(ops.LargestReplicas(replicas))
	moves, why := replacementMoves(s, gone, room), "re-creating the replicas of lost brokers on the remaining brokers"
	if len(gone) == 0 {
		if b.plan.needsPlan(s) {
			if err := cluster.SetLoads(ctx, s, now); err != nil {
				b.Logger.Info("the load of partitions is not known, so the plan ignores it", "err", err)
			}
		}
		moves, why = b.plan.pendingBalanceMoves(s, now), "moving replicas to balance the brokers"
		if b.IsGrowing != nil {
			moves = slices.DeleteFunc(slices.Clone(moves), func(m ops.Move) bool { return b.IsGrowing(m.Topic) })
		}
	}
	next := nextMoves(s, moves, room)
	if len(next) == 0 && copying >= 0 {
		p := &s.Partitions[copying]
		if b.plan.noteReplacementWaiting(now) {
			b.Logger.Warn("lost brokers are not replaced yet, because other reassignments are still running", "gone", ops.FormatIDs(gone), "waiting", len(moves),
				"topic", p.Topic, "partition", p.Partition, "do", fmt.Sprintf("%s lifts a limit on their rate; %s stops this one",
					suggest.Command("barnabas config set cluster %s=0", ops.ReassignmentRateKey),
					suggest.Command("barnabas cluster reassign %s:%d --cancel --execute", p.Topic, p.Partition)))
		}
		return true, nil
	}
	b.plan.heldSince = time.Time{}
	if len(next) == 0 {
		b.plan.moves = nil
		if len(moves) > 0 {
			return false, errors.New("the destination brokers have too little disk space, or a broker does not report its disks")
		}
		return false, nil
	}
	// Planning can take seconds, and Kafka cannot make a reassignment conditional on the current replicas. So read the state
	// again just before reassigning, and skip this step if the moves are out of date.
	later, err := cluster.State(ctx)
	if err != nil {
		return false, err
	}
	if areMovesOutdated(s, later, next) {
		return true, nil
	}
	b.Logger.Info(why, "partitions", len(next), "waiting", len(moves)-len(next), "gone", ops.FormatIDs(gone)) //nolint:sloglint // One of two constants.
	return true, cluster.Reassign(ctx, next)
}
