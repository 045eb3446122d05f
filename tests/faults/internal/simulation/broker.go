package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// broker is one node of the cluster: a voter of the metadata log, a controller if it leads that, and
// the replicas on its disk. What package broker does around them is done here in the same order.
type broker struct {
	host
	cluster       *Cluster
	id            int32
	disk          *disk
	boots         int           // of the machine
	ahead         time.Duration // of the process's clock
	disturbed     time.Duration // when a fault last began or ended here
	lossy         bool          // its disk has lost records since it was registered
	isClean       bool          // its last process stopped cleanly, and had no troubles
	askedToStopIn int64         // the last broker epoch in which it asked for the permission to stop
	// Troubles with the disk or a lack of descriptors in this life of the process: whether there were any, and whether the process has to be
	// restarted before all of it works again.
	ailed, needsRepair bool
	heard              time.Duration // when a heartbeat last reached the controller, maybe long after it was sent

	// The metadata log.
	stored     int // the newest version on the broker's disk
	learned    int // the version that it serves
	waiting    []versionWaiter
	controls   bool // leads, as far as it knows
	controller *controller.Controller

	// Of the life of the process.
	logs          *log.Manager
	replicas      *replication.Manager
	tiering       *tiering.Manager // nil unless the topic is tiered
	incarnation   protocol.UUID
	epoch         int64 // of its registration
	subscribed    bool  // the replicas follow the metadata
	serving       bool
	sources       map[replication.Source]*source
	connected     *connection      // the one that a fetcher has just opened, until its source takes it
	fetches       []*followerFetch // that wait for records
	streams       []*stream        // on which it follows
	served        []*stream        // on which it leads
	askingISR     bool
	stopping      bool // a clean stop has begun
	wantsShutdown bool // the clean stop has reached the controlled shutdown
}

type versionWaiter struct {
	version int
	run     func()
}

const (
	heartbeatInterval = 500 * time.Millisecond
	heartbeatRetry    = 50 * time.Millisecond
)

var epoch = time.UnixMilli(1_700_000_000_000)

// clock is the time as the process sees it.
func (b *broker) clock() time.Time { return epoch.Add(b.world.now + b.ahead) }

func (b *broker) image() *metadata.Image { return b.cluster.quorum.images[b.learned] }

// start begins a life of the process.
func (b *broker) start() {
	c := b.cluster
	if c.quorum.leader == b {
		c.quorum.depose() // its absence has not been noticed yet
	}
	b.host = host{world: b.world, index: b.index, life: b.life + 1, up: true, settle: b.afterEvent}
	b.waiting, b.controls = nil, false
	b.subscribed, b.serving, b.askingISR = false, false, false
	b.stopping, b.wantsShutdown = false, false
	b.sources, b.connected, b.fetches = map[replication.Source]*source{}, nil, nil
	b.streams, b.served = nil, nil
	b.ailed, b.needsRepair, b.disk.troubles.active = false, false, nil
	b.learned = b.stored - b.world.rand.IntN(min(b.stored+1, 5)) // the rest comes from the leader
	b.incarnation = c.newID()
	b.world.logf("broker %d starts, metadata version %d", b.id, b.learned)
	var err error
	b.logs, err = log.OpenManager(context.Background(), log.ManagerOptions{
		Dirs: c.dirs, NodeID: b.id, ClusterID: "simulated", NoBackground: true, RecoveryThreads: 1, MaxOpenSegments: 64,
		FS: b.disk.open(), BootID: fmt.Sprint(b.boots), Now: b.clock, Rand: b.world.rand.Int64N, Logger: c.logger(b.id), Config: c.logConfig,
		ConfigOf: func(string) *log.Config { return c.logConfig },
	})
	if err != nil {
		b.world.fail("broker %d does not start: %v", b.id, err)
	}
	if b.isClean && !b.logs.WasClean() {
		b.world.fail("broker %d does not find that it has stopped cleanly", b.id)
	}
	b.isClean = false
	b.replicas = replication.NewManager(replication.Options{
		BrokerID: b.id, Logs: b.logs, Logger: c.logger(b.id), BrokerEpoch: func() int64 { return b.epoch }, IsEligible: b.isEligible,
		Connect: b.connect, ReplicaLagMax: c.replicaLagMax, FetchPartitionMaxBytes: c.fetchBytes, FetchBackoff: 500 * time.Millisecond,
		Fetchers: func() int { return c.fetchers }, UsesStreams: func() bool { return c.usesStreams }, OpenStream: b.openStream,
		Compression:         compression{b.world},
		HasEligibleReplicas: func() bool { return c.keepsEligible },
		StreamTimeout:       streamTimeout, IsDemoted: b.isDemoted, NoBackground: true, Now: b.clock,
	})
	b.every(5*time.Second, b.disk.storage.SyncNames)
	b.after(5*time.Second, b.logs.RunCheckpoint)
	b.every(time.Second, b.logs.RunUrgent)
	b.every(time.Second, func() { b.logs.RunProgress() })
	b.every(time.Second, b.logs.RunRolledFlush)
	b.every(5*time.Second, b.logs.RunWatermarkCheckpoint)
	b.every(20*time.Second, b.logs.RunCheckpoint)
	b.every(10*time.Second, b.logs.RunStartCheckpoint)
	b.every(5*time.Second, b.logs.RunRetention)
	b.every(c.replicaLagMax/4, func() {
		b.replicas.RunTick()
		b.follow() // what could not be started before may have been now
	})
	if c.tiered != nil {
		b.startTiering()
	}
	b.register()
}

