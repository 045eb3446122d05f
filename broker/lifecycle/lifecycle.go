package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

const (
	// heartbeatRetryInterval is the pause between heartbeats while the broker waits for the controller's permission to
	// serve or to stop.
	heartbeatRetryInterval = 50 * time.Millisecond
	// controlledShutdownTimeout limits the wait for the permission to stop.
	controlledShutdownTimeout = 20 * time.Second
	// handOverTimeout bounds the wait for followers to copy all records of a stopping broker.
	handOverTimeout = 3 * time.Second
	// controllerRequestTimeout is how long a stopping broker waits for a controller that does not respond.
	controllerRequestTimeout = 3 * time.Second
)

// Register registers this broker with the cluster. The broker starts out fenced and stays so until [Node.Unfence] succeeds,
// unless it runs standalone or the cluster uses ZooKeeper.
func (n *Node) Register(ctx context.Context) error {
	r := n.registration()
	r.PreviousEpoch = n.previousEpoch()
	// The store has finalized the level. Metadata that was copied from ZooKeeper may also have the features of groups.
	isKafkaFeature := func(name string) bool { return !metadata.IsZooKeeperFeature(name) }
	isNewCluster := len(n.Image().Brokers()) == 0 && !slices.ContainsFunc(n.Image().Features(), isKafkaFeature)
	var failing request.RetryLog
	began := time.Now()
	for {
		epoch, err := n.Metadata.RegisterBroker(ctx, r)
		if err == nil {
			n.setEpoch(epoch)
			if isNewCluster && !n.opts.Directed { // on ZooKeeper, the operator closes the cluster first
				n.finalizeFeatures(ctx)
			}
			return nil
		}
		if !n.opts.Clustered || (!errors.Is(err, protocol.ErrDuplicateBrokerRegistration) && !errors.Is(err, protocol.ErrRequestTimedOut)) {
			return fmt.Errorf("register broker %d: %w", n.NodeID, err)
		}
		if failing.IsDue() {
			logRegistrationWait(n.Logger, err, time.Since(began))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("register broker %d: %w", n.NodeID, err)
		case <-time.After(time.Second):
		}
	}
}

// previousSessionTimeout is how long the session of this broker's previous process normally lasts at most. The default
// timeout is 9 s. On ZooKeeper, the store does the waiting.
const previousSessionTimeout = 30 * time.Second

// logRegistrationWait logs why the broker is not registered yet. The wait for the previous session is normal at first.
func logRegistrationWait(logger *slog.Logger, err error, waited time.Duration) {
	if errors.Is(err, protocol.ErrDuplicateBrokerRegistration) && waited < previousSessionTimeout {
		logger.Info("waiting for the session of the previous broker with this id to expire")
		return
	}
	logger.Warn("this broker cannot register with the cluster yet", "err", err)
}

// registration returns the data with which this broker registers.
func (n *Node) registration() metadata.BrokerRegistration {
	r := metadata.BrokerRegistration{
		ID: n.NodeID, Incarnation: n.incarnation, Rack: n.Config().Broker().Rack,
		PreviousEpoch: -1, Fenced: n.opts.Clustered && !n.IsDirected(), Logs: n.replicaLogs(),
	}
	r.Features = append(slices.Clone(n.opts.Features), metadata.StaticMinISRRange(n.Config().StaticMinInsyncReplicas()), metadata.ReleasesListsRange())
	r.Features = append(r.Features, n.Config().ReplicaDefaults().Ranges()...)
	r.Features = append(r.Features, metadata.DirRanges(n.Config().Broker().LogDirs, n.Config().StaticCordonedDirs())...)
	r.Features = append(r.Features, protection.Feature(n.Config()))
	if n.opts.Clustered {
		r.Features = append(r.Features, drift.Features(n.Config())...)
	}
	r.Endpoints = n.opts.Endpoints()
	for _, d := range n.opts.Logs.Dirs() {
		if d.Err == nil {
			r.LogDirs = append(r.LogDirs, d.ID)
		}
	}
	r.LogDirs = append(r.LogDirs, n.absentLogDirs(r.LogDirs)...)
	return r
}

