package replication

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Partition is one replica that this broker hosts. It is in one of these states:
//
//   - Leader: the role names this broker, and the field leader holds the state machine of the leader epoch.
//   - Follower: the role names another broker, from which a fetcher copies records, or no broker.
//   - Without a log: the log could not be opened, and openErr says why. Roles are still applied, so that the replica can
//     start as soon as it gets a log; see Manager.retryUnreadyPartitions.
//   - Closed: the replica was stopped. This state is final; if the partition returns, it gets a new Partition.
//
// A leadership is the time during which this broker leads the partition without interruption. It is usually one leader epoch, but
// can span several: see continuesLeadershipLocked.
//
// Invariant: a writer that waits for the high watermark is acknowledged only during the leadership in which it appended its records. After
// that leadership, the log may have been truncated, and the same offset may hold another record. [Partition.WhenCommittedBySuccessor] checks whether the
// writer's records have survived.
//
// Lock order: Partition.mu, then gate, then leaderMu, then the log's own locks. No other lock is taken while waitingWriters.mu or
// lowWatermark.mu is held, and only Feed.mu is taken while waiters.mu is held.
type Partition struct {
	// Constant after open.
	protocol.TopicPartition
	TopicID  protocol.UUID
	brokerID int32
	manager  *Manager

	role atomic.Pointer[Role] // replaced as a whole, with mu held
	log  atomic.Pointer[log.Log]
	// openErr is the reason why there is no log. It is read only when the log field is nil.
	openErr atomic.Pointer[error]

	// leaderHighWatermark is the high watermark in the leader's latest fetch response to this follower.
	leaderHighWatermark atomic.Int64
	joinsUntil          atomic.Int64 // until this Unix time in ns, the follower counts as about to join the ISR; see isJoining

	checkedSource atomic.Pointer[sourceCheck] // the last comparison of compaction bounds with a leader (recopy.go); may be nil

	waiters        waiterList
	waitingWriters commitList // requests that wait for the high watermark

	lowWatermark lowWatermarkWatchers

	// Traffic holds the counters of this partition. The counters outlive the Partition; see topicTraffic.
	Traffic *Traffic

	mu sync.Mutex // serializes role changes

	// gate is read-locked by appends and truncations. Code that must exclude both, such as Replace, takes the write lock.
	gate sync.RWMutex
	// appendsStopped is set by Manager.PrepareHandOver. Appends are then rejected until another leader epoch begins or
	// Manager.CancelHandOver is called.
	appendsStopped atomic.Bool

	acknowledgedEnd atomic.Int64 // one past the last record that this broker may have acknowledged without replication
	handedOverBelow atomic.Int64 // in leader epochs below this one, only replicated records are acknowledged

	leaderMu  sync.Mutex
	leader    *leader     // nil while another broker leads
	isSettled atomic.Bool // the periodic tick of the leader may be skipped, see leader.isSettled; set with leaderMu held
	// epochStart is the log end offset at which the current leadership began; see IsCaughtUp. It is stored before the new role,
	// so a reader that sees the new role never sees the value of an earlier leadership.
	epochStart atomic.Int64
	// firstEpoch is the leader epoch in which the current leadership began; see LeadsSince. It is stored before the new role too.
	firstEpoch atomic.Int32
	// The high watermark is the lower of two offsets if the leader has to sync; see durable.go. replicatedEnd is how far the followers have
	// the records, and durableEnd is the log's durable offset. Both are as of the last stepLeader, and are stored with leaderMu held.
	replicatedEnd, durableEnd atomic.Int64

	lastOutcome    atomic.Pointer[claimOutcome]              // the result of the latest finished [Confirmation] of leadership; may be nil
	reportedLeader atomic.Pointer[protocol.LeaderIDAndEpoch] // the newest leader that a witness has reported, see [Confirmation]; may be nil
	hasConsumers   atomic.Bool                               // a consumer has fetched up to the end of this replica at least once
}

// Traffic counts what clients and replicas wrote to a partition here and read from it. The counters only grow.
type Traffic struct {
	MessagesIn atomic.Int64 // records appended here as the leader
	BytesIn    atomic.Int64 // size of those records
	BytesOut   atomic.Int64 // size of the records fetched; updated by the Fetch handler

	ReplicationBytesIn  atomic.Int64 // size of the records appended here as a follower
	ReplicationBytesOut atomic.Int64 // size of the records sent to followers; updated by the Fetch handler

	// The request handlers update these counters.
	Produces, FailedProduces atomic.Int64
	Fetches, FailedFetches   atomic.Int64
}

