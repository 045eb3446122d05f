package replication

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file decides whether a broker may still speak as a leader; see docs/decisions/0018-confirmed-leadership.md. It does no I/O.
//
// A leadership is confirmed if all its witnesses, or the metadata store, know no later leader epoch.
//
// Invariant: only a response to a request that was made after the moment of a Confirmation counts for it.

// StoreWitness stands for the metadata store where the id of a witness is expected.
const StoreWitness int32 = -1

// ErrUnproven says that a leadership is neither confirmed nor refuted. Its code makes clients ask for the metadata, and try again.
var ErrUnproven = fmt.Errorf("%w: neither the controller nor the in-sync replicas confirm that this broker leads", protocol.ErrLeaderNotAvailable)

// Confirmation is one attempt to prove that leaderships of this broker had no successor at a moment, such as the arrival of a request.
// It is safe for concurrent use.
type Confirmation struct {
	manager *Manager
	moment  time.Time
	began   time.Time
	claims  []*claim // those that have witnesses
	byOwner map[*Partition]*claim
	done    chan struct{} // closed when all claims are decided

	undecided int // guarded by confirmations.mu
}

// claim is one leadership in a Confirmation.
type claim struct {
	confirmation *Confirmation
	partition    *Partition
	leaderEpoch  int32
	isConfirmed  atomic.Bool

	// Guarded by confirmations.mu.
	missing   int // witnesses that have not confirmed
	isAtStore bool
	isDecided bool
}

// confirmations has the claims that wait for the next request to each witness.
type confirmations struct {
	hasRefuted atomic.Bool // since the last call of TakeRefuted

	mu      sync.Mutex
	pending map[int32][]*claim
	wake    map[int32]chan struct{} // of the goroutine that asks a witness
	// awaitedSince has the time of the first request to a witness since its last response.
	awaitedSince map[int32]time.Time
	roundTrips   map[int32]roundTrip // the last one to each witness
}

type roundTrip struct {
	sent   time.Time
	length time.Duration
}

// witnesses returns the other replicas that the controller could choose in a clean election. Only a leader adds replicas to the ISR. But
// one that has left an ISR below the minimum may be eligible (KIP-966), and the leader does not learn which are.
//
// If the topic allows unclean elections, the controller can choose any replica. The others are still no witnesses, because the operator
// has put availability first. Otherwise a broker that is down together with the controller would stop the last in-sync replica.
func (l *leader) witnesses(hasEligibleReplicas bool) (brokers []int32) {
	mayAllBeEligible := hasEligibleReplicas && len(l.isr) < l.minInSync
	for i := range l.followers {
		id := l.followers[i].broker
		if mayAllBeEligible || slices.Contains(l.isr, id) || slices.Contains(l.proposed, id) {
			brokers = append(brokers, id)
		}
	}
	return brokers
}

// witnesses returns the witnesses of the present leader epoch, and whether this broker leads in it.
func (p *Partition) witnesses() (brokers []int32, leaderEpoch int32, leads bool) {
	if role := p.Role(); role.Leader != p.brokerID || len(role.Replicas) == 1 {
		return nil, role.LeaderEpoch, role.Leader == p.brokerID
	}
	hasEligibleReplicas := p.manager.opts.HasEligibleReplicas()
	p.leaderMu.Lock()
	defer p.leaderMu.Unlock()
	if p.leader == nil {
		return nil, 0, false
	}
	return p.leader.witnesses(hasEligibleReplicas), p.Role().LeaderEpoch, true
}

// BeginConfirmation begins to confirm those of the partitions that this broker leads. Entries may be nil, or repeated.
func (m *Manager) BeginConfirmation(partitions ...*Partition) *Confirmation {
	return m.BeginConfirmationFor(m.opts.Now(), partitions...)
}

