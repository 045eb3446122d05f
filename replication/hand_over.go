package replication

import (
	"context"

	"github.com/barnabas-broker/barnabas/protocol"
)

// PrepareHandOver prepares for a clean shutdown that loses no records, not even those acknowledged with acks=1. The
// partitions that this broker leads stop accepting records for the rest of their leader epoch. PrepareHandOver returns
// when their in-sync followers have caught up. If ctx ends first, it returns the partitions whose followers are still
// behind.
func (m *Manager) PrepareHandOver(ctx context.Context) (behind []protocol.TopicPartition) {
	type result struct {
		p   *Partition
		err error
	}
	waiting := map[*Partition]struct{}{}
	var led []*Partition
	for p := range m.All() {
		if role := p.Role(); role.Leader == m.opts.BrokerID && len(role.ISR) > 1 {
			led = append(led, p)
			waiting[p] = struct{}{}
		}
	}
	results := make(chan result, len(led))
	for _, p := range led {
		p.stopAppends(func(err error) { results <- result{p, err} })
	}
	for len(waiting) > 0 {
		select {
		case r := <-results:
			delete(waiting, r.p) // an error means that this broker no longer leads, so the wait is over too
		case <-ctx.Done():
			for p := range waiting {
				behind = append(behind, p.TopicPartition)
			}
			return behind
		}
	}
	return nil
}

// CancelHandOver lets the partitions accept records again that are still in the leader epoch of [Manager.PrepareHandOver].
func (m *Manager) CancelHandOver() {
	for p := range m.All() {
		p.handsOver.Store(false)
	}
}

// stopAppends rejects appends until the next leader epoch begins. It calls done when every in-sync replica has the whole
// log. It does not block: an append that is under way may wait for a hanging disk.
func (p *Partition) stopAppends(done func(error)) {
	p.handsOver.Store(true)
	awaitFollowers := func() {
		p.gate.Unlock() // no append that has missed the flag is under way any more
		l, role, err := p.Leader(-1)
		if err != nil {
			done(err)
			return
		}
		p.whenReplicated(Acknowledgement{LeaderEpoch: role.LeaderEpoch, Offset: l.LogEndOffset()}, done)
	}
	if p.gate.TryLock() {
		awaitFollowers()
		return
	}
	go func() {
		p.gate.Lock()
		awaitFollowers()
	}()
}
