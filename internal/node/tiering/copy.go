package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// objectsPerTurn is how many objects a partition uploads before the others have had their turn.
const objectsPerTurn = 8

// ledPartition is a partition that this broker leads.
type ledPartition struct {
	id          metadata.PartitionID
	leaderEpoch int32
	log         *log.Log
	upTo        log.UpTo // how far it may be copied
}

// ledPartitions returns the partitions that this broker leads, of the topics that are tiered or of the others.
func (m *Manager) ledPartitions(tiered bool) (led []ledPartition) {
	image := m.image.Load()
	for t := range image.Topics() {
		if image.IsTiered(t.Name) != tiered {
			continue
		}
		for n, p := range t.Partitions {
			if p.Leader != m.opts.NodeID {
				continue
			}
			l := m.opts.Logs.Get(protocol.TopicPartition{Topic: t.Name, Partition: int32(n)})
			if l != nil && l.Err() == nil && l.TopicID() == t.ID && l.LeadsIn(p.LeaderEpoch) && l.Config().RemoteStorage == tiered {
				led = append(led, ledPartition{idOf(l), p.LeaderEpoch, l, log.UpToLastStable})
			}
		}
	}
	return led
}

// CopyOnce makes one pass over the tiered partitions that this broker leads: retention, reading back, and new copies. It reports
// whether more is due at once. One goroutine at a time may call it.
func (m *Manager) CopyOnce(ctx context.Context) (more bool, err error) {
	led := m.ledPartitions(true)
	m.trackLeaderships(led)
	if len(led) == 0 {
		return false, nil
	}
	expireErr := m.expire(ctx, led) // it needs no store
	if err := m.checkOwnership(ctx); err != nil {
		return false, err
	}
	var hasMore atomic.Bool
	err = m.forEach(led, func(p ledPartition) error {
		verifyErr := m.verify(ctx, p)
		more, err := m.copyDue(ctx, p)
		hasMore.CompareAndSwap(false, more)
		return cmp.Or(err, verifyErr)
	})
	return hasMore.Load(), cmp.Or(err, expireErr)
}

// maxFailuresInRow ends a pass, so that a store that hangs does not keep retention waiting for a deadline of each partition.
const maxFailuresInRow = 20

// forEach works on some partitions at a time, in a random order. It returns one of the errors.
func (m *Manager) forEach(led []ledPartition, work func(ledPartition) error) error {
	rand.New(rand.NewPCG(m.opts.Rand(), 0)).Shuffle(len(led), func(i, j int) { led[i], led[j] = led[j], led[i] })
	return inParallel(led, m.opts.Settings().CopyThreads, func(p ledPartition) error {
		if err := work(p); err != nil && !isOvertaken(err) {
			return fmt.Errorf("%s: %w", partitionPrefix(p.id), err)
		}
		return nil
	})
}

func inParallel[T any](items []T, threads int, work func(T) error) error {
	errs := make([]error, len(items))
	var next, failures atomic.Int64
	var workers sync.WaitGroup
	for range min(len(items), max(1, threads)) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(items)) && failures.Load() < maxFailuresInRow; i = next.Add(1) - 1 {
				if errs[i] = work(items[i]); errs[i] != nil {
					failures.Add(1)
				} else {
					failures.Store(0)
				}
			}
		})
	}
	workers.Wait()
	return cmp.Or(errs...)
}

// isOvertaken reports whether work has failed only because the partition has changed since it began.
func isOvertaken(err error) bool {
	return errors.Is(err, protocol.ErrNotLeaderOrFollower) || errors.Is(err, protocol.ErrUnknownTopicOrPartition) ||
		errors.Is(err, protocol.ErrInvalidUpdateVersion) || errors.Is(err, protocol.ErrOffsetOutOfRange) || errors.Is(err, log.ErrClosed)
}

