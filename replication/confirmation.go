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

// A leader that was paused or cut off does not know that the controller has elected a successor. If it gave a client its old end
// offset, the client would miss committed records. So the leader first proves that it still leads. This file has the logic of
// that proof, without I/O. See also docs/decisions/0018-confirmed-leadership.md.
//
// Invariant: a Confirmation proves the leadership at one moment, and uses only the responses to requests that were built after that
// moment. A response to an earlier request could have been sent just before a successor was elected.

// StoreWitness is the pseudo broker id of the metadata store, which is asked in the same way as a witness.
const StoreWitness int32 = -1

// ErrUnproven means that a leadership is neither confirmed nor known to have a successor. It wraps LEADER_NOT_AVAILABLE, which
// makes clients refresh their metadata and retry.
var ErrUnproven = fmt.Errorf("%w: neither the controller nor the in-sync replicas confirm that this broker leads", protocol.ErrLeaderNotAvailable)

// Confirmation is one attempt to prove that this broker was still the leader of some partitions at a given moment, such as the
// arrival of a request. It is safe for concurrent use.
//
// A witness of a partition is another replica that the controller could choose as leader in a clean election. A successor takes
// its role before it commits anything. So if no witness knows a later leader epoch, no successor has committed a record.
//
// A proof is either a response from every witness that it knows no later epoch, or a response from the metadata store that the
// leader epoch is still current. With a proof, the leadership is confirmed. If a witness reports a later epoch, or the store
// reports another epoch, the leadership is refuted. A partition without witnesses is confirmed at once.
type Confirmation struct {
	manager *Manager
	moment  time.Time             // the time for which the leaderships are to be proven
	began   time.Time             // when this attempt began
	claims  []*claim              // the claims that needed a request to witnesses
	byOwner map[*Partition]*claim // all claims, including those that were confirmed at once
	done    chan struct{}         // closed when all claims are decided

	undecided int // guarded by confirmations.mu
}

// claim is the statement that this broker leads one partition in one leader epoch. A claim is decided when it has been confirmed
// or refuted.
type claim struct {
	confirmation *Confirmation
	partition    *Partition
	leaderEpoch  int32
	isConfirmed  atomic.Bool

	// Guarded by confirmations.mu.
	missing   int  // witnesses that have not confirmed
	isAtStore bool // askStoreLocked must not queue the claim for the store again
	isDecided bool
}

// confirmations holds the state that all Confirmations of a Manager share. The maps are keyed by witness.
type confirmations struct {
	hasRefuted atomic.Bool // a claim has been refuted since the last call of TakeRefuted

	mu      sync.Mutex
	pending map[int32][]*claim      // the claims that wait for the next request
	wake    map[int32]chan struct{} // wakes the goroutine that sends the requests
	// awaitedSince says since when a witness has been silent: it is the time of the first request after the witness's last response.
	// There is no entry if the witness has responded to its last request.
	awaitedSince map[int32]time.Time
	roundTrips   map[int32]roundTrip // the last successful request
}

type roundTrip struct {
	sent   time.Time
	length time.Duration
}

