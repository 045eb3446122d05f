package replication

import (
	"maps"
	"slices"
	"sync"
)

// FollowerDelay says how long records have waited for an in-sync follower, from their append until the follower reported them.
// That time includes the network round trip and any pauses of the leader, so a long delay need not be the follower's fault. It is
// only shown to operators, and no decision about a node depends on it.
type FollowerDelay struct {
	Records int64   // the number of records appended while the follower was in sync
	Seconds float64 // the sum of their waits so far
}

// measureDelays updates the delay of each in-sync follower, and is called before an event is applied. Each record that a follower lacks
// has waited for the whole time since the last event. So the delay grows by that time multiplied by the number of those records. That
// gives the exact sum without a timestamp for each append.
func (l *leader) measureDelays(e *event) {
	if len(l.followers) == 0 {
		return
	}
	if l.measuredAt.IsZero() {
		l.measuredAt = e.now
	}
	passed := max(0, e.now.Sub(l.measuredAt))
	if passed > 0 {
		l.measuredAt = e.now
	}
	for i := range l.followers {
		if f := &l.followers[i]; slices.Contains(l.isr, f.broker) {
			lacking := max(0, l.logEnd-max(f.provenOffset, l.highWatermark))
			f.delay.Seconds += float64(lacking) * passed.Seconds()
			f.delay.Records += max(0, e.logEnd-l.logEnd)
		}
	}
}

// followerDelays holds the delays of each follower, summed over all partitions. Each partition adds its delays at a tick, so that
// appends to different partitions do not share a counter.
type followerDelays struct {
	mu       sync.Mutex
	byBroker map[int32]FollowerDelay
}

// collect adds the delays of a leader's followers to the sums, and resets them. The caller holds the partition's leaderMu.
func (d *followerDelays) collect(l *leader) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byBroker == nil {
		d.byBroker = map[int32]FollowerDelay{}
	}
	for i := range l.followers {
		f := &l.followers[i]
		sum := d.byBroker[f.broker]
		d.byBroker[f.broker] = FollowerDelay{Records: sum.Records + f.delay.Records, Seconds: sum.Seconds + f.delay.Seconds}
		f.delay = FollowerDelay{}
	}
}

// FollowerDelays returns the delays summed since the manager was created, by the follower's broker id. They are up to a second
// old.
func (m *Manager) FollowerDelays() map[int32]FollowerDelay {
	m.delays.mu.Lock()
	defer m.delays.mu.Unlock()
	return maps.Clone(m.delays.byBroker)
}