// trackLeaderships begins a leadership for each new leader epoch, and forgets those that have ended. Its timer runs from the last copy.
func (m *Manager) trackLeaderships(led []ledPartition) {
	all := make(map[metadata.PartitionID]*leadership, len(led))
	for _, p := range led {
		l := m.leaderships[p.id]
		if l == nil || l.leaderEpoch != p.leaderEpoch {
			remote := m.remoteLog(p.id)
			l = &leadership{leaderEpoch: p.leaderEpoch, firstCopy: remote.EndOffset(), last: m.opts.Now()}
			if n := len(remote.Segments); n > 0 {
				l.last = time.UnixMilli(remote.Segments[n-1].TimeMs)
			}
		}
		all[p.id] = l
	}
	m.leaderships = all
}

// commit asks the controller for a change of the remote log from which it was planned.
func (m *Manager) commit(ctx context.Context, p ledPartition, planned *metadata.RemoteLog, r metadata.RemoteLogRecord) error {
	r.PartitionID = p.id
	results, err := m.opts.Metadata.ChangeRemoteLogs(ctx, []metadata.RemoteLogChange{{RemoteLogRecord: r, LeaderEpoch: p.leaderEpoch, LastID: planned.LastID()}})
	return cmp.Or(err, cmp.Or(results...))
}

// expire applies retention.ms and retention.bytes: first in the metadata, and then in the logs.
func (m *Manager) expire(ctx context.Context, led []ledPartition) (err error) {
	var changes []metadata.RemoteLogChange
	for _, p := range led {
		remote := m.remoteLog(p.id)
		if start := m.retainedOffset(p.log, &remote); start > remote.StartOffset {
			changes = append(changes, metadata.RemoteLogChange{LeaderEpoch: p.leaderEpoch, RemoteLogRecord: metadata.RemoteLogRecord{PartitionID: p.id, StartOffset: start}})
		}
	}
	if len(changes) > 0 {
		_, err = m.opts.Metadata.ChangeRemoteLogs(ctx, changes) // the next pass repeats what is refused
	}
	var starts []log.StartChange
	for _, p := range led {
		start := min(m.remoteLog(p.id).StartOffset, p.log.HighWatermark())
		if start > p.log.LocalStartOffset() {
			starts = append(starts, log.StartChange{Log: p.log, Offset: start})
		}
		if start > p.log.LocalStartOffset() || len(changes) > 0 {
			defer p.log.WakeReaders()
		}
	}
	log.RaiseLocalStartOffsets(starts)
	return err
}

// retainedOffset returns the first offset that retention keeps. Records expire even if they could not be copied. What cannot be
// measured is kept.
func (m *Manager) retainedOffset(l *log.Log, remote *metadata.RemoteLog) int64 {
	cfg := l.Config()
	pendingSize, err := l.SizeFrom(max(remote.EndOffset(), l.LocalStartOffset()))
	if err != nil || !cfg.Delete {
		return 0
	}
	offset := expiredOffset(remote, cfg.RetentionAge, cfg.RetentionSize, pendingSize, m.opts.Now())
	if offset == remote.EndOffset() {
		local, _ := l.ExpiredOffset(cfg.RetentionAge, cfg.RetentionSize)
		offset = max(offset, local)
	}
	return min(offset, l.HighWatermark())
}

// verify reads back the copies that are old enough. If the store has lost one, that copy and the later ones are made again.
func (m *Manager) verify(ctx context.Context, p ledPartition) (err error) {
	remote, due := m.remoteLog(p.id), m.opts.Now().Add(-m.opts.Settings().VerifyDelay).UnixMilli()
	waiting := remote.SegmentsFrom(remote.VerifiedOffset)
	var change metadata.RemoteLogRecord
	for i, c := range waiting {
		if c.TimeMs > due {
			break
		}
		var isLost bool
		if isLost, err = m.readBack(ctx, p.id, c); err != nil && !isLost {
			break
		}
		if isLost && max(c.BaseOffset, remote.StartOffset) >= p.log.LocalStartOffset() {
			m.opts.Logger.Warn("The object store has lost a copy, which will be made again", "partition", p.log.Partition(), "offset", c.BaseOffset, "err", err)
			change.Replaces = int32(len(waiting) - i)
			break
		}
		if isLost {
			m.opts.Logger.Error("The object store has lost a copy of records that the leader lacks", "partition", p.log.Partition(), "offset", c.BaseOffset, "err", err)
			if c.EndOffset <= p.log.LocalStartOffset() {
				change.VerifiedOffset = c.EndOffset // no local file waits for it, and those of later copies must be able to go
			}
			break
		}
		change.VerifiedOffset = c.EndOffset
	}
	if change.VerifiedOffset == 0 && change.Replaces == 0 {
		return err
	}
	return cmp.Or(m.commit(ctx, p, &remote, change), err)
}