// BeginConfirmationFor is BeginConfirmation for a moment in the past. A partition that has been confirmed since needs no message.
func (m *Manager) BeginConfirmationFor(moment time.Time, partitions ...*Partition) *Confirmation {
	return m.beginConfirmation(moment, partitions, len(partitions) <= maxUrgentPartitions)
}

// beginConfirmation takes the nearer proof if isUrgent. Otherwise it spares the store while the witnesses respond.
func (m *Manager) beginConfirmation(moment time.Time, partitions []*Partition, isUrgent bool) *Confirmation {
	c := &Confirmation{manager: m, moment: moment, began: m.opts.Now(), byOwner: map[*Partition]*claim{}, done: make(chan struct{})}
	asked := map[int32][]*claim{}
	for _, p := range partitions {
		if p == nil || c.byOwner[p] != nil || p.isOutdated() {
			continue
		}
		witnesses, leaderEpoch, leads := p.witnesses()
		if !leads {
			continue
		}
		k := &claim{confirmation: c, partition: p, leaderEpoch: leaderEpoch, missing: len(witnesses)}
		c.byOwner[p] = k
		if last := p.outcomeOf(leaderEpoch); last.isConfirmed && last.began.After(moment) {
			k.isConfirmed.Store(true)
			continue
		}
		if len(witnesses) == 0 {
			k.recordOutcome(true)
			continue
		}
		c.claims = append(c.claims, k)
		for _, id := range witnesses {
			asked[id] = append(asked[id], k)
		}
	}
	c.undecided = len(c.claims)
	if c.undecided == 0 {
		close(c.done)
		return c
	}
	m.confirmations.mu.Lock()
	defer m.confirmations.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(asked)) {
		m.enqueueClaimsLocked(id, asked[id]...)
		if !m.isStoreFasterLocked(id, c.began, isUrgent) {
			continue
		}
		for _, k := range asked[id] {
			k.askStoreLocked()
		}
	}
	return c
}

// askForSuccessor asks the other replicas who leads a partition whose role here is outdated; see [Partition.Successor]. Their responses
// cannot confirm it. It takes no lock of the partition, because its disk may hang.
func (m *Manager) askForSuccessor(p *Partition, role *Role) {
	c := &Confirmation{manager: m, began: m.opts.Now(), done: make(chan struct{}), undecided: 1}
	k := &claim{confirmation: c, partition: p, leaderEpoch: role.LeaderEpoch, missing: math.MaxInt, isAtStore: true}
	m.confirmations.mu.Lock()
	defer m.confirmations.mu.Unlock()
	for _, id := range role.Replicas {
		if id != m.opts.BrokerID {
			m.enqueueClaimsLocked(id, k)
		}
	}
}

// isStoreFasterLocked reports whether the store will probably respond before a witness, because that is silent or far.
func (m *Manager) isStoreFasterLocked(witness int32, now time.Time, isUrgent bool) bool {
	if since, ok := m.confirmations.awaitedSince[witness]; ok && now.Sub(since) >= slowWitness {
		return true
	}
	toStore := storeReadPause
	if last := m.confirmations.roundTrips[StoreWitness]; now.Sub(last.sent) < roundTripLifetime { // else it is measured again
		toStore += last.length
	}
	return isUrgent && m.confirmations.roundTrips[witness].length > toStore && m.opts.IsStoreExact()
}

// IsDone reports whether each leadership has been confirmed or refuted.
func (c *Confirmation) IsDone() bool { return isSignaled(c.done) }

// Check returns nil if what this broker has read as the leader in leaderEpoch, after the moment, was current at that moment. The
// error is NOT_LEADER_OR_FOLLOWER if there is a sign of another leader, and else [ErrUnproven]. p may be nil.
func (c *Confirmation) Check(p *Partition, leaderEpoch int32) error {
	k := c.byOwner[p]
	if k == nil {
		return protocol.ErrNotLeaderOrFollower
	}
	isConfirmed := k.isConfirmed.Load()
	switch {
	case isConfirmed && k.leaderEpoch <= leaderEpoch+1: // no other broker has led between two successive epochs
		return nil
	case isConfirmed, p.hasSuccessor():
		return protocol.ErrNotLeaderOrFollower
	}
	return ErrUnproven
}