// noLeader is the leader id of a partition without a leader.
const noLeader int32 = -1

// Role is the controller's state of a partition, as far as the replica here needs it. It is immutable.
type Role struct {
	Leader          int32
	LeaderEpoch     int32
	PartitionEpoch  int32
	Replicas        []int32
	Adding          []int32 // the members of Replicas that a reassignment is adding
	ISR             []int32
	MinISR          int // how many replicas must be in sync for a commit; see requiredInSync
	Mirror          metadata.ReplicaMirror
	DeletionMarkers []metadata.DeletionMarker

	minInSyncReplicas  int // see TopicSettings
	hasForeignEligible bool
	isHeld             bool // see leader.isHeld
	isBypassed         bool // see [metadata.EligibleReplicas.Bypassed]
}

// Assigned returns how many replicas the partition should have. It does not count those that a reassignment is adding.
func (r *Role) Assigned() int {
	n := len(r.Replicas)
	for _, id := range r.Adding {
		if slices.Contains(r.Replicas, id) {
			n--
		}
	}
	return n
}

// IsUnderReplicated reports whether fewer replicas are in sync than assigned.
func (r *Role) IsUnderReplicated() bool { return len(r.ISR) < r.Assigned() }

// IsOf reports whether the partition belongs to the topic with the given id, and not to an earlier or later topic with the
// same name. A partition without a topic id matches any id, because it can only be identified by name.
func (p *Partition) IsOf(topicID protocol.UUID) bool {
	return p.TopicID == topicID || p.TopicID.IsZero()
}

// Role returns the current role.
func (p *Partition) Role() *Role { return p.role.Load() }

// Log returns the partition's log, or the reason why there is none.
func (p *Partition) Log() (*log.Log, error) {
	if l := p.log.Load(); l != nil {
		return l, nil
	}
	if err := p.openErr.Load(); err != nil {
		return nil, *err
	}
	return nil, protocol.ErrKafkaStorageError
}

// Err returns the reason why the log cannot be read or written, or nil.
func (p *Partition) Err() error {
	l, err := p.Log()
	if err == nil {
		err = l.Err()
	}
	return err
}

// HasFailed reports whether other brokers have to serve the partition, because its log here is offline.
//
// A log can be offline for a temporary reason: a shortage of disk space, memory or file descriptors. It then returns to service when the
// shortage ends. HasFailed returns false for such a log if no other replica is in the ISR.
func (p *Partition) HasFailed() bool {
	err := p.Err()
	if err == nil || errors.Is(err, log.ErrClosed) { // a log is closed when another one has replaced it
		return false
	}
	return !isTemporary(err) || len(p.Role().ISR) > 1
}

// Leader returns the log if this broker leads the partition. currentLeaderEpoch is the leader epoch from the request, or
// -1 if the request has none. An epoch older than the partition's gives FENCED_LEADER_EPOCH, and a newer one gives
// UNKNOWN_LEADER_EPOCH (KIP-320).
func (p *Partition) Leader(currentLeaderEpoch int32) (*log.Log, *Role, error) {
	role := p.role.Load()
	err := role.checkEpoch(currentLeaderEpoch)
	if err == nil && (role.Leader != p.brokerID || p.isOutdated()) {
		err = protocol.ErrNotLeaderOrFollower
	}
	if err != nil {
		return nil, role, err
	}
	l, err := p.Log()
	return l, role, err
}

// LeadsSince reports whether this broker has led the partition without an interruption since the given leader epoch. That can still be so
// in a later epoch, because the controller also begins a new epoch with the same leader, for example when a follower has failed.
func (p *Partition) LeadsSince(leaderEpoch int32) bool {
	role := p.role.Load()
	return role.Leader == p.brokerID && p.firstEpoch.Load() <= leaderEpoch && leaderEpoch <= role.LeaderEpoch
}

// LeaderSince is like [Partition.Leader], but also accepts an earlier leader epoch of the current leadership; see [Partition.LeadsSince].
func (p *Partition) LeaderSince(leaderEpoch int32) (*log.Log, error) {
	l, _, err := p.Leader(-1)
	if !p.LeadsSince(leaderEpoch) {
		l, _, err = p.Leader(leaderEpoch)
	}
	return l, err
}