// readBack reads the last frame of a copy. With an error it reports whether the object is to blame, and not the way to the store.
func (m *Manager) readBack(ctx context.Context, p metadata.PartitionID, c *metadata.RemoteSegment) (isLost bool, err error) {
	t := m.image.Load().TopicByID(p.TopicID)
	if t == nil {
		return false, protocol.ErrUnknownTopicOrPartition
	}
	f, err := newFramer(t, p.Partition, c)
	if err != nil {
		return false, err
	}
	if _, err = readIndex(ctx, m.opts.Store, f, c); err == nil || isLoss(err) {
		return err != nil, err
	}
	listed, listErr := m.opts.Store.List(ctx, partitionPrefix(p))
	return listErr == nil && slices.ContainsFunc(listed, func(o objectstore.Object) bool { return o.Key == f.name && o.Size != c.ObjectSize }), err
}

// copyDue copies the records that are due. As a rule an object ends with its segment, so retention is as exact as on a disk.
func (m *Manager) copyDue(ctx context.Context, p ledPartition) (more bool, err error) {
	due, err := m.dueOffset(p)
	if err != nil {
		return false, err
	}
	for range objectsPerTurn {
		localStart := p.log.LocalStartOffset()
		remote := m.remoteLog(p.id)
		from := max(remote.EndOffset(), localStart)
		if from >= due {
			return false, nil
		}
		if len(remote.Segments) > 0 && from > remote.EndOffset() {
			m.opts.Logger.Error("Records are neither in the log nor in a known copy, and consumers skip them", "partition", p.log.Partition(), "offset", remote.EndOffset(), "end", from)
		}
		// The segment has records without a copy, so it stays on the disk until the merged copy is verified.
		base, next := p.log.SegmentAround(from)
		merged := mergedCount(remote.Segments, max(base, localStart, remote.StartOffset, m.leaderships[p.id].firstCopy))
		if merged > 0 {
			from = remote.Segments[len(remote.Segments)-merged].BaseOffset
		}
		if hasManySmallCopies(&remote) {
			next = due
		}
		c, epochs, err := m.upload(ctx, p, from, min(due, next))
		if c == nil {
			return false, err
		}
		c.CompleteMs = max(c.CompleteMs, m.leaderships[p.id].completeMs(c.EndOffset))
		if n := len(remote.Segments); n > 0 {
			c.CompleteMs = max(c.CompleteMs, remote.Segments[n-1].CompleteMs)
		}
		if err := m.commit(ctx, p, &remote, metadata.RemoteLogRecord{Replaces: int32(merged), Segments: []*metadata.RemoteSegment{c}, Epochs: epochs}); err != nil {
			return false, err
		}
	}
	return true, nil
}

// dueOffset returns the offset below which records should have a copy: those of closed segments, those that wait to leave the disk,
// and those that the timer has seen.
func (m *Manager) dueOffset(p ledPartition) (int64, error) {
	cfg, now, lastStable := p.log.Config(), m.opts.Now(), p.log.LastStableOffset()
	if cfg.RemoteCopyDisabled {
		return 0, nil
	}
	due, err := p.log.ExpiredOffset(cfg.LocalRetentionAge, cfg.LocalRetentionSize)
	closed, _ := p.log.SegmentAround(math.MaxInt64)
	if cfg.RemoteCopyLag != 0 && cfg.RemoteCopyLagSize != 0 {
		lagged, lagErr := p.log.ExpiredOffset(cfg.RemoteCopyLag, cfg.RemoteCopyLagSize)
		return min(max(due, min(lagged, closed)), lastStable), cmp.Or(err, lagErr)
	}
	return min(max(due, closed, m.leaderships[p.id].dueOffset(now, m.opts.Settings().CopyInterval, lastStable, p.log.HighWatermark())), lastStable), err
}
