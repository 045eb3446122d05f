package log

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

// startBackground starts the manager's goroutines: a flusher and a probe for each directory, one for all periodic tasks, one for the
// background check, one that rebuilds indexes, and one for the progress notes, which record how far each log has been written.
// The notes have their own goroutine so that a slow disk operation does not delay them: after a kill, the next start must
// check everything written since the last note.
func (m *Manager) startBackground() {
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel, m.env.Stopped = cancel, ctx.Done()
	if m.opts.NoBackground {
		return
	}
	for _, d := range m.dirs {
		m.env.Background.Go(func() { d.Flusher.Run(ctx) })
		if m.opts.Overdue > 0 {
			m.env.Background.Go(func() { d.RunProbe(ctx) })
		}
	}
	m.env.Background.Go(func() { m.runBackground(ctx) })
	m.env.Background.Go(func() { m.runProgressNoteWriter(ctx) })
	m.env.Background.Go(func() { m.runCheck(ctx) })
	m.env.Background.Go(func() { m.node.RunIndexRebuilds(ctx) })
	if m.node.Cleaner != nil {
		m.env.Background.Go(func() { m.node.Cleaner.Run(ctx) })
	}
}

// runBackground runs the periodic tasks, each at its own interval. Only one task runs at a time.
func (m *Manager) runBackground(ctx context.Context) {
	tasks := []struct {
		every time.Duration
		run   func()
		next  time.Time
	}{
		{every: time.Second, run: m.RunUrgent},
		{every: time.Second, run: m.RunSpaceCheck},
		{every: time.Second, run: m.RunProducerLimit},
		{every: time.Second, run: m.RunSegmentLimit},
		{every: m.opts.WatermarkInterval, run: m.RunWatermarkCheckpoint},
		{every: m.opts.CheckpointInterval, run: m.RunCheckpoint},
		{every: m.opts.StartCheckpointInterval, run: m.RunStartCheckpoint},
		{every: m.opts.FlushCheckInterval, run: m.RunFlush},
		{every: m.opts.RetentionInterval, run: m.RunRetention},
		{every: m.opts.ProducerExpirationCheck, run: m.RunProducerExpiration},
		{every: time.Minute, run: m.RunIdleClose},
	}
	for i := range tasks {
		tasks[i].next = time.Now().Add(pace.Coarse(tasks[i].every))
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.kick:
		case <-timer.C:
			select {
			case <-m.kick: // this round serves it too
			default:
			}
		}
		m.RunDeletions()
		next := time.Now().Add(time.Minute)
		if m.node.OldLogs.Has(datadir.Kept) {
			m.EvictKept()
			next = time.Now().Add(evictionInterval)
		}
		for i := range tasks {
			t := &tasks[i]
			if now := time.Now(); !t.next.After(now) {
				t.run()
				t.next = time.Now().Add(pace.Coarse(t.every))
			}
			if t.next.Before(next) {
				next = t.next
			}
		}
		for _, d := range m.dirs {
			if due, ok := d.Deletions.NextDueTime(); ok {
				if wait := due.Sub(m.opts.Now()); time.Now().Add(wait).Before(next) {
					next = time.Now().Add(max(wait, time.Millisecond))
				}
			}
		}
		timer.Reset(time.Until(next))
	}
}

func (m *Manager) runProgressNoteWriter(ctx context.Context) {
	for wait := m.opts.ProgressInterval; pace.Sleep(ctx, wait) == nil; {
		wait = progressNoteInterval(m.opts.ProgressInterval, m.RunProgress())
	}
}

// fewChangedLogs is the number of logs whose progress notes cost so little that they are written more often.
const fewChangedLogs = 250

// progressNoteInterval returns the time until the next progress notes, after a round in which the given number of logs had changed.
// A start after a kill reads everything that was written since the last notes, which can be a gigabyte in a second.
func progressNoteInterval(interval time.Duration, changed int) time.Duration {
	if changed > 0 && changed <= fewChangedLogs {
		return interval / 4
	}
	return interval
}

// wake wakes the goroutine that waits on a channel with room for one value, unless it has been woken already.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// RunRetention applies the retention settings to all current logs. A future log gets its start offset when it is swapped in.
func (m *Manager) RunRetention() {
	for _, l := range m.currentLogs() {
		filesOf(l).RemoveOldCutFiles()
		// The cleaner applies retention to compacted logs, so that segments are not deleted while they are being compacted.
		if filesOf(l).IsEmpty() || l.Config().Compact {
			continue
		}
		if _, err := l.DeleteOldSegments(); err != nil && !errors.Is(err, protocol.ErrKafkaStorageError) {
			m.opts.Logger.Error("retention failed", "partition", l.Partition(), "err", err)
		}
	}
	wake(m.kick)
}

// RunRolledFlush syncs the segments that have been rolled. Normally the flushers do this in the background.
func (m *Manager) RunRolledFlush() {
	for _, d := range m.dirs {
		d.Syncer.Start()
		d.Flusher.HandlePendingRequests()
	}
}