// Replica is like Leader, but also succeeds on a follower. Consumers may fetch from followers (KIP-392).
func (p *Partition) Replica(currentLeaderEpoch int32) (*log.Log, *Role, error) {
	role := p.role.Load()
	err := role.checkEpoch(currentLeaderEpoch)
	if err == nil && (role.Leader == noLeader || p.isOutdated()) {
		err = protocol.ErrNotLeaderOrFollower
	}
	if err != nil {
		return nil, role, err
	}
	l, err := p.Log()
	return l, role, err
}

// isOutdated reports whether the role or the settings may be out of date; see Options.IsOutdated.
func (p *Partition) isOutdated() bool { return p.manager.IsOutdated(p.Topic) }

// IsOutdated reports whether the roles or the settings of a topic's replicas may be out of date; see Options.IsOutdated.
func (m *Manager) IsOutdated(topic string) bool {
	return m.opts.IsOutdated != nil && m.opts.IsOutdated(topic)
}

func (r *Role) checkEpoch(currentLeaderEpoch int32) error {
	switch {
	case currentLeaderEpoch == -1: // only -1 means "no epoch"; other negative values are fenced
		return nil
	case currentLeaderEpoch < r.LeaderEpoch:
		return protocol.ErrFencedLeaderEpoch
	case currentLeaderEpoch > r.LeaderEpoch:
		return protocol.ErrUnknownLeaderEpoch
	}
	return nil
}

// IsCaughtUp reports whether the high watermark has reached the offset at which this leadership began. Until then, the previous
// leader may have committed more than the high watermark shows, so the new leader must not give consumers an end offset. The
// caller must read the high watermark after this call, because a value that was read earlier may still be too low.
func (p *Partition) IsCaughtUp() bool {
	l := p.log.Load()
	return l == nil || l.HighWatermark() >= p.epochStart.Load()
}

// Append writes records as the leader. requiredAcks is the producer's acks setting. If it is -1, nothing is written unless
// at least min.insync.replicas replicas are in sync.
func (p *Partition) Append(records []byte, requiredAcks int16, opts log.AppendOptions) (log.AppendInfo, error) {
	group := [1]log.GroupAppend{{Records: records, Options: opts}}
	p.appendGroup(group[:], requiredAcks, opts.LeaderEpoch)
	return group[0].Info, group[0].Err
}

// AppendGroup appends several writes of clients, like a call of Append for each element of group, but is cheaper. See
// [log.Log.AppendGroup]. It overwrites the leader epoch in each element's options with the current epoch.
func (p *Partition) AppendGroup(group []log.GroupAppend, requiredAcks int16) {
	p.appendGroup(group, requiredAcks, -1)
}

// appendGroup appends writes of one origin, of which there is at least one. If leaderEpoch is not negative, it must be the current one.
func (p *Partition) appendGroup(group []log.GroupAppend, requiredAcks int16, leaderEpoch int32) {
	if err := p.appendAsLeader(group, requiredAcks, leaderEpoch); err != nil {
		for i := range group {
			group[i].Err = err
		}
		return
	}
	size, records, first := int64(0), int64(0), -1
	for i := range group {
		if a := &group[i]; a.Err == nil && !a.Info.Duplicate {
			if first < 0 {
				first = i
			}
			size, records = size+int64(a.Info.Size), records+int64(a.Info.RecordCount)
		}
	}
	if first >= 0 {
		p.onAppended(group[first].Info.LeaderEpoch, group[first].Info.FirstOffset, size, records)
		p.syncAppended(group[first].Options.DefersSync)
	}
}

// appendAsLeader returns the reason why the whole group is rejected, or nil if the log has decided on each element.
func (p *Partition) appendAsLeader(group []log.GroupAppend, requiredAcks int16, leaderEpoch int32) error {
	// Check for a hand-over before taking the gate. If a disk hangs, stopAppends may be waiting for the write lock, and new
	// readers would block behind it. mayAppend checks again with the gate held.
	if p.appendsStopped.Load() {
		return protocol.ErrNotLeaderOrFollower
	}
	p.gate.RLock()
	defer p.gate.RUnlock()
	l, role, err := p.Leader(-1)
	if err != nil {
		return err
	}
	if leaderEpoch >= 0 && leaderEpoch != role.LeaderEpoch {
		return protocol.ErrFencedLeaderEpoch
	}
	if err := p.mayAppend(role, requiredAcks, group[0].Options.Origin); err != nil {
		return err
	}
	for i := range group {
		group[i].Options.LeaderEpoch, group[i].Options.Mirrored = role.LeaderEpoch, role.mirroredRange()
	}
	l.AppendGroup(group)
	return nil
}

