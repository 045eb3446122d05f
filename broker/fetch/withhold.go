package fetch

import (
	"errors"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// A Fetch response withholds the end of a partition while the leader has no proof for it. The partition then has no records, no offsets
// and no error, and the others are served as usual. It is not left out, because the Java client would discard the whole response.

// searchInterval is how often a connection gets errUnconfirmed in place of that. A broker that reaches no other node cannot tell a lost
// quorum from its own isolation, and only this error makes every client look for a successor. The first comes when the broker's session
// has ended. A closed connection would do too, but programs such as kcat exit when they lose their last one.
const searchInterval = 5 * time.Second

// rejectionWait is the least time that a fetch without records waits for the proof that an offset is out of range.
const rejectionWait = 2 * time.Second

// maxRejectionProofs bounds those proofs that are under way. Each connection has one, but it can outlive its connection by seconds.
const maxRejectionProofs = 1024

// proofWaits is the state of one connection whose fetches have lacked a proof.
type proofWaits struct {
	mu sync.Mutex
	// withheldSince is when the responses began to withhold a partition with an unproven leader. It is zero if the last one has not.
	withheldSince time.Time
	// rejection outlives a request that has ended early, because other partitions had records. It may be nil.
	rejection *rejectionProof

	waiter atomic.Pointer[replication.Waiter] // of the last fetch that has waited for that proof
}

func (w *proofWaits) wake() {
	if waiter := w.waiter.Swap(nil); waiter != nil {
		waiter.Fire()
	}
}

// rejectionProof is a confirmation that has begun after a client had positions beyond the end.
type rejectionProof struct {
	positions    uint64 // a hash of them
	done         chan struct{}
	confirmation *replication.Confirmation // set before done is closed
}

func (r *rejectionProof) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

func (f *fetch) proofWaits() *proofWaits {
	if f.c.ProofWaits.Load() == nil {
		f.c.ProofWaits.CompareAndSwap(nil, new(proofWaits))
	}
	return f.c.ProofWaits.Load().(*proofWaits)
}

// withhold removes all that a result says about the end of its partition, for a reason of [replication.Partition.CheckFetchedEnd].
// It returns an error if the client should look for another leader.
func (f *fetch) withhold(p *fetchPartition, res *fetchResult, reason error) error {
	res.out, res.isAtEnd = emptyResponse(p), false
	f.setAbortedTransactions(&res.out, nil)
	switch {
	case errors.Is(reason, protocol.ErrNotLeaderOrFollower):
		return errUnconfirmed
	case !errors.Is(reason, replication.ErrUnproven):
		return nil
	}
	w := f.proofWaits()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.withheldSince.IsZero() {
		w.withheldSince = time.Now()
	}
	if time.Since(w.withheldSince) >= searchInterval {
		return errUnconfirmed
	}
	f.lacksProof = true
	return nil
}

// noteWithheld is called for a response that is sent.
func (f *fetch) noteWithheld() {
	w, hasWaited := f.c.ProofWaits.Load().(*proofWaits)
	if !hasWaited {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !f.lacksProof {
		w.withheldSince = time.Time{}
	}
}

// isBeyond reports whether a consumer's position may come from a later leader than that of the log l.
func (p *fetchPartition) isBeyond(l *log.Log) bool {
	return p.fetchOffset > l.LogEndOffset() || p.lastFetchedEpoch > l.LeaderEpoch()
}

// checkRejection returns nil if a consumer may learn that its position is beyond the end, and else a reason for withhold. If it has that
// position from the next leader, it would repeat or skip records. While the confirmation is under way, res.pending is set.
func (f *fetch) checkRejection(partition *replication.Partition, role *replication.Role, res *fetchResult) error {
	if role.Leader != f.h.NodeID {
		if !partition.HasLease(role.LeaderEpoch) {
			return protocol.ErrNotLeaderOrFollower
		}
		return nil
	}
	if err := partition.CheckRecentProof(role); err != nil {
		return err
	}
	if f.confirmation == nil && f.confirming == nil {
		f.confirmPositions()
	}
	if f.confirmation == nil {
		res.pending = f.confirming
		return protocol.ErrOffsetNotAvailable
	}
	return f.confirmation.Check(partition, role.LeaderEpoch)
}

// confirmPositions sets f.confirmation for all partitions that are beyond their end, or else f.confirming. A connection has one
// confirmation under way at a time.
func (f *fetch) confirmPositions() {
	partitions, positions := f.positionsBeyondEnd()
	w := f.proofWaits()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.rejection == nil || (w.rejection.positions != positions && w.rejection.isDone()) {
		next := &rejectionProof{positions: positions, done: make(chan struct{})}
		w.rejection = next
		first := f.h.Replicas.BeginConfirmationFor(f.r.Arrived, partitions...)
		next.confirmation = first
		if first.IsSettled() || !f.h.rejectionProofs.TryAcquire(1) { // the next fetch tries again
			close(next.done)
		} else {
			slots := f.h.rejectionProofs
			first.Then(f.r.Context(), func(c *replication.Confirmation) {
				defer slots.Release(1)
				next.confirmation = c
				close(next.done)
				w.wake()
			})
		}
	}
	if w.rejection.positions != positions || !w.rejection.isDone() {
		f.confirming = w.rejection.done
		return
	}
	f.confirmation, w.rejection = w.rejection.confirmation, nil
}

// positionsBeyondEnd returns those partitions, and a hash of their positions that does not depend on their order.
func (f *fetch) positionsBeyondEnd() (partitions []*replication.Partition, hash uint64) {
	type position struct {
		partition protocol.TopicPartition
		offset    int64
		epoch     int32
	}
	for i := range f.partitions {
		asked := &f.partitions[i]
		p := f.h.Replicas.Get(asked.name, asked.key.partition)
		if p == nil || !f.h.Decide(f.r, acl.Read, acl.Topic(asked.name)).Allowed {
			continue
		}
		if l, err := p.Log(); err == nil && asked.isBeyond(l) {
			partitions = append(partitions, p)
			hash += maphash.Comparable(redirectSeed, position{p.TopicPartition, asked.fetchOffset, asked.lastFetchedEpoch})
		}
	}
	return partitions, hash
}
