package replication

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A Confirmation costs a round trip, which is too slow for each Fetch and for each Produce with acks=1. These requests rely on
// the broker's lease (see [Manager.HasLease]), and on the outcome of the partition's last confirmation.

// claimOutcome is the result of a confirmation for one partition.
type claimOutcome struct {
	leaderEpoch  int32
	began        time.Time // when that confirmation began
	isConfirmed  bool
	refutedSince time.Time // when the first of the consecutive refutations arrived; zero if isConfirmed
}

// outcomeOf returns the last outcome for a leader epoch, or the zero value.
func (p *Partition) outcomeOf(leaderEpoch int32) claimOutcome {
	if last := p.lastOutcome.Load(); last != nil && last.leaderEpoch == leaderEpoch {
		return *last
	}
	return claimOutcome{}
}

// HasLease reports whether this broker has a lease, which means that the cluster has recently counted it as alive. A lease begins
// when the broker sends a heartbeat that the controller accepts, and ends before the controller would fence the broker for
// silence. On ZooKeeper, the lease is the session.
//
// A lease is weaker than a proof (see [Confirmation]), because the controller can also replace a leader that is alive.
func (m *Manager) HasLease() bool { return m.opts.HasLease() }

// HasLease reports whether the broker has a lease, and the last confirmation has not refuted its leadership in leaderEpoch.
func (p *Partition) HasLease(leaderEpoch int32) bool {
	return p.outcomeOf(leaderEpoch).refutedSince.IsZero() && p.manager.HasLease()
}

func (p *Partition) isRecentlyConfirmed(leaderEpoch int32) bool {
	last, opts := p.outcomeOf(leaderEpoch), &p.manager.opts
	return last.isConfirmed && opts.Now().Sub(last.began) < opts.LeaseDuration
}

// Successor returns the other broker that a witness has named as the leader after leaderEpoch, or nil.
func (p *Partition) Successor(leaderEpoch int32) *protocol.LeaderIDAndEpoch {
	reported := p.reportedLeader.Load()
	if reported == nil || reported.LeaderEpoch <= leaderEpoch || reported.LeaderID < 0 || reported.LeaderID == p.brokerID {
		return nil
	}
	return reported
}

// hasSuccessor reports whether there is a sign that another broker leads the partition.
//
// A refuted leader epoch does not prove that, because the controller also begins new epochs with the same leader. A witness may learn
// of such an epoch before this broker does. So a refutation counts as a sign only after metadataDelay, if this broker has still not
// received a new role by then.
func (p *Partition) hasSuccessor() bool {
	role, opts := p.Role(), &p.manager.opts
	if role.Leader != p.brokerID || p.Successor(role.LeaderEpoch) != nil || p.isOutdated() || opts.IsFenced() {
		return true
	}
	since := p.outcomeOf(role.LeaderEpoch).refutedSince
	return !since.IsZero() && opts.Now().Sub(since) >= metadataDelay
}

// CheckRecentProof returns nil if a leader has a lease or a recent confirmation. It also returns nil for a follower, and for the
// only replica of a partition. It returns the same errors as [Confirmation.Check].
func (p *Partition) CheckRecentProof(role *Role) error {
	switch {
	case role.Leader != p.brokerID, len(role.Replicas) == 1, p.HasLease(role.LeaderEpoch), p.isRecentlyConfirmed(role.LeaderEpoch):
		return nil
	case p.hasSuccessor():
		return protocol.ErrNotLeaderOrFollower
	}
	return ErrUnproven
}

// CheckFetchedEnd returns nil if a Fetch response may tell a consumer that the partition has no further records. role and highWatermark
// are the values with which the caller has read the partition. On a follower the result is always nil, because consumers accept that a
// follower can be behind. The errors are the same as for [Confirmation.CheckEnd].
func (p *Partition) CheckFetchedEnd(role *Role, highWatermark int64) error {
	if !p.hasConsumers.Load() {
		p.hasConsumers.Store(true)
	}
	if err := p.CheckRecentProof(role); err != nil {
		return err
	}
	if role.Leader == p.brokerID && len(role.Replicas) > 1 && highWatermark < p.epochStart.Load() {
		return protocol.ErrOffsetNotAvailable // the previous leader may have committed more
	}
	return nil
}

// MayAcknowledgeAlone reports whether records that were appended in leaderEpoch with acks=1 may be acknowledged before they are
// replicated. If the partition has other replicas, that requires a lease. A recent confirmation is not enough, because a broker
// without a lease can be fenced in the next moment, and the records could be lost.
//
// If the ISR is below min.insync.replicas, a recent confirmation is enough after all. The high watermark does not move then, so a
// writer that waited for replication would wait in vain.
func (p *Partition) MayAcknowledgeAlone(leaderEpoch int32) bool {
	role := p.Role()
	if len(role.Replicas) == 1 || p.HasLease(leaderEpoch) {
		return true
	}
	return len(role.ISR) < role.MinISR && p.isRecentlyConfirmed(leaderEpoch)
}

// TakeRefuted reports whether a leadership has been refuted since the last call. If so, this broker may have lost other
// leaderships too.
func (m *Manager) TakeRefuted() bool { return m.confirmations.hasRefuted.Swap(false) }

// RenewConfirmations starts a confirmation for all partitions that this broker leads and that have other replicas. It also wakes
// the fetches of the partitions that fail [Partition.CheckRecentProof]. A fetch session would otherwise not read a quiet
// partition again, and would not notice that the proof is missing.
func (m *Manager) RenewConfirmations() *Confirmation {
	return m.beginConfirmation(m.opts.Now(), m.prepareRenewal(), false)
}

// maxWitnessesOfUnused defines a large cluster for RenewUsedConfirmations. If the partitions that this broker leads have replicas on
// more other brokers than this, the unused partitions are skipped.
const maxWitnessesOfUnused = 8

// RenewUsedConfirmations is a cheaper RenewConfirmations, for a broker whose lease has ended or may end soon.
//
// If the controller quorum is slow, all brokers lose their leases together, and all ask each other for confirmations. To limit that
// load in a large cluster, this method skips the partitions that no client has used on this broker. The first consumer of a skipped
// partition still gets its records, but learns of the end offset only after the next renewal.
func (m *Manager) RenewUsedConfirmations() *Confirmation {
	led := m.prepareRenewal()
	brokers := map[int32]bool{}
	for _, p := range led {
		for _, id := range p.Role().Replicas {
			brokers[id] = true
		}
	}
	if len(brokers) > 1+maxWitnessesOfUnused {
		led = slices.DeleteFunc(led, (*Partition).isUnused)
	}
	return m.beginConfirmation(m.opts.Now(), led, false)
}

func (p *Partition) isUnused() bool {
	hasProducers := p.Traffic.Produces.Load() > 0 || p.Traffic.FailedProduces.Load() > 0
	return !hasProducers && !p.hasConsumers.Load() && !strings.HasPrefix(p.Topic, "__")
}

// prepareRenewal returns the partitions that this broker leads and that have other replicas. It wakes the fetches of the
// partitions without a recent proof, and asks for the successor wherever the role is outdated.
func (m *Manager) prepareRenewal() (led []*Partition) {
	for p := range m.All() {
		role := p.Role()
		if role.Leader != m.opts.BrokerID || len(role.Replicas) == 1 {
			continue
		}
		led = append(led, p)
		if p.isOutdated() {
			m.askForSuccessor(p, role)
		}
		if p.CheckRecentProof(role) != nil {
			p.Wake()
		}
	}
	return led
}