// mayAppend returns the reason why the leader must reject an append, or nil. The caller holds the gate for reading.
func (p *Partition) mayAppend(role *Role, requiredAcks int16, origin log.AppendOrigin) error {
	if err := role.checkWritable(origin); err != nil {
		// The topic is a mirror that rejects writes. Without a lease, this role may be out of date, and the topic may already be
		// writable at a new leader. Producers do not retry ErrMirrorTopic, so return an error that they do retry.
		if !p.HasLease(role.LeaderEpoch) {
			return protocol.ErrNotLeaderOrFollower
		}
		return err
	}
	if p.appendsStopped.Load() {
		return protocol.ErrNotLeaderOrFollower
	}
	if requiredAcks == -1 && len(role.ISR) < role.MinISR {
		return ShortISRError{protocol.Errorf(protocol.ErrNotEnoughReplicas,
			"The size of the current ISR %v is insufficient to satisfy the min.isr requirement of %d for partition %v",
			role.ISR, role.MinISR, p.TopicPartition)}
	}
	return nil
}

// ShortISRError rejects a write because the ISR is smaller than min.insync.replicas. Its code alone does not say so: the broker also
// sends NOT_ENOUGH_REPLICAS for other rejections that a producer should retry.
type ShortISRError struct{ error }

// Unwrap returns the error with the code and the message for the client.
func (e ShortISRError) Unwrap() error { return e.error }

// onAppended moves the high watermark after an append and wakes the requests that wait for it.
func (p *Partition) onAppended(leaderEpoch int32, firstOffset, size, records int64) {
	p.Traffic.MessagesIn.Add(records)
	p.Traffic.BytesIn.Add(size)
	p.stepLeader(leaderEpoch, event{kind: appended, offset: firstOffset}, size)
}

// DivergingEpoch returns where a follower's log diverges from the leader's log l, or nil if it does not diverge (KIP-595).
// lastFetchedEpoch is the leader epoch of the follower's last record, and offset is the follower's fetch offset.
func DivergingEpoch(l *log.Log, lastFetchedEpoch int32, offset int64) (*protocol.EpochEndOffset, error) {
	if lastFetchedEpoch < 0 {
		return nil, nil
	}
	epoch, end := l.EndOffsetForEpoch(lastFetchedEpoch)
	if epoch < 0 || end < 0 {
		return nil, protocol.ErrOffsetOutOfRange
	}
	if epoch < lastFetchedEpoch || end < offset {
		return &protocol.EpochEndOffset{Epoch: epoch, EndOffset: end}, nil
	}
	return nil, nil
}

// FollowerFetch is what a follower's fetch says about its log.
type FollowerFetch struct {
	Broker         int32
	BrokerEpoch    int64 // -1 if the request does not carry it
	Offset         int64 // the fetch offset; the follower has all records below it
	LogStartOffset int64
	Received       time.Time // when the request arrived; zero means now
}

// NoteFetch records how far a follower has replicated, according to its fetch. The caller must have checked that the
// follower's log does not diverge from the log that this broker leads in leaderEpoch.
func (p *Partition) NoteFetch(leaderEpoch int32, f FollowerFetch) error {
	role := p.role.Load()
	if f.Broker == p.brokerID || !slices.Contains(role.Replicas, f.Broker) {
		return protocol.ErrUnknownLeaderEpoch // the follower may know a newer assignment than this broker
	}
	now := p.manager.opts.Now()
	if f.Received.IsZero() {
		f.Received = now
	}
	p.stepLeader(leaderEpoch, event{
		kind: fetched, now: now, broker: f.Broker, brokerEpoch: f.BrokerEpoch, offset: f.Offset, logStart: f.LogStartOffset, asked: f.Received,
	}, 0)
	return nil
}

