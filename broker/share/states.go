package share

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// storage is the [sharestate.Storage] in __share_group_state.
type storage struct{ internaltopic.Storage }

// DeleteBefore deletes the records below an offset; see sharestate.Storage.
func (s storage) DeleteBefore(partition int32, offset int64) error {
	p := s.Replicas.Get(sharestate.Topic, partition)
	if p == nil {
		return protocol.ErrNotLeaderOrFollower
	}
	l, _, err := p.Leader(-1)
	if err != nil {
		return err
	}
	_, err = l.DeleteRecordsTo(offset)
	return err
}

// shareStates implements [group.ShareStates]. It sends each operation to the share coordinator, which may be on this broker
// or on another one.
type shareStates struct{ h *Handlers }

// shareStateTimeout is the longest wait for a change of a share state.
const shareStateTimeout = 10 * time.Second

// Initialize creates or resets states, each at the offset where the group should start; see group.ShareStates.
func (s shareStates) Initialize(groupID string, epoch int32, partitions []group.SharedPartition, done func([]error)) {
	go func() { // use a goroutine, because the internal topic may have to be created first
		ctx, cancel := context.WithTimeout(s.h.Ctx, shareStateTimeout)
		defer cancel()
		err := s.h.opts.EnsureTopic(ctx, sharestate.Topic)
		s.forEachPartition(partitions, func(p *group.SharedPartition, done func(error)) {
			call := shareStateCall{api: protocol.KeyInitializeShareGroupState, key: sharestate.Key{Group: groupID, Topic: p.TopicID, Partition: p.Partition},
				epoch: epoch, startOffset: p.StartOffset, keepsState: true, done: func(_ shareStateResult, err error) { done(err) }}
			switch {
			case err != nil:
				done(err)
			case p.StartOffset == group.ResetOffset:
				s.h.shareResetOffset(groupID, protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}, func(offset int64, err error) {
					if err != nil {
						done(err)
						return
					}
					call.startOffset = offset
					s.h.callShareCoordinator(call)
				})
			default:
				s.h.callShareCoordinator(call)
			}
		}, done)
	}()
}

// Delete removes states; see group.ShareStates.
func (s shareStates) Delete(groupID string, partitions []group.SharedPartition, done func([]error)) {
	s.forEachPartition(partitions, func(p *group.SharedPartition, done func(error)) {
		s.h.callShareCoordinator(shareStateCall{api: protocol.KeyDeleteShareGroupState, key: sharestate.Key{Group: groupID, Topic: p.TopicID, Partition: p.Partition},
			done: func(_ shareStateResult, err error) { done(err) }})
	}, done)
}

// forEachPartition calls f for every partition. It calls done when all partitions have an outcome, or after shareStateTimeout.
func (s shareStates) forEachPartition(partitions []group.SharedPartition, f func(p *group.SharedPartition, done func(error)), done func([]error)) {
	type outcome struct {
		i   int
		err error
	}
	outcomes := make(chan outcome, len(partitions))
	for i := range partitions {
		var responded atomic.Bool
		f(&partitions[i], func(err error) {
			if responded.CompareAndSwap(false, true) {
				outcomes <- outcome{i, err}
			}
		})
	}
	go func() {
		errs := make([]error, len(partitions))
		for i := range errs {
			errs[i] = protocol.ErrRequestTimedOut
		}
		timer := time.NewTimer(shareStateTimeout)
		defer timer.Stop()
		for range partitions {
			select {
			case o := <-outcomes:
				errs[o.i] = o.err
			case <-timer.C:
				done(errs)
				return
			case <-s.h.Ctx.Done():
				done(errs)
				return
			}
		}
		done(errs)
	}()
}

// shareResetOffset finds the offset at which a share group starts to read a partition for which it has no offset yet,
// according to share.auto.offset.reset.
func (h *Handlers) shareResetOffset(groupID string, tp protocol.TopicPartition, done func(int64, error)) {
	settings := h.GroupSettings(groupID)
	search := brokerclient.OffsetSearch{Partition: tp, Timestamp: log.TimestampLatest, Done: done}
	switch settings.ShareOffsetReset {
	case "earliest":
		search.Timestamp = log.TimestampEarliest
	case "by_duration":
		search.Timestamp = h.Clock.Now().Add(-settings.ShareResetAge).UnixMilli()
	}
	h.offsets.Search(search)
}