// kill ends the process. What it wrote stays in the page cache.
func (b *broker) kill() {
	b.up, b.disturbed = false, b.world.now
	b.disk.endProcess()
	b.cluster.network.hangUp(&b.host)
	b.hangUpStreams()
	for _, other := range b.cluster.brokers {
		if other != b && other.up && b.cluster.network.connected(&b.host, &other.host) {
			b.cluster.network.send(&b.host, &other.host, func() { other.replicas.FollowerDisconnected(b.id) })
		}
	}
}

// isEligible is lifecycle.Node.MayBeInSync.
func (b *broker) isEligible(id int32, epoch int64) bool {
	other := b.image().Broker(id)
	return other != nil && !other.Fenced && !other.InControlledShutdown && other.Epoch == epoch
}

// isDemoted is replication.Options.IsDemoted.
func (b *broker) isDemoted(id int32) bool {
	other := b.image().Broker(id)
	return other.DelaysFollowing()
}

// register is Broker.register, and what Start does after it.
func (b *broker) register() {
	r := metadata.BrokerRegistration{ID: b.id, Incarnation: b.incarnation, PreviousEpoch: -1, Fenced: true}
	if b.cluster.hasRack {
		r.Rack = "zone"
	}
	for _, d := range b.logs.Dirs() {
		if d.Err == nil {
			r.LogDirs = append(r.LogDirs, d.ID)
		}
	}
	if b.logs.WasClean() && !b.subscribed {
		r.PreviousEpoch = b.logs.StoppedEpoch()
	}
	r.Features = []metadata.FeatureRange{{Name: metadata.EligibleReplicasFeature, Max: 1}, metadata.StaticMinISRRange(1)}
	r.Logs = b.replicaLogs()
	command(b, 10*time.Second, func(c *controller.Controller, m *metadata.Image, version int64) ([]metadata.Record, int64, error) {
		return c.RegisterBroker(m, r, version)
	}, func(epoch int64, err error) {
		if err != nil {
			b.world.logf("broker %d is not registered: %v", b.id, err)
			b.after(time.Second, b.register)
			return
		}
		again := b.subscribed
		b.epoch, b.subscribed, b.lossy = epoch, true, false
		b.logs.SetBrokerEpoch(epoch)
		b.world.logf("broker %d is registered, epoch %d", b.id, epoch)
		if !again {
			b.apply(metadata.Diff(metadata.EmptyImage(), b.image()))
			b.setAsideStrays()
		}
		b.assignDirs(b.heartbeat) // before the broker is unfenced, because leaders are elected then
	})
}

// setAsideStrays is Broker.setAsideStrays.
func (b *broker) setAsideStrays() {
	for l := range b.logs.Logs() {
		if p := b.image().Partition(l.Partition()); p == nil || !p.HasReplica(b.id) {
			if err := b.logs.MarkStray(l.Partition()); err != nil {
				b.world.fail("broker %d: %v", b.id, err)
			}
			b.logs.RunWatermarkCheckpoint()
		}
	}
}

func (b *broker) newHeartbeat() metadata.BrokerHeartbeat {
	h := metadata.BrokerHeartbeat{ID: b.id, Epoch: b.epoch, ImageVersion: b.image().Version(), WantShutDown: b.wantsShutdown}
	b.failures(&h)
	if g := b.cluster.gray; g != nil {
		h.Progress, h.Logs = g.progressOf(b), b.unlistedLogs()
		h.CanHandOver, h.HandOvers = true, b.replicas.HandOvers(b.wantsShutdown)
	}
	return h
}

