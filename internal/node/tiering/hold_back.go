package tiering

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// An application reads its input, writes its results, and then commits its position. If a restore brought back the
// commit without the results, the application would skip that input. So a backup of committed offsets is held back:
//
//  1. The leader uploads it.
//  2. It asks for the high watermarks of all partitions that a restore brings back.
//  3. It commits the backup when their remote logs have reached these offsets.
//
// Each metadata snapshot then has all results that were written before its commits. No clock takes part.
//
// Step 2 must come after step 1: a result is written before its commit, so it lies below a high watermark that is read
// after the upload of that commit. A held backup is only in the leader's memory. After a crash or an election the store
// keeps the backup before it, with which a restored application reads some input twice.

// maxHoldTime is how long a backup may be held without an incident, beyond the intervals of the uploads. It is the
// default of transaction.max.timeout.ms, because an open transaction stops uploads.
const maxHoldTime = 15 * time.Minute

// hasPositions reports whether a topic has the positions of groups.
func hasPositions(topic string) bool {
	return topic == metadata.OffsetsTopic || topic == metadata.ShareStateTopic
}

// heldBackup is a backup that is uploaded and not yet committed.
type heldBackup struct {
	change  metadata.RemoteLogChange
	since   time.Time
	results *resultOffsets // nil until the leaders have responded; shared by the backups of one pass
}

// resultOffsets has the high watermarks that the remote logs have yet to reach.
type resultOffsets struct {
	ends    map[protocol.TopicPartition]int64 // only ever lowered or removed, so new records do not prolong the wait
	askedAt time.Time
}

// releaseHeldBackups commits the held backups whose results are in the store.
// The others stay held for as long as it takes. After maxHoldTime the task fails, which opens an incident and releases
// nothing.
func (m *Manager) releaseHeldBackups(ctx context.Context, led []ledPartition) error {
	held := slices.DeleteFunc(slices.Clone(led), func(p ledPartition) bool { return p.held == nil })
	if len(held) == 0 {
		return nil
	}
	s, image := m.opts.Settings(), m.image.Load()
	restored := m.restoredPartitions(image)
	var fresh *resultOffsets // the leaders are asked at most once in a pass
	var released []ledPartition
	var overdueErr error
	for _, p := range held {
		h := p.held
		if h.results != nil {
			h.results.dropReached(image, restored)
		}
		isWaiting := h.results != nil && len(h.results.ends) > 0
		shouldAskAgain := isWaiting && m.hasPassed(s.BackupInterval, h.results.askedAt)
		if h.results == nil || shouldAskAgain {
			if fresh == nil {
				ends, err := m.opts.Cluster.HighWatermarks(ctx, restored)
				if err != nil {
					return fmt.Errorf("the backup of committed offsets waits for the ends of the other topics: %w", err)
				}
				fresh = &resultOffsets{ends, m.opts.Now()}
				fresh.dropReached(image, restored)
			}
			h.results = h.results.lowerTo(fresh)
		}
		if len(h.results.ends) == 0 {
			released = append(released, p)
		} else if m.hasPassed(maxHoldTime+s.CopyInterval+s.BackupInterval, h.since) {
			overdueErr = fmt.Errorf("the backup of committed offsets waits for the uploads of %d partitions, "+
				"which may have an open transaction", len(h.results.ends))
		}
	}
	err := m.forEach(released, s.CopyThreads, func(p ledPartition) error {
		change := p.held.change
		p.held = nil
		return m.commitBackup(ctx, p, change)
	})
	if err != nil {
		return err
	}
	return overdueErr
}

// restoredPartitions returns the partitions whose newest records are meant to reach the store, without those that have
// positions.
// The backup of committed offsets waits only for these. A topic with a copy lag, or with copying turned off, would hold
// it back without a bound.
func (m *Manager) restoredPartitions(image *metadata.Image) (all []protocol.TopicPartition) {
	for t := range image.Topics() {
		cfg := m.opts.Cluster.TopicConfig(image.Config(metadata.TopicResource, t.Name))
		isUploaded := cfg.RemoteStorage && !cfg.RemoteCopyDisabled && !hasCopyLag(cfg)
		reachesStore := isUploaded || isBackedUp(t.Name, cfg)
		if hasPositions(t.Name) || !reachesStore {
			continue
		}
		for n := range t.Partitions {
			all = append(all, protocol.TopicPartition{Topic: t.Name, Partition: int32(n)})
		}
	}
	return all
}

// dropReached removes the partitions whose remote logs have reached their offset, and those that are no longer among
// restored.
func (r *resultOffsets) dropReached(image *metadata.Image, restored []protocol.TopicPartition) {
	left := map[protocol.TopicPartition]int64{}
	for _, tp := range restored {
		end, isAwaited := r.ends[tp]
		if !isAwaited {
			continue
		}
		remote := image.RemoteLog(metadata.PartitionID{TopicID: image.Topic(tp.Topic).ID, Partition: tp.Partition})
		reached := remote.NextOffset()
		if remote.Backup != nil {
			reached = remote.StableOffset // a restore would abort the transactions above it
		}
		if reached < end {
			left[tp] = end
		}
	}
	r.ends = left
}

// lowerTo returns the lower of the offsets in r and in a later response. A partition may have lost records or been
// emptied since, and would then never reach its offset. r may be nil.
func (r *resultOffsets) lowerTo(later *resultOffsets) *resultOffsets {
	if r == nil {
		return later
	}
	for tp, end := range r.ends {
		if now, isAwaited := later.ends[tp]; isAwaited {
			r.ends[tp] = min(end, now)
		} else {
			delete(r.ends, tp)
		}
	}
	r.askedAt = later.askedAt
	return r
}
