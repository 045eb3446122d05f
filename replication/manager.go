package replication

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/syncmap"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// Options configures a Manager. Logs is required. For the other fields, the zero value selects the default.
type Options struct {
	BrokerID int32
	Logs     *log.Manager
	Logger   *slog.Logger // by default, output is discarded

	// Controller receives the proposed ISR changes. It is required if any partition has more than one replica.
	Controller Controller
	// BrokerEpoch returns the epoch of this broker's registration. The default returns -1.
	BrokerEpoch func() int64
	// IsEligible reports whether a broker may be in an ISR: its present registration has this epoch, and it is neither
	// fenced nor shutting down. By default every broker is eligible.
	IsEligible func(broker int32, epoch int64) bool
	// IsDemoted reports whether the controller has demoted a broker, for example because its disk is slow. Writers should not wait for
	// such a broker, so it joins an ISR only if the ISR is below min.insync.replicas. IsDemoted may be nil.
	IsDemoted func(broker int32) bool
	// TakesConsumers reports whether leaders may redirect consumers to the followers on a broker. It is nil if leaders never
	// redirect consumers.
	TakesConsumers func(broker int32) bool
	// IsAlive reports whether a broker is registered and not fenced. By default every broker is.
	IsAlive func(broker int32) bool
	// IsInSync reports whether the metadata lists a broker in the ISR of a partition. Followers use it, because on ZooKeeper they
	// get no command when a leader changes the ISR. If it is nil, the ISR of the last command is used.
	IsInSync func(p protocol.TopicPartition, broker int32) bool
	// IsOutdated reports whether the roles or settings of a topic's replicas on this broker may be out of date. For example, a hanging
	// disk can keep the broker from applying a metadata change. Outdated replicas serve no request and change no ISR. IsOutdated is
	// called for each request, and may be nil.
	IsOutdated func(topic string) bool
	// GetsCommandsByRequest reports whether the controller sends its commands to this broker in requests, as on ZooKeeper. Such a controller need
	// not send a command after it has accepted an ISR change, so the leader must take the new ISR from the response. GetsCommandsByRequest may be
	// nil.
	GetsCommandsByRequest func() bool
	// HasStalledDisk reports whether a disk of this broker stalls. Followers may then soon have to take over as leaders, so the
	// leaders on this broker remove no follower from an ISR. HasStalledDisk may be nil.
	HasStalledDisk func() bool
	// ReplicaLagMax is how long a follower may lag before it is removed from the ISR (replica.lag.time.max.ms). The
	// default is 30 s.
	ReplicaLagMax time.Duration

	// ConnectWitness opens a connection to a witness, and ReadLeaderEpochs asks the metadata store (see [Confirmation] and
	// [metadata.LeaderEpochReader]). If either is nil, only partitions without witnesses can be confirmed.
	ConnectWitness   func(ctx context.Context, broker int32) (WitnessConnection, error)
	ReadLeaderEpochs func(ctx context.Context, partitions []metadata.Leadership) ([]int32, error)
	// HasEligibleReplicas reports whether the controller elects eligible leader replicas (KIP-966). By default it does.
	HasEligibleReplicas func() bool
	// IsStoreExact reports whether a response from ReadLeaderEpochs is as good a proof as the responses of all witnesses. It is not
	// with Apache Kafka's controllers, which still respond for some seconds after they have lost their quorum. If IsStoreExact returns
	// false, which is the default, the store is only a fallback for witnesses that give no usable response.
	IsStoreExact func() bool
	// IsFenced reports whether this broker knows that the cluster has fenced it. The default returns false.
	IsFenced func() bool
	// HasLease reports whether the cluster has recently counted this broker as alive; see [Manager.HasLease]. It is called for
	// each request. The default returns true.
	HasLease func() bool
	// LeaseDuration is the length of a lease. A confirmation counts as recent for the same time.
	LeaseDuration time.Duration

	// Connect opens a connection to another broker. If it is nil, this broker does not fetch from any leader.
	Connect func(ctx context.Context, broker int32) (LeaderConnection, error)
	// ConnectForRepair opens a connection to another replica of a damaged log. If it is nil, this broker repairs nothing.
	ConnectForRepair func(ctx context.Context, broker int32) (RepairConnection, error)
	// Fetchers returns num.replica.fetchers, which is at least 1 and may change. The default returns 1.
	Fetchers func() int
	// UsesStreams reports whether this broker asks its leaders for replica streams. By default it does not.
	UsesStreams func() bool
	// OpenStream opens a replica stream to a leader. It is required if UsesStreams can report true.
	OpenStream func(ctx context.Context, source Source, brokerEpoch int64) (StreamConnection, error)
	// Compression decides what replica streams compress. If it is nil, they compress nothing.
	Compression StreamCompression
	// Buffers accounts for the memory in which streams receive frames. Streams never wait for this memory. It may be nil.
	Buffers *mempool.Account
	// Scheduler lets waiting requests run between the steps of long work, such as the partitions of a response. It may be nil.
	Scheduler *timeslice.Scheduler
	// IsLargeCluster reports whether the cluster has so many brokers that the logins between them are a significant cost; see
	// fetcher.triesStreamFirst. It may be nil.
	IsLargeCluster func() bool
	// StreamTimeout is how long a replica stream may be silent before the follower gives it up (replica.socket.timeout.ms). The
	// default is 30 s.
	StreamTimeout time.Duration
	// The limits of a follower's fetch, in field order, with their defaults: replica.fetch.response.max.bytes (10 MiB),
	// replica.fetch.max.bytes (1 MiB), replica.fetch.min.bytes (1) and replica.fetch.wait.max.ms (500 ms).
	FetchMaxBytes          int32
	FetchPartitionMaxBytes int32
	FetchMinBytes          int32
	FetchMaxWait           time.Duration
	// FetchBackoff is the longest wait after an error: replica.fetch.backoff.ms, 1 s.
	FetchBackoff time.Duration
	// Throttle limits the replication rate of selected partitions. Nil means no limit.
	Throttle Throttle
	// CatchUpGently reports whether replicas that lack committed records copy them in short steps with rests between
	// (barnabas.catch.up.gently). Nil means at full speed.
	CatchUpGently func() bool

	// If NoBackground is true, the manager starts no goroutines, and a simulation calls the methods in steps.go instead.
	NoBackground bool
	Now          func() time.Time // the clock; time.Now by default
}

