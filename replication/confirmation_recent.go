package replication

import "time"

// Fetch and acks=1 cannot wait for a Confirmation. They rely on the broker's lease, and on the outcome of the last one.

// claimOutcome is how a confirmation has ended for a partition.
type claimOutcome struct {
	leaderEpoch int32
	began       time.Time
	isConfirmed bool
}

// HasLease reports whether the broker has a lease, and has not learned of a later leader epoch.
func (p *Partition) HasLease(leaderEpoch int32) bool {
	last := p.lastOutcome.Load()
	isRefuted := last != nil && last.leaderEpoch == leaderEpoch && !last.isConfirmed
	return !isRefuted && p.manager.opts.HasLease()
}

func (p *Partition) isRecentlyConfirmed(leaderEpoch int32) bool {
	last, opts := p.lastOutcome.Load(), &p.manager.opts
	if last == nil || last.leaderEpoch != leaderEpoch {
		return false
	}
	return last.isConfirmed && opts.Now().Sub(last.began) < opts.LeaseDuration
}

// MaySignalEnd reports whether a Fetch response may say that the partition has no further records. role and highWatermark are those
// of the read. A follower always may: its consumers accept that it is behind.
func (p *Partition) MaySignalEnd(role *Role, highWatermark int64) bool {
	if role.Leader != p.brokerID || len(role.Replicas) == 1 {
		return true
	}
	if highWatermark < p.epochStart.Load() {
		return false // the previous leader may have committed more
	}
	return p.HasLease(role.LeaderEpoch) || p.isRecentlyConfirmed(role.LeaderEpoch)
}

// MayAcknowledgeAlone reports whether records that were appended in leaderEpoch with acks=1 need not wait for replication. A
// confirmation does not replace the lease, because the broker may be fenced next. The exception is an ISR that commits nothing.
func (p *Partition) MayAcknowledgeAlone(leaderEpoch int32) bool {
	role := p.Role()
	if len(role.Replicas) == 1 || p.HasLease(leaderEpoch) {
		return true
	}
	return len(role.ISR) < role.MinISR && p.isRecentlyConfirmed(leaderEpoch)
}

// TakeRefuted reports whether a leadership has been refuted since the last call. Others may then have ended too.
func (m *Manager) TakeRefuted() bool { return m.confirmations.hasRefuted.Swap(false) }

// RenewConfirmations begins a confirmation of all leaderships. It also wakes the fetch sessions of those that may not signal their
// end, so that their consumers look for the leader.
func (m *Manager) RenewConfirmations() *Confirmation {
	var led []*Partition
	for p := range m.All() {
		role := p.Role()
		if role.Leader != m.opts.BrokerID || len(role.Replicas) == 1 {
			continue
		}
		led = append(led, p)
		if !p.HasLease(role.LeaderEpoch) && !p.isRecentlyConfirmed(role.LeaderEpoch) {
			p.Wake()
		}
	}
	return m.BeginConfirmation(led...)
}
