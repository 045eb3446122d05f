package replication

import "slices"

// NearestReplica returns the follower from which a consumer should read offset. Among the in-sync followers that have the
// offset and that isNear accepts, it picks the one with the longest log. It returns -1 if there is none.
func (p *Partition) NearestReplica(offset int64, isNear func(broker int32) bool) int32 {
	opts := &p.manager.opts
	// If this broker has no lease, what it knows of the followers may be out of date. The followers may also have lost their leases,
	// and would then send the consumer back.
	if !opts.HasLease() {
		return -1
	}
	// Until a new leader has caught up, it does not know how much is committed, and neither do its followers. A follower could give the
	// consumer an end offset that is too low.
	if !p.IsCaughtUp() {
		return -1
	}
	p.leaderMu.Lock()
	defer p.leaderMu.Unlock()
	if p.leader == nil {
		return -1
	}
	var best *follower
	for i := range p.leader.followers {
		f := &p.leader.followers[i]
		hasOffset := f.logStart <= offset && offset <= f.provenOffset
		isInSync := slices.Contains(p.leader.isr, f.broker) && f.disconnectedAt.IsZero()
		isLongest := best == nil || f.provenOffset > best.provenOffset
		if hasOffset && isInSync && isLongest && isNear(f.broker) && p.isHealthy(f.broker) {
			best = f
		}
	}
	if best == nil {
		return -1
	}
	return best.broker
}

// SendHighWatermark makes the leader send its high watermark to a follower now, if the follower does not know it yet.
func (p *Partition) SendHighWatermark(follower int32) {
	p.waiters.markFeeds(func(f *Feed) bool { return f.Follower == follower })
}

// SendsConsumersBack reports whether this replica is a follower that should send its consumers back to the leader, because they
// might wait here in vain for committed records. That is so if the broker has no lease or should not serve consumers
// (Options.TakesConsumers), or if the replica is out of sync or lags.
func (p *Partition) SendsConsumersBack() bool {
	opts := &p.manager.opts
	if opts.TakesConsumers == nil || p.Role().Leader == p.brokerID {
		return false
	}
	return !opts.HasLease() || !p.isHealthy(p.brokerID) || !p.isInSync(p.brokerID) || p.Lag() > 0
}

func (p *Partition) isHealthy(broker int32) bool {
	takes := p.manager.opts.TakesConsumers
	return takes == nil || takes(broker)
}

// wakeStrandedConsumers wakes the fetches that wait at this follower if they must return to the leader. A fetch session would
// otherwise not read a quiet partition again, and its consumer would stay here.
func (p *Partition) wakeStrandedConsumers() {
	if p.waiters.count.Load() > 0 && p.SendsConsumersBack() {
		p.Wake()
	}
}