// heartbeat is lifecycle.Node.Unfence and KeepAlive.
func (b *broker) heartbeat() {
	h := b.newHeartbeat()
	command(b, time.Second, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, metadata.BrokerHeartbeatResult, error) {
		b.heard = b.world.now
		return c.Heartbeat(m, h)
	}, func(r metadata.BrokerHeartbeatResult, err error) {
		b.replicas.BeginHandOvers(r.HandOvers)
		if errors.Is(err, protocol.ErrStaleBrokerEpoch) {
			b.register() // the request of an earlier process has come late
			return
		}
		if err == nil && r.ShouldShutDown {
			b.after(0, b.exit)
			return
		}
		if !b.serving && err == nil && !r.IsFenced {
			b.serving = true
			b.world.logf("broker %d serves", b.id)
		}
		if b.serving && len(r.HandOvers) == 0 {
			b.after(heartbeatInterval, b.heartbeat)
			if err == nil {
				b.assignDirs(func() {})
			}
		} else {
			b.after(heartbeatRetry, b.heartbeat)
		}
	})
}

// learn receives the committed version of the metadata log.
func (b *broker) learn(version int) {
	b.stored = max(b.stored, version)
	isStale := b.cluster.gray.has(b, metadata.CauseStale) && b.cluster.quorum.leader != b
	if version <= b.learned || isStale {
		return
	}
	before := b.image()
	delta := b.cluster.quorum.deltas[version]
	if version != b.learned+1 {
		delta = metadata.Diff(before, b.cluster.quorum.images[version])
	}
	if b.subscribed {
		b.apply(delta)
	}
	b.learned = version
	var reached []versionWaiter
	b.waiting = slices.DeleteFunc(b.waiting, func(w versionWaiter) bool {
		if w.version <= version {
			reached = append(reached, w)
		}
		return w.version <= version
	})
	for _, w := range reached {
		w.run()
	}
}

// whenLearned runs something when the broker serves a version of the metadata.
func (b *broker) whenLearned(version int, run func()) {
	if b.learned >= version {
		run()
		return
	}
	b.waiting = append(b.waiting, versionWaiter{version, run})
}

// apply is Broker.applyDeltaToLocalReplicas.
func (b *broker) apply(d *metadata.Delta) {
	if b.tiering != nil {
		b.tiering.Apply(d, d.After)
	}
	commands := replication.CommandsFor(d.ReplicaCommands(b.id), b.id)
	slices.SortStableFunc(commands, func(x, y replication.Command) int { return compareIDs(x.TopicID, y.TopicID) })
	for i := range commands {
		c := &commands[i]
		b.world.logf("broker %d: %v action %d, leader %d, epoch %d.%d, replicas %v, in sync %v", b.id, c.TopicPartition, c.Action, c.Leader,
			c.LeaderEpoch, c.PartitionEpoch, c.Replicas, c.ISR)
	}
	b.replicas.Apply(commands, func(string) replication.TopicSettings {
		return replication.TopicSettings{Log: b.cluster.logConfig, MinInSyncReplicas: b.cluster.minInSync}
	})
	if slices.ContainsFunc(commands, func(c replication.Command) bool { return c.Action == replication.BecomeLeader }) {
		b.hurryFollowers()
	}
	b.follow()
}

func (b *broker) follow() {
	for _, id := range b.replicas.Sources() {
		b.fetchFrom(id)
	}
}

func compareIDs(a, b protocol.UUID) int { return slices.Compare(a[:], b[:]) }

// afterEvent does what the broker's goroutines do when something has changed.
func (b *broker) afterEvent() {
	b.completeFollowerFetches()
	b.runStreams()
	b.askISR()
	b.cluster.checker.look(b)
}

// askISR is the goroutine of isrUpdates.
func (b *broker) askISR() {
	if b.askingISR {
		return
	}
	r := b.replicas.NextISRRequest()
	if r == nil {
		return
	}
	b.askingISR = true
	b.world.logf("broker %d asks for %+v", b.id, r.Partitions)
	decide := func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, []metadata.AlterPartitionResult, error) {
		return c.AlterPartition(m, r.AlterPartition)
	}
	// A leader repeats a request that has no response, so the first attempt can reach the controller long after the second.
	// Late messages alone bring that about too seldom.
	if b.world.chance(4) {
		b.after(b.world.between(0, 2*sessionTimeout), func() {
			command(b, 2*time.Second, decide, func(results []metadata.AlterPartitionResult, err error) {
				b.world.logf("a late copy of a request of broker %d gets the response %+v, %v", b.id, results, err)
			})
		})
	}
	command(b, 2*time.Second, decide, func(results []metadata.AlterPartitionResult, err error) {
		b.world.logf("broker %d gets the response %+v, %v", b.id, results, err)
		backoff := time.Duration(0)
		if !r.HandleResponse(results, err) {
			backoff = 50 * time.Millisecond
		}
		b.after(backoff, func() { b.askingISR = false })
	})
}