// RunFlush syncs the logs whose flush.ms has passed.
func (m *Manager) RunFlush() {
	now := m.env.NowMs()
	for _, l := range m.currentAndFutureLogs() {
		if !diskOf(l).IsFlushed() && now-diskOf(l).LastFlushMs.Load() >= replica.DurationMs(l.Config().FlushInterval) {
			_ = l.Flush() // the log handles its own failure
		}
	}
}

// RunUrgent does the work that should not wait for the next checkpoint. It finishes interrupted operations and retries
// syncs that failed for lack of disk space or descriptors.
func (m *Manager) RunUrgent() {
	for _, d := range m.dirs {
		d.RetryUnfinished()
		d.Flusher.RequeuePostponed()
		d.Journal.StartEmptying()
		if err := m.node.Cleaner.RetryCheckpoint(d.Path); err != nil {
			d.WarnRateLimited("write the cleaner's checkpoint", err)
		}
	}
}

// RunProgress records how far each changed log has been written, and returns how many logs had changed. See datadir.Progress.
func (m *Manager) RunProgress() (changed int) {
	for _, d := range m.dirs {
		changed += d.WriteProgress()
	}
	return changed
}

// RunDeletions removes the files whose file.delete.delay.ms has passed. The removals are not synced: if a power cut brings
// such a file back, the next start recognizes it by its name and removes it.
func (m *Manager) RunDeletions() {
	for _, d := range m.onlineDirs() {
		if err := d.RemoveDueFiles(m.opts.Now()); err != nil {
			_ = d.Fail("delete files", err)
		}
	}
}

// RunProducerExpiration forgets producers that have not written for producer.id.expiration.ms.
func (m *Manager) RunProducerExpiration() {
	now := m.ExpiryTime().UnixMilli()
	for _, l := range m.currentAndFutureLogs() {
		filesOf(l).Mu.Lock()
		if producersOf(l).Live != nil {
			producersOf(l).Live.RemoveExpired(now)
		}
		filesOf(l).Mu.Unlock()
	}
}

// RunProducerLimit counts the producers, and forgets some if they are too many.
func (m *Manager) RunProducerLimit() { m.node.Limit.Run(m.countedLogs) }

func (m *Manager) countedLogs() (logs []replay.CountedLog) {
	for _, l := range m.currentAndFutureLogs() {
		logs = append(logs, replica.CountedLogOf(l))
	}
	return logs
}

// RunIdleClose closes the segments that have not been used since its last call.
func (m *Manager) RunIdleClose() { m.node.Files.CloseIdle() }

// RunCheckpoint writes the recovery point checkpoint of each directory in which a recovery point has changed.
func (m *Manager) RunCheckpoint() {
	for _, d := range m.onlineDirs() {
		_ = d.RecoveryPoints.StoreIfStaleOrFail()
	}
}

// RunStartCheckpoint writes the log start offset checkpoints that are out of date: their last write has failed, or
// retention has made entries unnecessary.
func (m *Manager) RunStartCheckpoint() {
	for _, d := range m.onlineDirs() {
		_ = d.LogStarts.StoreIfStaleOrFail()
	}
}

// RunWatermarkCheckpoint writes the high watermark checkpoint of each directory in which a high watermark has changed.
func (m *Manager) RunWatermarkCheckpoint() {
	for _, d := range m.onlineDirs() {
		_ = d.HighWatermarks.StoreIfStaleOrFail()
	}
}

// Each segment takes memory and inodes, and the settings of a topic can make every batch a segment of its own. So the number of
// segments in all logs together is limited. Beyond the limit, the logs with the most segments are called crowded. A crowded log
// does not roll a segment that is smaller than replica.MinCrowdedSegmentSize, whatever segment.ms, segment.bytes and segment.index.bytes
// say. The limit never rejects or deletes a record. A log follows its settings again when retention or compaction has removed
// enough segments.

const (
	// segmentMemory is the memory that a segment takes while it is not open, with its entries in lists.
	segmentMemory = 256
	// minSegmentsPerLog is how many segments a log may always have, so that its retention and compaction go on.
	minSegmentsPerLog = 8
)

// RunSegmentLimit finds how many segments a log may have before it stops rolling small ones.
func (m *Manager) RunSegmentLimit() {
	memory := m.opts.Memory.Account(mempool.Segments)
	maxSegments := cmp.Or(m.opts.MaxSegments, int(memory.Limit()/segmentMemory))
	defer func() { memory.Set(int64(m.segmentCount) * segmentMemory) }()
	m.segmentCount += int(m.node.Rolls.Swap(0))
	// segmentCount is an estimate: it includes the new segments, but not the deletions. That is enough far below the limit. Near the limit,
	// count exactly, because the health check reports an incident based on this number.
	if m.hasCountedSegments && m.segmentCount < maxSegments/4*3 {
		return
	}
	logs := m.currentAndFutureLogs()
	counts := make([]int, len(logs))
	m.segmentCount, m.hasCountedSegments = 0, true
	largest := 0
	for i, l := range logs {
		counts[i] = l.SegmentCount()
		m.segmentCount += counts[i]
		if counts[i] > counts[largest] {
			largest = i
		}
	}
	if m.segmentCount < maxSegments {
		m.node.SegmentsPerLog.Store(0)
		return
	}
	most := max(min(replay.MaxMinFairCap(counts, maxSegments-1), math.MaxInt32), minSegmentsPerLog)
	if before := m.node.SegmentsPerLog.Swap(int32(most)); before == 0 {
		m.opts.Logger.Warn("too many segments, the partitions with the most roll none below 1 MiB", "limit", maxSegments,
			"partition", logs[largest].Partition(), "segments", counts[largest])
	}
}

