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

// leaderLookupInterval is the time between two errors for a connection whose responses keep withholding an end. After this time, one
// response carries NOT_LEADER_OR_FOLLOWER (errUnconfirmed), and the interval starts again.
//
// If a broker reaches no other node, either the other nodes are down, or the broker is cut off and has been replaced. It cannot tell
// which. So its consumers must look for a new leader from time to time. NOT_LEADER_OR_FOLLOWER is the only error code that makes every
// client do so. Closing the connection would work too, but programs such as kcat exit when they lose their last connection.
//
// With the default settings, the first error comes after the broker's session with the controller has expired. By then, the controller
// can have elected a new leader for the consumer to find.
const leaderLookupInterval = 5 * time.Second

// outOfRangeWait is how long a fetch without records may wait for an outOfRangeProof, even if the client has asked for a shorter wait.
const outOfRangeWait = 2 * time.Second

// maxOutOfRangeProofs limits how many outOfRangeProofs are in progress on the broker. Each connection has at most one, but a proof can
// continue for seconds after its connection has closed. So without this limit, a client could start any number of proofs by reconnecting.
const maxOutOfRangeProofs = 1024

// proofWaits is the state that a connection keeps once one of its fetches has needed a proof of leadership that the broker did not have.
type proofWaits struct {
	mu sync.Mutex
	// withheldSince is when the connection's responses began to withhold an end for lack of a proof. It is zero if the last response did
	// not do so.
	withheldSince time.Time
	// proof is the connection's current outOfRangeProof, which is either in progress, or finished and not used yet. It is nil if there
	// is none. The connection keeps it because a fetch can get its response before the proof has finished, for example if other
	// partitions have records. The next fetch then uses the proof.
	proof *outOfRangeProof

	waiter atomic.Pointer[replication.Waiter] // wakes the fetch that is waiting for the outOfRangeProof to finish
}

func (w *proofWaits) wake() {
	if waiter := w.waiter.Swap(nil); waiter != nil {
		waiter.Fire()
	}
}

// outOfRangeProof is a confirmation of leadership that the broker needs before it rejects a consumer's position.
//
// A consumer may fetch at a position beyond the end of the log. The broker normally rejects that with OFFSET_OUT_OF_RANGE, or reports
// that the logs have diverged. But the consumer may have got its position from a newer leader that this broker does not know of. So the
// broker first confirms that it still leads.
//
// The proof is valid only for the positions that the consumer had when the confirmation began. A later position could come from a leader
// that was elected after the confirmation.
type outOfRangeProof struct {
	positions    uint64 // a hash of these positions; see positionsBeyondEnd
	done         chan struct{}
	confirmation *replication.Confirmation // set before done is closed
}

func (r *outOfRangeProof) isDone() bool {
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

// withhold removes the offsets from a result, so that it says nothing about the end of the partition. The argument reason is the error
// from [replication.Partition.CheckFetchedEnd] or from checkBeyondEnd.
//
// withhold normally returns nil. It returns errUnconfirmed, which makes the client look for another leader, in two cases: there is a sign
// that another broker leads the partition, or the leadership has been unproven for leaderLookupInterval.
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

// resetLookupInterval restarts the connection's leaderLookupInterval if this response does not withhold an end for lack of a proof. That is so
// after a normal read. It is also so if the response carries errUnconfirmed, because withhold does not set f.lacksProof then.
//
// It is called for each response to a consumer, except for a throttled response.
func (f *fetch) resetLookupInterval() {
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
// position, and repeat or skip records. So a leader must first confirm its leadership. While the confirmation is in progress,
// checkBeyondEnd sets res.pending. A follower only needs a lease, which shows that the cluster has recently counted it as alive; see
// [replication.Manager.HasLease].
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

// confirmPositions starts or continues one confirmation for all partitions of the request whose positions are beyond the end. It does not
// block. If the result is ready, it stores the result in f.confirmation. Otherwise it sets f.confirming to a channel to wait on. A
// connection has only one confirmation in progress at a time.
func (f *fetch) confirmPositions() {
	partitions, positions := f.positionsBeyondEnd()
	w := f.proofWaits()
	w.mu.Lock()
	defer w.mu.Unlock()
	// Start a confirmation if the connection has none, or only a finished one for other positions.
	if w.proof == nil || (w.proof.positions != positions && w.proof.isDone()) {
		next := &outOfRangeProof{positions: positions, done: make(chan struct{})}
		w.proof = next
		first := f.h.Replicas.BeginConfirmationFor(f.r.Arrived, partitions...)
		next.confirmation = first
		// If the broker is at maxOutOfRangeProofs, we do not wait for the confirmation. An unfinished confirmation proves nothing, so this
		// fetch withholds the end, and the next fetch tries again.
		if first.IsSettled() || !f.h.outOfRangeProofs.TryAcquire(1) {
			close(next.done)
		} else {
			slots := f.h.outOfRangeProofs
			first.Then(f.r.Context(), func(c *replication.Confirmation) {
				defer slots.Release(1)
				next.confirmation = c
				close(next.done)
				w.wake()
			})
		}
	}
	if w.proof.positions != positions || !w.proof.isDone() {
		f.confirming = w.proof.done
		return
	}
	f.confirmation, w.proof = w.proof.confirmation, nil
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