// repairRegistration repairs this broker's registration if a delayed request from an earlier process of the same broker has
// overwritten it. Such a registration lists a data directory that this process has locked. If the registration lists no such
// directory, it belongs to another broker with the same id, and repairRegistration leaves it alone.
func (n *Node) repairRegistration(ctx context.Context) {
	known := n.Image().Broker(n.NodeID)
	if known == nil || !slices.ContainsFunc(n.opts.Logs.Dirs(), func(d log.DirStatus) bool { return d.Err == nil && slices.Contains(known.LogDirs, d.ID) }) {
		return
	}
	epoch, err := n.Metadata.RegisterBroker(ctx, n.registration())
	if err != nil {
		n.Logger.Warn("a late registration from an earlier process of this broker replaced the current one, and the attempt to restore it failed", "err", err)
		return
	}
	n.setEpoch(epoch)
	n.Logger.Warn("a late registration from an earlier process of this broker replaced the current one; registered again", "brokerEpoch", epoch)
}

// finalizeFeatures sets the feature levels of a new cluster to those that Apache's kafka-storage format sets by default. A
// cluster that was formatted with other levels has them from its first record on. Operators can change them later.
// An error is only logged, because clients can be served without these levels.
func (n *Node) finalizeFeatures(ctx context.Context) {
	var updates []metadata.FeatureUpdate
	for _, f := range n.opts.Features {
		if f.Name == "kraft.version" {
			continue // it has no effect here, and cannot be lowered again
		}
		updates = append(updates, metadata.FeatureUpdate{Name: f.Name, Level: f.Max, Upgrade: metadata.FeatureUpgradeOnly})
	}
	results, err := n.Metadata.UpdateFeatures(ctx, updates, false)
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	if err != nil {
		n.Logger.Warn("cannot finalize the features of a new cluster", "err", err)
	}
}

// absentLogDirs returns the directories that are in this broker's registration but are no longer present. It returns none if
// all of the broker's replicas have a log. The absent directories stay registered, so that later starts know of them too.
func (n *Node) absentLogDirs(present []protocol.UUID) (absent []protocol.UUID) {
	image := n.Image()
	known := image.Broker(n.NodeID)
	if known == nil {
		return nil
	}
	for _, id := range known.LogDirs {
		if !slices.Contains(present, id) {
			absent = append(absent, id)
		}
	}
	// A directory that failed earlier is no longer registered, but the metadata of the in-sync replicas that it held still
	// refers to it.
	var failed []protocol.UUID
	missing, alone := 0, 0 // replicas without a log, and those of them whose partition has no other in-sync replica
	for topic := range image.Topics() {
		for i, p := range topic.Partitions {
			if !p.HasReplica(n.NodeID) || n.opts.Logs.Get(protocol.TopicPartition{Topic: topic.Name, Partition: int32(i)}) != nil {
				continue
			}
			missing++
			if !slices.ContainsFunc(p.ISR, func(id int32) bool { return id != n.NodeID }) {
				alone++
			}
			dir := p.Directory(n.NodeID)
			if p.InISR(n.NodeID) && metadata.IsDirectoryKnown(dir) &&
				!slices.Contains(present, dir) && !slices.Contains(absent, dir) && !slices.Contains(failed, dir) {
				failed = append(failed, dir)
			}
		}
	}
	if missing == 0 || len(absent)+len(failed) == 0 {
		return nil
	}
	gone := slices.Concat(absent, failed)
	if alone == 0 {
		n.Logger.Warn("data directories that this broker had are missing or were emptied; their replicas are copied again from other brokers",
			"directoryIds", gone, "replicas", missing)
	} else {
		n.Logger.Warn("data directories that this broker had are missing or were emptied; partitions without another in-sync replica stay offline",
			"directoryIds", gone, "replicas", missing, "offline", alone)
	}
	n.opts.Logs.SetAbsentDirs(gone)
	return absent
}

// Epoch returns the broker epoch. With ZooKeeper, the metadata store can register the broker again without this Node's
// involvement, so the epoch is read from the metadata.
func (n *Node) Epoch() int64 {
	if n.IsDirected() {
		if registered := n.Image().Broker(n.NodeID); registered != nil {
			return registered.Epoch
		}
	}
	return n.epoch.Load()
}