// witnesses returns the other replicas that the controller could choose in a clean election. These are the members of the ISR and
// of the proposed ISR: only the leader adds replicas to the ISR, so it knows them all. If the ISR is below min.insync.replicas, a
// replica that has left it may still be an eligible leader replica (KIP-966). The leader does not learn which replicas are
// eligible, so all followers are witnesses then. The same holds while the controller's lists hold the commits.
//
// If the topic allows unclean elections, the controller can also choose a replica outside the ISR. Such replicas are still not
// witnesses, because the operator has put availability first. If they were, the last in-sync replica could not serve clients while one
// of them and the controller are both down.
func (l *leader) witnesses(hasEligibleReplicas bool) (brokers []int32) {
	mayAllBeEligible := hasEligibleReplicas && (len(l.isr) < l.minInSync || l.isHeld)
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

// BeginConfirmation starts a confirmation for the present moment, and does not wait for it. It skips nil entries, duplicates, and
// partitions that this broker does not lead or whose role is outdated.
func (m *Manager) BeginConfirmation(partitions ...*Partition) *Confirmation {
	return m.BeginConfirmationFor(m.opts.Now(), partitions...)
}

// BeginConfirmationFor is like BeginConfirmation, for a moment in the past. A partition needs no request if a confirmation that
// began after that moment has already confirmed it.
func (m *Manager) BeginConfirmationFor(moment time.Time, partitions ...*Partition) *Confirmation {
	return m.beginConfirmation(moment, partitions, len(partitions) <= maxUrgentPartitions)
}

// beginConfirmation creates a claim for each partition, and queues the claims for their witnesses. If a witness has been silent for a
// while, its claims go to the store too.
//
// If isUrgent is true, a witness's claims also go to the store if the store merely responds faster than that witness. Callers pass
// false for many partitions and for background work, to limit the load on the store.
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

// askForSuccessor is called for a partition whose role on this broker may be out of date (see Options.IsOutdated). It asks the other
// replicas which broker leads, so that [Partition.Successor] can name that broker. It takes no lock of the partition, because the
// holder of such a lock may be waiting for a hanging disk.
func (m *Manager) askForSuccessor(p *Partition, role *Role) {
	c := &Confirmation{manager: m, began: m.opts.Now(), done: make(chan struct{}), undecided: 1}
	// The claim only serves to send the requests, and must never be confirmed. So missing is too high to reach 0, and isAtStore keeps
	// the claim from being queued for the store.
	k := &claim{confirmation: c, partition: p, leaderEpoch: role.LeaderEpoch, missing: math.MaxInt, isAtStore: true}
	m.confirmations.mu.Lock()
	defer m.confirmations.mu.Unlock()
	for _, id := range role.Replicas {
		if id != m.opts.BrokerID {
			m.enqueueClaimsLocked(id, k)
		}
	}
}

// isStoreFasterLocked reports whether the store should be asked at once, because it will probably respond before the witness.
// That is so if the witness has been silent for slowWitness. For an urgent confirmation, it is also so if the last round trip to
// the witness took longer than the store needs.
func (m *Manager) isStoreFasterLocked(witness int32, now time.Time, isUrgent bool) bool {
	if since, ok := m.confirmations.awaitedSince[witness]; ok && now.Sub(since) >= slowWitness {
		return true
	}
	toStore := storeReadPause
	// An old measurement of the store is ignored. The store then looks fast, so it gets a request and is measured again.
	if last := m.confirmations.roundTrips[StoreWitness]; now.Sub(last.sent) < roundTripLifetime {
		toStore += last.length
	}
	return isUrgent && m.confirmations.roundTrips[witness].length > toStore && m.opts.IsStoreExact()
}

// IsDone reports whether each leadership has been confirmed or refuted.
func (c *Confirmation) IsDone() bool { return isSignaled(c.done) }

// Check reports whether the caller may give a client data that it has read from p as the leader in leaderEpoch. The caller must have
// read the data after the confirmation's moment. p may be nil.
//
// A nil result means that the data is no older than that moment. The error is NOT_LEADER_OR_FOLLOWER if there is a sign of another
// leader, and otherwise [ErrUnproven].
func (c *Confirmation) Check(p *Partition, leaderEpoch int32) error {
	k := c.byOwner[p]
	if k == nil {
		return protocol.ErrNotLeaderOrFollower
	}
	isConfirmed := k.isConfirmed.Load()
	switch {
	// The caller may have read in the epoch just before the confirmed epoch. This broker has led in both, and no other broker can
	// have led between two consecutive epochs.
	case isConfirmed && k.leaderEpoch <= leaderEpoch+1:
		return nil
	case isConfirmed, p.hasSuccessor():
		return protocol.ErrNotLeaderOrFollower
	}
	return ErrUnproven
}

// IsSettled reports whether each leadership is either confirmed or known to have a successor, so that a further attempt would
// change nothing.
func (c *Confirmation) IsSettled() bool {
	return c.IsDone() && !c.hasUnproven()
}

func (c *Confirmation) hasUnproven() bool {
	return slices.ContainsFunc(c.claims, func(k *claim) bool { return !k.isConfirmed.Load() && !k.partition.hasSuccessor() })
}

// CheckEnd returns nil if the caller may give a client the end offset of p. A high watermark that the caller reads after this
// call then includes all records that were committed before the confirmation's moment. The errors are retriable. p may be nil.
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

// AskStore queues the undecided claims for the metadata store. It is called when the witnesses are slow to respond.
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

// noteEpochLocked applies the leader epoch that a witness or the store has reported for the claim's partition. leaderEpoch is
// metadata.NoLeaderEpoch if the witness does not host the partition.
func (k *claim) noteEpochLocked(witness, leaderEpoch int32) {
	switch {
	case k.isDecided:
	case witness == StoreWitness:
		k.decideLocked(leaderEpoch == k.leaderEpoch)
	case leaderEpoch == metadata.NoLeaderEpoch:
		// The witness has no replica. It may not have created the replica yet, or it may have led the partition and have been
		// removed since. Only the store can tell.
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

// recordOutcome stores the result in the claim. It also stores it as the partition's last outcome, unless a confirmation that
// began later has already been decided.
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
	claims  [][]*claim // for each element of Leaderships, the claims that wait for it
}

// NextWitnessRequest returns one request for all undecided claims that are queued for a witness, or nil if there are none. The
// caller sends it, and then calls [WitnessRequest.HandleResponse].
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

// HandleResponse processes the leader epochs that the witness has reported, one for each element of Leaderships, or the error of
// the request. If a witness has failed, its claims go to the store. If the store has failed, recent claims are queued for it
// again.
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
			case now.Sub(k.confirmation.began) < attemptTimeout: // a newly elected controller may respond
				r.manager.enqueueClaimsLocked(StoreWitness, k)
			}
		}
	}
}

// noteLeaders remembers the later leaders that a witness has reported, for [Partition.Successor]. leaders has one entry for each
// element of Leaderships. It must be called before HandleResponse, which wakes the requests that look for the successor.
func (r *WitnessRequest) noteLeaders(leaders []protocol.LeaderIDAndEpoch) {
	for i, leader := range leaders {
		p := r.claims[i][0].partition
		known := cmp.Or(p.reportedLeader.Load(), new(protocol.LeaderIDAndEpoch))
		if leader.LeaderEpoch > max(r.Leaderships[i].LeaderEpoch, known.LeaderEpoch) {
			p.reportedLeader.Store(new(leader))
		}
	}
}

// WitnessedEpoch returns the leader epoch that this broker reports as a witness: the epoch of its replica of the partition, or
// metadata.NoLeaderEpoch if it has no replica. It takes no lock, so a broker with a hanging disk can still respond.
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