// Throttle limits how fast followers catch up.
type Throttle interface {
	// Wait returns how long replication of a lagging partition must pause.
	Wait(p protocol.TopicPartition, now time.Time) time.Duration
	// Record counts bytes that were replicated for a partition.
	Record(p protocol.TopicPartition, bytes int64, now time.Time)
}

func (o *Options) setDefaults() {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.BrokerEpoch == nil {
		o.BrokerEpoch = func() int64 { return -1 }
	}
	if o.IsEligible == nil {
		o.IsEligible = func(int32, int64) bool { return true }
	}
	if o.IsAlive == nil {
		o.IsAlive = func(int32) bool { return true }
	}
	if o.HasEligibleReplicas == nil {
		o.HasEligibleReplicas = func() bool { return true }
	}
	if o.IsStoreExact == nil {
		o.IsStoreExact = func() bool { return false }
	}
	if o.IsFenced == nil {
		o.IsFenced = func() bool { return false }
	}
	if o.HasLease == nil {
		o.HasLease = func() bool { return true }
	}
	if o.Fetchers == nil {
		o.Fetchers = func() int { return 1 }
	}
	if o.UsesStreams == nil {
		o.UsesStreams = func() bool { return false }
	}
	o.StreamTimeout = max(cmp.Or(o.StreamTimeout, 30*time.Second), 10*time.Millisecond)
	o.ReplicaLagMax = cmp.Or(o.ReplicaLagMax, 30*time.Second)
	o.FetchMaxBytes = cmp.Or(o.FetchMaxBytes, 10<<20)
	o.FetchPartitionMaxBytes = cmp.Or(o.FetchPartitionMaxBytes, 1<<20)
	o.FetchMinBytes = cmp.Or(o.FetchMinBytes, 1)
	o.FetchMaxWait = cmp.Or(o.FetchMaxWait, 500*time.Millisecond)
	o.FetchBackoff = cmp.Or(o.FetchBackoff, time.Second)
	if o.Now == nil {
		o.Now = time.Now
	}
}