// heartbeat sends one heartbeat to the controller, with the failed data directories and replicas of this broker. The
// callback can set further fields before it is sent.
func (n *Node) heartbeat(ctx context.Context, change func(*metadata.BrokerHeartbeat)) (metadata.BrokerHeartbeatResult, error) {
	n.heartbeats.RLock()
	defer n.heartbeats.RUnlock()
	h := metadata.BrokerHeartbeat{ID: n.NodeID, Epoch: n.Epoch(), ImageVersion: n.Image().Version(), WantShutDown: n.wantsShutdown}
	h.WantFence = n.IsWithdrawn.Load() && !n.IsDirected()
	h.Progress = n.progress()
	offline := map[string]protocol.UUID{}
	for _, d := range n.opts.Logs.Dirs() {
		if d.Full != nil && h.Progress != nil {
			h.Progress.FullDir = d.Path
		}
		if d.Err != nil {
			h.OfflineDirs = append(h.OfflineDirs, d.ID)
			offline[d.Path] = d.ID
		}
	}
	h.FailedReplicas = failedReplicas(n.Replicas, func(p *replication.Partition, dir string) bool {
		id, isOffline := offline[dir]
		known := n.Image().Partition(p.TopicPartition)
		return isOffline && (n.IsDirected() || (known != nil && known.Directory(n.NodeID) == id))
	})
	h.RecoveredReplicas = n.Replicas.Recoveries()
	h.Logs = n.unlistedLogs()
	h.CanHandOver, h.HandOvers = h.Progress != nil && !n.IsDirected(), n.Replicas.HandOvers(n.wantsShutdown)
	change(&h)
	sent, isDirected := time.Now(), n.IsDirected()
	result, err := n.Metadata.Heartbeat(ctx, h)
	n.Replicas.BeginHandOvers(result.HandOvers)
	if err == nil && !isDirected {
		n.lease.noteHeartbeat(sent, time.Now(), result.IsFenced, LeaseDuration(n.Config()))
	}
	if err == nil {
		n.noteVerdict(h.Progress, result)
	}
	return result, err
}

// Unfence sends heartbeats until the controller unfences this broker. From then on the broker can lead partitions and be
// in sync.
func (n *Node) Unfence(ctx context.Context) error {
	n.Replicas.KeepUnsyncedAcks()
	attempt, cancel := context.WithTimeout(ctx, controllerRequestTimeout)
	n.AssignDirs(attempt) // do this first, because the controller elects leaders when it unfences the broker
	cancel()
	failing := request.RetryLog{Last: time.Now()} // so that the usual short wait is not logged
	for {
		result, err := n.heartbeat(ctx, func(*metadata.BrokerHeartbeat) {})
		if err == nil && !result.IsFenced {
			return nil
		}
		if failing.IsDue() {
			n.Logger.Warn("waiting for the controller to unfence this broker", "caughtUp", result.IsCaughtUp, "err", err)
		}
		if errors.Is(err, protocol.ErrStaleBrokerEpoch) {
			stale := n.Epoch()
			n.repairRegistration(ctx)
			if n.Epoch() == stale {
				return fmt.Errorf("another process has registered as broker %d: %w", n.NodeID, err)
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the controller to unfence this broker: %w", errors.Join(ctx.Err(), err))
		case <-time.After(heartbeatRetryInterval):
		}
	}
}

// KeepAlive starts the goroutines that observe the broker's progress and send heartbeats to the controller, until the broker stops.
func (n *Node) KeepAlive() {
	n.wg.Go(func() { n.heartbeatLoop(n.Ctx) })
	n.wg.Go(func() { n.watchStanding(n.Ctx) })
	n.wg.Go(func() { n.renewConfirmations(n.Ctx) })
	if n.opts.Observer != nil {
		n.wg.Go(func() { n.observe(n.Ctx) })
		n.wg.Go(func() { n.withdrawWhileDiskHangs(n.Ctx) })
	}
}

func (n *Node) heartbeatLoop(ctx context.Context) {
	// The setting can be 0, as in Apache Kafka, but a ticker needs a positive interval.
	interval := max(n.Config().Broker().Metadata.BrokerHeartbeatInterval, heartbeatRetryInterval)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var rejected, fenced request.RetryLog
	var soon <-chan time.Time // is set while the controller waits for a hand-over
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			ticker.Reset(pace.Coarse(interval))
		case <-soon:
		}
		attempt, cancel := context.WithTimeout(ctx, max(interval, time.Second))
		result, err := n.heartbeat(attempt, func(*metadata.BrokerHeartbeat) {})
		switch {
		case len(result.HandOvers) > 0:
			soon = time.After(heartbeatRetryInterval)
		case err == nil && !result.IsStale:
			n.restartLease(attempt)
			n.AssignDirs(attempt)
		case errors.Is(err, protocol.ErrStaleBrokerEpoch):
			n.repairRegistration(attempt)
		}
		cancel()
		if err != nil && ctx.Err() == nil && rejected.IsDue() {
			n.Logger.Warn("heartbeat rejected by the controller", "err", err)
		} else if err == nil && result.IsFenced && fenced.IsDue() {
			n.Logger.Info("the controller keeps this broker fenced")
		}
	}
}