// IsSettled reports whether no leadership is unproven, so that a further attempt would change nothing.
func (c *Confirmation) IsSettled() bool {
	return c.IsDone() && !c.hasUnproven()
}

func (c *Confirmation) hasUnproven() bool {
	return slices.ContainsFunc(c.claims, func(k *claim) bool { return !k.isConfirmed.Load() && !k.partition.hasSuccessor() })
}

// CheckEnd returns nil if the high watermark of p from now on includes all that was committed before the moment. Its errors are
// retriable. p may be nil.
func (c *Confirmation) CheckEnd(p *Partition) error {
	if p == nil || p.Role().Leader != p.brokerID {
		return protocol.ErrNotLeaderOrFollower
	}
	if err := c.Check(p, p.Role().LeaderEpoch); err != nil {
		return err
	}
	if !p.IsCaughtUp() {
		return protocol.ErrOffsetNotAvailable
	}
	return nil
}

// AskStore passes the undecided leaderships to the metadata store, because a witness is slow.
func (c *Confirmation) AskStore() {
	c.manager.confirmations.mu.Lock()
	defer c.manager.confirmations.mu.Unlock()
	for _, k := range c.claims {
		k.askStoreLocked()
	}
}

func (k *claim) askStoreLocked() {
	if !k.isDecided && !k.isAtStore {
		k.isAtStore = true
		k.partition.manager.enqueueClaimsLocked(StoreWitness, k)
	}
}

func (m *Manager) enqueueClaimsLocked(witness int32, claims ...*claim) {
	m.confirmations.pending[witness] = append(m.confirmations.pending[witness], claims...)
	if !m.opts.NoBackground {
		m.wakeAskerLocked(witness)
	}
}

// noteEpochLocked counts the leader epoch that a witness has reported, which is metadata.NoLeaderEpoch if it has reported none.
func (k *claim) noteEpochLocked(witness, leaderEpoch int32) {
	switch {
	case k.isDecided:
	case witness == StoreWitness:
		k.decideLocked(leaderEpoch == k.leaderEpoch)
	case leaderEpoch == metadata.NoLeaderEpoch: // its replica is new, or it has led and has been removed since
		k.askStoreLocked()
	case leaderEpoch > k.leaderEpoch:
		k.decideLocked(false)
	default:
		k.missing--
		if k.missing == 0 {
			k.decideLocked(true)
		}
	}
}

func (k *claim) decideLocked(isConfirmed bool) {
	k.isDecided = true
	k.recordOutcome(isConfirmed)
	c := k.confirmation
	c.undecided--
	if c.undecided == 0 {
		close(c.done)
	}
}

func (k *claim) recordOutcome(isConfirmed bool) {
	k.isConfirmed.Store(isConfirmed)
	p, began := k.partition, k.confirmation.began
	if last := p.lastOutcome.Load(); last == nil || !last.began.After(began) {
		next := &claimOutcome{leaderEpoch: k.leaderEpoch, began: began, isConfirmed: isConfirmed}
		if !isConfirmed {
			next.refutedSince = cmp.Or(p.outcomeOf(k.leaderEpoch).refutedSince, p.manager.opts.Now())
		}
		p.lastOutcome.Store(next)
	}
	if !isConfirmed {
		p.manager.confirmations.hasRefuted.Store(true)
	}
}

// WitnessRequest asks one witness, or the store, for the leader epochs of partitions.
type WitnessRequest struct {
	Leaderships []metadata.Leadership

	manager *Manager
	witness int32
	sent    time.Time
	claims  [][]*claim // for each of Leaderships
}