// RunSpaceCheck checks the free bytes and inodes of the data directories. It first deletes kept logs if space is short.
func (m *Manager) RunSpaceCheck() {
	if m.node.OldLogs.Has(datadir.Kept) {
		m.EvictKept()
	}
	for _, d := range m.onlineDirs() {
		d.CheckSpace()
	}
}

func (m *Manager) makeCleaner() error {
	if m.opts.Cleaner == nil {
		return nil
	}
	o := *m.opts.Cleaner
	for _, d := range m.onlineDirs() {
		o.Dirs = append(o.Dirs, d.Path)
	}
	o.Logs = func(yield func(cleaner.Log) bool) {
		for _, l := range m.currentLogs() {
			if l.Err() == nil && !yield(replica.Cleanable(l)) {
				return
			}
		}
	}
	o.Logger = cmp.Or(o.Logger, m.opts.Logger)
	o.FS, o.Now, o.OnDirFailure = m.opts.FS, m.opts.Now, m.FailDir
	// A pass takes its log's segments out of the checkpoint; see segment.Set.Inventory. If they came back only with the periodic one, a start
	// after a crash could take a lost segment for a gap.
	o.OnIdle = m.RunCheckpoint
	o.ExpiryTime = m.opts.ExpiryTime
	c, err := cleaner.New(o)
	if err != nil {
		return err
	}
	c.RemovalLimits = m.node.RemovalLimits
	m.node.Cleaner = c
	for tp := range m.futures {
		m.node.Cleaner.PauseFor(tp) // see CreateFuture
	}
	for _, d := range m.onlineDirs() {
		m.correctCleanerCheckpoint(d)
	}
	return nil
}

// Cleaner returns the cleaner that compacts the logs, or nil if compaction is off.
func (m *Manager) Cleaner() *cleaner.Cleaner { return m.node.Cleaner }

// LimitRemovals sets the function that finds a limit for each query. The cleaner calls it without a lock, and only for a log that has
// an expired tombstone or marker. It may block until ctx ends. Without it, only delete.retention.ms keeps such records.
func (m *Manager) LimitRemovals(ask func(ctx context.Context, queries []RemovalQuery) []RemovalLimit) {
	m.node.AskRemovalLimit.Store(&ask)
}

// correctCleanerCheckpoint repairs the cleaner's checkpoint at startup. It removes the entries of logs that are not in the
// directory, and resets entries above their log's end offset to the log start offset. A crash during a deletion, a move or a
// truncation can leave such entries. If they stayed, new records below the stale offset would count as compacted. Tombstones
// among those records would then expire without having removed the older values of their keys.
func (m *Manager) correctCleanerCheckpoint(d *dataDir) {
	err := m.node.Cleaner.UpdateCheckpoints(d.Path, func(offsets map[protocol.TopicPartition]int64) (changed bool) {
		for tp, offset := range offsets {
			switch l, broken := m.logs[tp], m.broken[tp]; {
			case l == nil && broken != nil && broken.Dir == d.Path:
			case !d.has(l):
				delete(offsets, tp)
				changed = true
			case offset > l.LogEndOffset():
				offsets[tp], changed = l.LocalStartOffset(), true
			}
		}
		return changed
	})
	if err != nil {
		d.WarnRateLimited("write the cleaner's checkpoint", err)
	}
}

// RunCompaction compacts all logs that are due and returns when it is done. It is for tests that advance a fake clock.
// Producers in such tests do not use that clock, so their records would not trigger a roll. RunCompaction therefore first
// rolls each active segment that a record with the clock's current time would roll.
func (m *Manager) RunCompaction(ctx context.Context) error {
	if m.node.Cleaner == nil {
		return nil
	}
	var errs []error
	logs := m.currentAndFutureLogs()
	for _, l := range logs {
		if l.Config().Compact && !l.IsFuture() && !filesOf(l).IsEmpty() {
			errs = append(errs, replica.RollIfOld(l))
		}
	}
	// Each pass compacts one log. The loop is bounded because a log may stay due, for example under constant writes.
	for range 2*len(logs) + 1 {
		m.node.Cleaner.AwaitPasses()
		cleaned, err := m.node.Cleaner.CleanOnce(ctx)
		errs = append(errs, err)
		if waited := m.node.Cleaner.AwaitPasses(); !cleaned && !waited {
			break
		}
	}
	return errors.Join(errs...)
}