// Manager holds the partitions that this broker hosts, and executes the controller's commands for them. Its lookup methods
// may be called from any goroutine.
type Manager struct {
	// ReplicationBytesIn is the total size of the records that followers here have received. It is updated once for each fetch
	// response or stream frame.
	ReplicationBytesIn atomic.Int64

	opts     Options
	isrs     *isrUpdates
	unsynced *unsyncedAcks
	fetchers *fetcherSet
	senders  streamSenders
	pieces   compress.Pieces // the codec for stream data that is compressed without reference to earlier data; see stream_compressor.go
	delays   followerDelays
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	wg       sync.WaitGroup

	applying        sync.Mutex // serializes Apply and Configure
	controllerEpoch int32      // from the newest command; this field and the next two are guarded by m.applying
	settingsOf      func(topic string) TopicSettings
	unready         map[*Partition]bool // the partitions that retryUnreadyPartitions must start; true if the log may have had records

	unreachable   unreachableBrokers
	repairStates  repairStates
	repairs       repairQueue
	confirmations confirmations

	started atomic.Int64 // number of partitions that retryUnreadyPartitions has started

	// Read without a lock, written with m.applying held.
	topics syncmap.Map[string, hostedTopic]
	byID   syncmap.Map[protocol.UUID, hostedTopic] // topics that have an id
}

// hostedTopic holds the partitions of one topic that this broker hosts. The partitions slice is indexed by partition
// number and has nil for those not hosted here. A hostedTopic is immutable: Manager.publish replaces it.
type hostedTopic struct {
	name       string
	id         protocol.UUID // zero if the topic has none
	partitions []*Partition
	traffic    *topicTraffic // counted since the broker first hosted a partition of the topic
}

// NewManager returns a manager without partitions. Apply adds them, and Close stops the manager.
func NewManager(opts Options) *Manager {
	opts.setDefaults()
	m := &Manager{opts: opts, unready: map[*Partition]bool{}}
	m.isrs = newISRUpdates(m)
	m.unsynced = newUnsyncedAcks(m)
	m.senders.open = map[*StreamSender]struct{}{}
	opts.Logs.OnRetention(func(tp protocol.TopicPartition) {
		if p := m.Get(tp.Topic, tp.Partition); p != nil {
			p.Wake()
		}
	})
	opts.Logs.LimitRemovals(m.removalLimits)
	m.confirmations.pending = map[int32][]*claim{}
	m.confirmations.roundTrips = map[int32]roundTrip{}
	m.confirmations.awaitedSince = map[int32]time.Time{}
	m.confirmations.wake = map[int32]chan struct{}{}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.fetchers = newFetchers(m.ctx, m)
	if opts.NoBackground {
		return m
	}
	m.wg.Go(func() { m.isrs.run(m.ctx) })
	m.wg.Go(func() { m.unsynced.run(m.ctx) })
	m.wg.Go(func() { m.tickLoop(m.ctx) })
	m.startRepairs()
	return m
}

// tickLoop calls RunTick periodically, so that lagging followers are removed from the ISR.
func (m *Manager) tickLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pace.Coarse(min(time.Second, m.opts.ReplicaLagMax/4))):
			m.RunTick()
		}
	}
}

// RunTick makes the leaders of this broker check whether their followers have kept up. It skips leaders whose log has
// failed. Their followers cannot keep up, but must stay in the ISR because one of them has to become the next leader. It
// also tries again to start partitions that could not be started, and deletes old logs that have been copied again.
func (m *Manager) RunTick() {
	m.retryUnreadyPartitions()
	m.finishRecopies()
	m.unsynced.tick()
	now := m.opts.Now()
	for p := range m.All() {
		p.wakeStrandedConsumers()
		m.repairs.addIfDamaged(p)
		if p.isSettled.Load() && p.lowWatermark.count.Load() == 0 {
			continue
		}
		if role := p.Role(); role.Leader == m.opts.BrokerID && p.Err() == nil {
			p.stepLeader(role.LeaderEpoch, event{kind: ticked, now: now}, 0)
		}
	}
}

// FollowerDisconnected notes that a follower has closed the connection on which it fetches.
func (m *Manager) FollowerDisconnected(broker int32) { m.noteDisconnected(broker, 0) }