// AwaitedWitnesses returns the witnesses for which NextWitnessRequest may have a request, in ascending order.
func (m *Manager) AwaitedWitnesses() []int32 {
	m.confirmations.mu.Lock()
	defer m.confirmations.mu.Unlock()
	return slices.Sorted(maps.Keys(m.confirmations.pending))
}

// NextWitnessRequest returns the request that all waiting confirmations share, or nil. The caller sends it, and then calls
// [WitnessRequest.HandleResponse].
func (m *Manager) NextWitnessRequest(witness int32) *WitnessRequest {
	m.confirmations.mu.Lock()
	defer m.confirmations.mu.Unlock()
	r, indexes := &WitnessRequest{manager: m, witness: witness, sent: m.opts.Now()}, map[metadata.Leadership]int{}
	for _, k := range m.confirmations.pending[witness] {
		if k.isDecided {
			continue
		}
		l := metadata.Leadership{TopicPartition: k.partition.TopicPartition, TopicID: k.partition.TopicID, LeaderEpoch: k.leaderEpoch}
		i, isListed := indexes[l]
		if !isListed {
			i = len(r.Leaderships)
			indexes[l] = i
			r.Leaderships = append(r.Leaderships, l)
			r.claims = append(r.claims, nil)
		}
		r.claims[i] = append(r.claims[i], k)
	}
	delete(m.confirmations.pending, witness)
	if len(r.Leaderships) == 0 {
		return nil
	}
	if _, ok := m.confirmations.awaitedSince[witness]; !ok {
		m.confirmations.awaitedSince[witness] = r.sent
	}
	return r
}

// HandleResponse takes the leader epoch that the witness has for each of Leaderships, or the error of the request.
func (r *WitnessRequest) HandleResponse(leaderEpochs []int32, err error) {
	r.manager.confirmations.mu.Lock()
	defer r.manager.confirmations.mu.Unlock()
	now := r.manager.opts.Now()
	if err == nil {
		delete(r.manager.confirmations.awaitedSince, r.witness)
		r.manager.confirmations.roundTrips[r.witness] = roundTrip{sent: r.sent, length: now.Sub(r.sent)}
	}
	for i, claims := range r.claims {
		for _, k := range claims {
			switch {
			case err == nil:
				k.noteEpochLocked(r.witness, leaderEpochs[i])
			case r.witness != StoreWitness:
				k.askStoreLocked()
			case now.Sub(k.confirmation.began) < attemptTimeout: // the next controller may respond
				r.manager.enqueueClaimsLocked(StoreWitness, k)
			}
		}
	}
}

// noteLeaders takes the leader that a witness has for each of Leaderships. It comes before HandleResponse.
func (r *WitnessRequest) noteLeaders(leaders []protocol.LeaderIDAndEpoch) {
	for i, leader := range leaders {
		p := r.claims[i][0].partition
		known := cmp.Or(p.reportedLeader.Load(), new(protocol.LeaderIDAndEpoch))
		if leader.LeaderEpoch > max(r.Leaderships[i].LeaderEpoch, known.LeaderEpoch) {
			p.reportedLeader.Store(new(leader))
		}
	}
}

// WitnessedEpoch returns the leader epoch of this broker's replica of a partition, or metadata.NoLeaderEpoch. It takes no lock, so a
// broker with a hanging disk is a witness too.
func (m *Manager) WitnessedEpoch(l metadata.Leadership) int32 {
	return m.witnessedLeader(l).LeaderEpoch
}

var unknownLeader = protocol.LeaderIDAndEpoch{LeaderID: noLeader, LeaderEpoch: metadata.NoLeaderEpoch}

func (m *Manager) witnessedLeader(l metadata.Leadership) protocol.LeaderIDAndEpoch {
	p := m.Get(l.Topic, l.Partition)
	if p == nil || !l.IsOf(p.TopicID) {
		return unknownLeader
	}
	role := p.Role()
	return protocol.LeaderIDAndEpoch{LeaderID: role.Leader, LeaderEpoch: role.LeaderEpoch}
}
