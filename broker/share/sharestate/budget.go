package sharestate

import (
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The group coordinator counts each state for the principal of its group, with room for prepaidBatches. A state has more when
// its members leave many gaps between the records that they acknowledge. The requests to the share coordinator name no
// principal, so these batches count for one owner of their own, which cannot take the memory of the others.
const (
	batchesOwner   = "share groups with many unacknowledged records"
	prepaidBatches = 16
	batchBytes     = 28
)

func excessBytes(batches int) int64 { return int64(max(0, batches-prepaidBatches)) * batchBytes }

// countedBytes returns what a state counts in the budget. s may be nil.
func (s *state) countedBytes() int64 {
	if s == nil {
		return 0
	}
	return excessBytes(cap(s.batches))
}

// CountLoaded implements [coordinator.Counter].
func (s *shard) CountLoaded() {
	for _, state := range s.states {
		s.account.Add(batchesOwner, state.countedBytes())
	}
}

// checkRoom rejects an update that adds batches for which the budget has no room. An update that closes gaps is never rejected.
func (s *shard) checkRoom(old *state, u *Update) error {
	if old == nil || len(old.batches)+2*len(u.Batches) <= prepaidBatches {
		return nil
	}
	merged := locks.Merge(old.batches, u.Batches, max(old.startOffset, u.StartOffset))
	more := excessBytes(len(merged)) - excessBytes(len(old.batches))
	if more <= 0 {
		return nil
	}
	if err := s.account.Take(limit.Claim{Owner: batchesOwner, Bytes: more, IsNew: true}); err != nil {
		return protocol.Errorf(protocol.ErrCoordinatorNotAvailable, "The broker has no memory for more gaps between acknowledged records.")
	}
	s.account.Add(batchesOwner, -more) // the caller counts the state after the update
	return nil
}
