package share

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/protocol"
)

// shareWrite is a change to store, and the function to call with the outcome.
type shareWrite struct {
	*locks.Write
	done  func(error) // or nil
	since time.Time
}

// maxStorePause is the longest pause between two attempts to store changes.
const maxStorePause = 200 * time.Millisecond

// storePendingChanges merges all changes that have accumulated since the last request, and sends them to the share coordinator. Only one
// request at a time is in flight, so the changes stay in order. failures counts the requests that have failed in a row.
//
// A failed change is retried for as long as this copy of the state is in use. An acknowledged record stays in flight during that time.
// If the change were undone, the record would use up its deliveries. If the state were loaded again, it would repeat without limit.
func (p *sharedPartition) storePendingChanges(failures int) {
	p.mu.Lock()
	writes := p.unsaved
	p.unsaved = nil
	if len(writes) == 0 {
		p.storing = false
		p.mu.Unlock()
		p.dropIdle()
		return
	}
	all := locks.Write{StartOffset: writes[0].StartOffset, Finished: writes[0].Finished, Batches: writes[0].Batches}
	for _, w := range writes[1:] {
		all.StartOffset, all.Finished = w.StartOffset, w.Finished
		all.Batches = locks.Merge(all.Batches, w.Batches, w.StartOffset)
	}
	update := sharestate.Update{Write: all, StateEpoch: p.epoch, LeaderEpoch: p.leaderEpoch}
	p.mu.Unlock()
	p.h.callShareCoordinator(shareStateCall{api: protocol.KeyWriteShareGroupState, key: p.key, update: update, once: true,
		done: func(_ shareStateResult, err error) {
			switch {
			case err == nil:
				p.completeWrites(writes)
				p.storePendingChanges(0)
			case p.shouldRetry(err):
				p.requeueWrites(writes, update.Write, shareStateError(err))
				backoff := pace.Backoff{First: shareRetryPause, Max: maxStorePause}
				time.AfterFunc(backoff.After(failures+1), func() { p.storePendingChanges(failures + 1) })
			default:
				p.abandonWrites(writes, shareStateError(err))
			}
		}})
}

// completeWrites reports to p.core and to the callers that the writes are stored.
func (p *sharedPartition) completeWrites(writes []shareWrite) {
	settings := p.h.GroupSettings(p.key.Group)
	p.mu.Lock()
	for _, w := range writes {
		p.core.Stored(w.Write)
	}
	p.armExpiryTimerLocked()
	p.wakeLocked(shareLimits(&settings))
	if slices.ContainsFunc(writes, func(w shareWrite) bool { return len(w.Dead) > 0 }) {
		p.startArchivingLocked()
	}
	p.mu.Unlock()
	for _, w := range writes {
		p.reportChange(w.Write)
		if w.done != nil {
			w.done(nil)
		}
	}
}

// shouldRetry reports whether this copy of the state stays in use after a write has failed with an error of the share coordinator.
func (p *sharedPartition) shouldRetry(err error) bool {
	isFenced := errors.Is(err, protocol.ErrFencedLeaderEpoch) || errors.Is(err, protocol.ErrFencedStateEpoch)
	isDeleted := errors.Is(err, protocol.ErrInvalidRequest) || errors.Is(err, protocol.ErrUnknownTopicOrPartition)
	if isFenced || isDeleted {
		return false
	}
	return p.h.Ctx.Err() == nil && p.unusableError() == nil && p.measureUnreadMs() < keepUnreadMs
}

// requeueWrites puts failed writes back in front of the queue, where merged replaces their batches. Callers that have waited too long
// get err, although their change may still be stored.
func (p *sharedPartition) requeueWrites(writes []shareWrite, merged locks.Write, err error) {
	kept, hasDead := writes[:0], false
	for _, w := range writes {
		if w.done != nil && time.Since(w.since) >= shareStateTimeout/2 {
			w.done(err)
			w.done = nil
		}
		w.Batches = nil
		if !w.IsTentative() { // it has taken effect in memory
			p.reportChange(w.Write)
			hasDead = hasDead || len(w.Dead) > 0
			w.Write = new(locks.Write)
		}
		// The limit on the records in flight bounds the tentative writes, and so the queue.
		if w.IsTentative() || w.done != nil {
			kept = append(kept, w)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsaved = slices.Concat(kept, []shareWrite{{Write: &merged}}, p.unsaved)
	if hasDead {
		p.startArchivingLocked()
	}
}

// abandonWrites fails the writes and all later ones. The next request loads the state again.
func (p *sharedPartition) abandonWrites(writes []shareWrite, err error) {
	p.mu.Lock()
	writes = append(writes, p.unsaved...)
	p.err, p.unsaved, p.storing = cmp.Or(p.err, err), nil, false
	p.notifyWatchersLocked()
	p.mu.Unlock()
	for _, w := range writes {
		if w.done != nil {
			w.done(err)
		}
	}
	p.dropIdle()
}