// stepLeader passes an event to the [leader] state machine, if this broker still leads in leaderEpoch, and acts on the result:
// it raises the high watermark, wakes waiting requests, and proposes an ISR change to the controller. The argument written
// is the number of bytes by which the log has grown.
func (p *Partition) stepLeader(leaderEpoch int32, e event, written int64) {
	p.leaderMu.Lock()
	l := p.log.Load()
	// The role may have changed since the caller checked it. An event of an earlier epoch must not move the high watermark.
	if p.leader == nil || l == nil || p.role.Load().LeaderEpoch != leaderEpoch {
		p.leaderMu.Unlock()
		return
	}
	if e.now.IsZero() && len(p.leader.followers) > 0 {
		e.now = p.manager.opts.Now()
	}
	e.logEnd = l.LogEndOffset()
	// Remember the offsets up to which consumers could read before the step, to compute below how many bytes have become readable.
	highWatermark, lastStable := l.HighWatermark(), l.LastStableOffset()
	reached, isrChange := p.leader.step(e)
	p.replicatedEnd.Store(reached)
	durable := l.DurableOffset()
	if p.mustSyncToCommit(l) {
		reached = min(reached, durable)
	}
	var readyToJoin []int32
	if e.kind == ticked {
		p.manager.delays.collect(p.leader)
		p.isSettled.Store(p.leader.isSettled())
		readyToJoin = p.leader.followersReadyToJoin(e.now)
	} else if p.isSettled.Load() {
		p.isSettled.Store(false)
	}
	hasEndedSubscription := p.leader.hasEndedSubscription
	p.leader.hasEndedSubscription = false
	moved := l.RaiseHighWatermark(reached, leaderEpoch)
	if !moved && reached > l.HighWatermark() {
		p.isSettled.Store(false) // the log is out of service; the next tick tries again
	}
	p.durableEnd.Store(durable) // after the high watermark, so that a writer that CanAcknowledge lets go can read its records
	p.leaderMu.Unlock()

	// The rest runs without leaderMu, because callbacks may call the partition. The log already has its new high watermark, so a
	// producer that gets its acknowledgement here can read its records at once.
	if moved {
		p.waitingWriters.completeUpTo(leaderEpoch, reached)
	}
	if isrChange != nil {
		p.manager.isrs.enqueue(p, leaderEpoch, isrChange)
	}
	if e.kind != appended && e.kind != synced {
		p.lowWatermark.wake()
	}
	if p.waiters.count.Load() == 0 {
		return
	}
	// A follower joins the ISR only by a fetch, but its fetch session skips partitions that have not changed. Mark the partition
	// as changed in the sessions of the followers that could join now.
	if len(readyToJoin) > 0 {
		p.waiters.markFeeds(func(f *Feed) bool { return slices.Contains(readyToJoin, f.Follower) })
	}
	// Followers usually learn of a new high watermark with their next fetch response. Wake them now in two cases: if the ISR has no replica
	// to spare (see IsAtMinISR), or if the leader has ended the subscription of a follower's replication stream, which must notice that.
	isHighWatermarkUrgent := moved && len(p.role.Load().ISR) > 1 && p.IsAtMinISR()
	if isHighWatermarkUrgent || hasEndedSubscription {
		p.waiters.markFeeds(func(f *Feed) bool { return f.Follower >= 0 })
	}
	// Report to each kind of reader how many more bytes it can read: followers read up to the log end offset, and consumers up to
	// the high watermark or the last stable offset.
	var g readableGrowth
	g[log.UpToLogEnd] = written
	readable := func(before, now int64, upTo log.UpTo) int64 {
		if e.kind == appended && before == e.offset && now == e.logEnd {
			return written // fast path: the usual case if this is the only in-sync replica
		}
		return readableBytes(l, before, now, upTo)
	}
	g[log.UpToHighWatermark] = readable(highWatermark, l.HighWatermark(), log.UpToHighWatermark)
	g[log.UpToLastStable] = g[log.UpToHighWatermark]
	if now := l.LastStableOffset(); lastStable != highWatermark || now != l.HighWatermark() {
		g[log.UpToLastStable] = readable(lastStable, now, log.UpToLastStable)
	}
	p.waiters.notifyGrowth(g)
}

// readableBytes returns how many bytes have become readable because a reader's limit, such as the high watermark, has moved from one offset
// (before) to another (now). The result is at least 1 if the limit has advanced at all, and at most wakeAll.
func readableBytes(l *log.Log, before, now int64, upTo log.UpTo) int64 {
	if now <= before {
		return 0
	}
	return max(1, min(l.BytesFrom(before, upTo), wakeAll))
}

// Wake wakes every request that is waiting for the partition, so that it checks the partition again.
func (p *Partition) Wake() { p.waiters.notifyGrowth(anyChange) }
