package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// On ZooKeeper and under Apache Kafka's controllers, no controller demotes a broker whose disk hangs. The broker withdraws by itself:
// it gives up its session, or asks to be fenced. docs/decisions/0012-progress.md has the reasons.
//
// Invariant: CanTakeOver is false from before a broker asks the others until it has returned. So two brokers never count on each other.

// withdrawalInterval is how often a broker checks whether it should withdraw or return.
const withdrawalInterval = 500 * time.Millisecond

// topicReader is a store that can read topics and settings with all changes that were committed before the call.
type topicReader interface {
	ReadTopics(context.Context) (*metadata.Image, error)
}

// sessionStore is a store in which a session, and no heartbeat, keeps a broker registered.
type sessionStore interface {
	SetWithdrawn(bool)
	SetStopping()
}

// CanTakeOver implements [adminapi.CanTakeOver].
func (n *Node) CanTakeOver() bool {
	isMember := n.opts.Ready() && !metadata.IsCutOff(n.Metadata)
	return isMember && !n.MayWithdraw()
}

// MayWithdraw reports whether a disk stalls so that the broker may soon withdraw, or has done so.
func (n *Node) MayWithdraw() bool {
	if n.opts.Observer == nil || n.Metadata.Supports(metadata.Demotions) == nil {
		return false
	}
	return n.stall() >= n.limits().Suspect() || n.isWithdrawing.Load()
}

func (n *Node) stall() time.Duration { return n.opts.Observer.Machine().Stall }

// withdrawWhileDiskHangs runs until ctx ends, or until the cluster has controllers that demote.
func (n *Node) withdrawWhileDiskHangs(ctx context.Context) {
	const forgetAfter = 10 * time.Minute
	overdue := n.limits().Overdue
	probation := pace.Backoff{First: overdue, Max: 8 * overdue}
	var staying request.RetryLog
	var returned time.Time
	withdrawals := 0
	for n.Metadata.Supports(metadata.Demotions) != nil && pace.Sleep(ctx, withdrawalInterval) == nil {
		hangs := n.stall() >= overdue
		n.isWithdrawing.Store(hangs)
		if !hangs {
			continue
		}
		if err := n.prepareWithdrawal(ctx); err != nil {
			if staying.IsDue() {
				n.Logger.Warn("a disk hangs, but this broker keeps its roles", "reason", err)
			}
			continue
		}
		if time.Since(returned) >= forgetAfter {
			withdrawals = 0
		}
		withdrawals++
		n.Logger.Warn("a disk hangs, so this broker withdraws from the cluster until it works; partitions without another in-sync replica go offline")
		n.setWithdrawn(ctx, true)
		n.wg.Go(func() { n.Sockets.CloseConnections("", nil) }) // their requests may hang here
		if n.awaitWorkingDisks(ctx, probation.After(withdrawals)) != nil {
			return
		}
		n.Logger.Info("the disks work again, so this broker returns to the cluster")
		n.Replicas.CancelHandOver()
		n.setWithdrawn(ctx, false)
		returned = time.Now()
	}
}

// prepareWithdrawal returns why the broker has to stay. Otherwise its partitions take no more records, and their followers have had
// time to copy the last ones.
func (n *Node) prepareWithdrawal(ctx context.Context) error {
	check := func(image *metadata.Image) error {
		return checkWithdrawal(image, n.NodeID, n.findSuccessors(ctx), n.opts.MayElectUnclean)
	}
	if err := check(n.Image()); err != nil { // a broker that stays does not read all topics again and again
		return err
	}
	store, ok := metadata.Serving(n.Metadata).(topicReader)
	if !ok {
		return errors.ErrUnsupported
	}
	reading, cancel := context.WithTimeout(ctx, controllerRequestTimeout)
	defer cancel()
	image, err := store.ReadTopics(reading)
	if err != nil {
		return fmt.Errorf("read the ISRs: %w", err)
	}
	if err := check(image); err != nil {
		return err
	}
	n.awaitFollowersCaughtUp(ctx)
	if err := check(n.Image()); err != nil { // a successor may have failed during the wait
		n.Replicas.CancelHandOver()
		return err
	}
	return nil
}

var errNoSuccessor = errors.New("none of its partitions has another in-sync replica on a broker that works")

// checkWithdrawal returns nil if a partition of a broker can go on with one of the successors, and none can get an unclean election.
func checkWithdrawal(image *metadata.Image, broker int32, successors []int32, mayElectUnclean func(*metadata.Image, string) bool) error {
	verdict := errNoSuccessor
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			switch {
			case !p.InISR(broker):
			case slices.ContainsFunc(successors, p.InISR):
				verdict = nil
			case len(p.Replicas) > 1 && mayElectUnclean(image, t.Name):
				return fmt.Errorf("%s-%d has no other in-sync replica on a broker that works, and may get an unclean election", t.Name, i)
			}
		}
	}
	return verdict
}

// findSuccessors returns the other brokers that are registered, respond, and have working disks. A registration alone proves
// nothing: it outlasts its process by a session timeout.
func (n *Node) findSuccessors(ctx context.Context) (successors []int32) {
	ctx, cancel := context.WithTimeout(ctx, n.limits().Overdue/2)
	defer cancel()
	brokers := n.Image().Brokers()
	works := make([]bool, len(brokers))
	var asking sync.WaitGroup
	for i, b := range brokers {
		if isActive := !b.Fenced && !b.InControlledShutdown; isActive && b.ID != n.NodeID {
			asking.Go(func() { works[i] = n.askToTakeOver(ctx, b.ID) })
		}
	}
	asking.Wait()
	for i, b := range brokers {
		if works[i] {
			successors = append(successors, b.ID)
		}
	}
	return successors
}

func (n *Node) askToTakeOver(ctx context.Context, broker int32) bool {
	conn, err := n.opts.Connect(ctx, broker)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	can, err := adminapi.CanTakeOver.Call(ctx, conn, adminapi.None{})
	return can || errors.Is(err, adminapi.ErrNotSupported) // a broker of Apache Kafka never withdraws
}

// setWithdrawn stops or resumes the service of all replicas, and notifies the cluster.
func (n *Node) setWithdrawn(ctx context.Context, isWithdrawn bool) {
	if store, ok := metadata.Serving(n.Metadata).(sessionStore); ok {
		n.IsWithdrawn.Store(true) // no replica serves while the session changes
		store.SetWithdrawn(isWithdrawn)
	}
	n.heartbeats.Lock()
	n.IsWithdrawn.Store(isWithdrawn)
	n.heartbeats.Unlock()
	if !n.IsDirected() {
		ctx, cancel := context.WithTimeout(ctx, controllerRequestTimeout)
		defer cancel()
		_, _ = n.heartbeat(ctx, func(*metadata.BrokerHeartbeat) {}) // heartbeatLoop repeats it
	}
}

// awaitWorkingDisks returns when no write has been overdue for the probation, and the replicas have all changes that were held up.
func (n *Node) awaitWorkingDisks(ctx context.Context, probation time.Duration) error {
	for hung := time.Now(); pace.Sleep(ctx, withdrawalInterval) == nil; {
		stall := n.stall()
		if stall >= n.limits().Overdue {
			hung = time.Now()
		}
		isIdle := stall < n.limits().Suspect() && !n.opts.Observer.IsApplying()
		if isIdle && time.Since(hung) >= probation {
			return nil
		}
	}
	return ctx.Err()
}