// Resign hands over this broker's leaderships before it stops. It returns when all other brokers know the new leaders, or
// immediately if no other broker is alive. It gives up after controlledShutdownTimeout. Before the hand-over it may wait for the
// controller's permission; see awaitPermissionToStop.
func (n *Node) Resign(ctx context.Context) {
	isControlled := n.opts.Clustered && n.opts.Ready() && n.Config().Broker().Network.ControlledShutdownEnable
	if isControlled {
		n.awaitPermissionToStop(ctx)
	}
	if store, ok := metadata.Serving(n.Metadata).(sessionStore); ok {
		store.SetStopping()
	}
	if !isControlled {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, controlledShutdownTimeout)
	defer cancel()
	if !n.isLastAlive() {
		n.awaitFollowersCaughtUp(ctx)
	}
	// heartbeatLoop continues to send heartbeats until the process exits. Set the flag so that they also request the shutdown,
	// and the controller does not give this broker leaderships again.
	n.heartbeats.Lock()
	n.wantsShutdown = true
	n.heartbeats.Unlock()
	lastResponse := time.Now()
	for ctx.Err() == nil && !n.isLastAlive() && time.Since(lastResponse) < controllerRequestTimeout {
		attempt, cancel := context.WithTimeout(ctx, controllerRequestTimeout)
		result, err := n.heartbeat(attempt, func(*metadata.BrokerHeartbeat) {})
		cancel()
		if err == nil {
			lastResponse = time.Now()
			if result.ShouldShutDown {
				return
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(heartbeatRetryInterval):
		}
	}
	switch {
	case n.isLastAlive():
	case n.leadsReplicatedPartition():
		n.Logger.Warn("shutting down without having handed over all partition leaderships")
	default:
		n.Logger.Info("shutting down before all other brokers are known to have received the new leaders")
	}
}

// leadsReplicatedPartition reports whether this broker leads a partition that another broker has a replica of.
func (n *Node) leadsReplicatedPartition() bool {
	for t := range n.Image().Topics() {
		for _, p := range t.Partitions {
			if p.Leader == n.NodeID && len(p.Replicas) > 1 {
				return true
			}
		}
	}
	return false
}

// awaitFollowersCaughtUp waits until the followers have copied all records, but not longer than handOverTimeout.
func (n *Node) awaitFollowersCaughtUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	if behind := n.Replicas.PrepareHandOver(ctx); len(behind) > 0 {
		n.Logger.Warn("followers have not copied everything; records acknowledged with acks=1 may be lost", "partitions", len(behind), "first", behind[0].String())
	}
}

// isLastAlive reports whether no other broker is alive.
func (n *Node) isLastAlive() bool {
	for _, other := range n.Image().Brokers() {
		if other.ID != n.NodeID && !other.Fenced {
			return false
		}
	}
	return true
}