// noteDisconnected notes that a follower has closed a connection. stream is the StreamSender.id of the connection, or 0 if the
// connection was not a stream.
func (m *Manager) noteDisconnected(broker int32, stream int64) {
	now := m.opts.Now()
	for p := range m.All() {
		if role := p.Role(); role.Leader == m.opts.BrokerID && slices.Contains(role.Replicas, broker) {
			p.stepLeader(role.LeaderEpoch, event{kind: disconnected, now: now, broker: broker, subscription: subscriptionID{stream: stream}}, 0)
		}
	}
	// Tick as soon as the follower can count as dead (see leader.seemsDead), so that writers do not wait for the next regular
	// tick.
	if !m.opts.NoBackground {
		time.AfterFunc(reconnectTimeout, m.RunTick)
	}
}

// Get returns a partition that is hosted here, or nil.
func (m *Manager) Get(topic string, partition int32) *Partition {
	return m.topics.Get(topic).get(partition)
}

// GetByID is Get for a topic id.
func (m *Manager) GetByID(id protocol.UUID, partition int32) *Partition {
	return m.byID.Get(id).get(partition)
}

// get returns a partition, or nil.
func (t *hostedTopic) get(partition int32) *Partition {
	if t == nil || partition < 0 || int(partition) >= len(t.partitions) {
		return nil
	}
	return t.partitions[partition]
}

// All yields every partition hosted, in no order.
func (m *Manager) All() iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		for _, t := range m.topics.All() {
			for _, p := range t.partitions {
				if p != nil && !yield(p) {
					return
				}
			}
		}
	}
}

// Failed yields the partitions that have failed here although this broker is among their in-sync replicas.
func (m *Manager) Failed() iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		for p := range m.All() {
			if slices.Contains(p.Role().ISR, m.opts.BrokerID) && p.HasFailed() && !yield(p) {
				return
			}
		}
	}
}

// LogFailures counts how often a log or a data directory has failed.
func (m *Manager) LogFailures() int64 { return m.opts.Logs.Failures() }

// Recoveries returns how often a replica has come back into service after a failure, since the manager was made.
func (m *Manager) Recoveries() int64 { return m.opts.Logs.Recoveries() + m.started.Load() }

// Configure applies changed settings to the topics named, or to all topics if none is named.
func (m *Manager) Configure(settingsOf func(topic string) TopicSettings, names ...string) {
	m.applying.Lock()
	defer m.applying.Unlock()
	m.settingsOf = settingsOf
	m.configureLocked(names)
}

// Reconfigure reloads the settings of all topics, after a change that does not come from the metadata. It takes no settingsOf function,
// but reuses the function of the last Apply or Configure. A function from the caller could be based on older metadata, and would undo a
// newer change of a topic.
func (m *Manager) Reconfigure() {
	m.applying.Lock()
	defer m.applying.Unlock()
	m.configureLocked(nil)
}

// configureLocked is called with m.applying held.
func (m *Manager) configureLocked(names []string) {
	var topics []*hostedTopic
	for _, name := range names {
		if t := m.topics.Get(name); t != nil {
			topics = append(topics, t)
		}
	}
	if len(names) == 0 {
		for _, t := range m.topics.All() {
			topics = append(topics, t)
		}
	}
	for _, t := range topics {
		settings := m.settingsOf(t.name)
		for _, p := range t.partitions {
			if p == nil {
				continue
			}
			m.unsynced.beforeConfig(p, settings.Log)
			// Hold the gate, so that Partition.Replace does not run at the same time. Otherwise we could configure the old log, and the
			// new log would keep the old settings and encryption keys.
			p.gate.RLock()
			if l, err := p.Log(); err == nil {
				l.SetConfig(settings.Log)
				m.unsynced.afterConfig(p, l)
			}
			p.gate.RUnlock()
			if future := m.opts.Logs.Future(p.TopicPartition); future != nil {
				future.SetConfig(settings.Log)
			}
			p.setMinInSyncReplicas(settings.MinInSyncReplicas)
			p.syncEarlierRecords()
		}
	}
}

// Close closes every partition and waits for the manager's goroutines. It does not close the logs.
func (m *Manager) Close() {
	// No goroutine may be added to m.wg while m.wg.Wait runs. wakeAskerLocked adds goroutines, but only with this lock held and while
	// m.ctx has not ended. So cancel m.ctx with the lock held.
	m.confirmations.mu.Lock()
	m.cancel()
	m.confirmations.mu.Unlock()
	m.wg.Wait()
	m.fetchers.wg.Wait()
	for p := range m.All() {
		p.close(protocol.ErrNotLeaderOrFollower)
	}
}
