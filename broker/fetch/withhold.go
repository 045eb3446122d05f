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

// An empty Fetch response tells a consumer that it has reached the end of a partition. That could be false if the leader has been
// replaced without knowing it. So a leader without a proof of its leadership "withholds" the end: the partition's response has no
// records, no offsets and no error. The other partitions are served as usual. We cannot leave the partition out, because the Java client
// would then discard the whole response. See docs/decisions/0018-confirmed-leadership.md.

// leaderLookupInterval is how long responses withhold an end before the connection gets errUnconfirmed once. The interval then starts again.
//
// If a broker reaches no other node, either the other nodes are down, or the broker is cut off and has been replaced. It cannot tell
// which. So its consumers must look for a new leader from time to time, and this is the only error that makes every client do so. With
// the default settings, the first error comes after the broker's session with the controller has expired. Closing the connection would
// work too, but programs such as kcat exit when they lose their last connection.
const leaderLookupInterval = 5 * time.Second

// rejectionWait is how long a fetch without records may wait for a rejectionProof, even if the client has asked for a shorter wait.
const rejectionWait = 2 * time.Second

// maxRejectionProofs limits how many rejectionProofs are in progress on the broker. Each connection has at most one. That alone is no
// limit, because a proof can continue for seconds after its connection has closed.
const maxRejectionProofs = 1024

// proofWaits is the state of one connection whose fetches have lacked a proof.
type proofWaits struct {
	mu sync.Mutex
	// withheldSince is when the responses began to withhold an end because a leadership is unproven. It is zero if the last response has
	// withheld no end for that reason.
	withheldSince time.Time
	// rejection is the proof that is in progress or has not been used yet, or nil. It belongs to the connection because a request can end
	// before its proof, for example if other partitions have records. The next request then uses the proof.
	rejection *rejectionProof

	waiter atomic.Pointer[replication.Waiter] // wakes the last fetch that has waited for rejection
}

func (w *proofWaits) wake() {
	if waiter := w.waiter.Swap(nil); waiter != nil {
		waiter.Fire()
	}
}

// rejectionProof is a confirmation that this broker still leads the partitions in which a consumer's positions are beyond the end. The
// broker needs it before it rejects these positions. It is valid only for the positions that the consumer had before the confirmation
// began, because a later position could come from a leader that was elected afterwards.
type rejectionProof struct {
	positions    uint64 // a hash of these positions; see positionsBeyondEnd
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

// proofWaits returns the state of the request's connection, and creates it at the first call.
func (f *fetch) proofWaits() *proofWaits {
	if f.c.ProofWaits.Load() == nil {
		f.c.ProofWaits.CompareAndSwap(nil, new(proofWaits))
	}
	return f.c.ProofWaits.Load().(*proofWaits)
}

// withhold removes the offsets from a result, so that it says nothing about the end of the partition. reason is the error from
// [replication.Partition.CheckFetchedEnd] or from checkBeyondEnd. withhold returns errUnconfirmed if the client should look for another
// leader: there is a sign of a successor, or the leadership has been unproven for leaderLookupInterval. Otherwise it returns nil.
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
	if time.Since(w.withheldSince) >= leaderLookupInterval {
		return errUnconfirmed
	}
	f.lacksProof = true
	return nil
}

// noteWithheld is called for each response to a consumer, unless it is throttled. It resets withheldSince unless the response withholds
// an end for lack of a proof. A response that carries errUnconfirmed instead thus restarts leaderLookupInterval.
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

// isBeyond reports whether a consumer's offset or last fetched epoch is beyond the log l. The consumer may then have read from a newer
// leader.
func (p *fetchPartition) isBeyond(l *log.Log) bool {
	return p.fetchOffset > l.LogEndOffset() || p.lastFetchedEpoch > l.LeaderEpoch()
}

// checkBeyondEnd is called if a consumer's position is beyond the end of the log. It returns nil if the broker may reject that position,
// and otherwise the reason to pass to withhold.
//
// The position may be valid at a newer leader that this broker does not know of. After a rejection, the consumer would reset its
// position, and repeat or skip records. So a leader must first confirm its leadership, and a follower needs a lease. While the
// confirmation is in progress, checkBeyondEnd sets res.pending.
func (f *fetch) checkBeyondEnd(partition *replication.Partition, role *replication.Role, res *fetchResult) error {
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

// confirmPositions gets one confirmation for all partitions of the request whose positions are beyond the end. It does not block. If the
// result is ready, it sets f.confirmation, and otherwise f.confirming. A connection has only one confirmation in progress at a time.
func (f *fetch) confirmPositions() {
	partitions, positions := f.positionsBeyondEnd()
	w := f.proofWaits()
	w.mu.Lock()
	defer w.mu.Unlock()
	// Start a confirmation if the connection has none, or only a finished one for other positions.
	if w.rejection == nil || (w.rejection.positions != positions && w.rejection.isDone()) {
		next := &rejectionProof{positions: positions, done: make(chan struct{})}
		w.rejection = next
		first := f.h.Replicas.BeginConfirmationFor(f.r.Arrived, partitions...)
		next.confirmation = first
		// If too many proofs are in progress, we use the unfinished confirmation as the result. The end is then withheld, and the next
		// fetch tries again.
		if first.IsSettled() || !f.h.rejectionProofs.TryAcquire(1) {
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

// positionsBeyondEnd returns the partitions that the client may read and in which its position is beyond the end. It also returns a hash
// of these positions, which does not depend on the order of the partitions.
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
