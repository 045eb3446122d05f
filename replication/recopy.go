package replication

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A follower that was offline may hold a record whose tombstone or abort marker the leader has since removed by compaction. If
// the follower simply continued its log, it would keep that record for good. This file detects that case. The follower then
// truncates its log, or copies the whole partition again, which we call a recopy. See also
// docs/decisions/0011-compaction-and-replicas.md.
//
// The follower detects the case by a source check. Each log has two offsets, its [log.CompactionBounds], which say how far compaction
// has got. In a source check, the follower asks for the leader's bounds, and compares them with its own log (see copyState). It then
// inherits the leader's bounds, because the records that it will copy are compacted as far as the leader's log.
//
// The follower does the check in these situations:
//
//   - The fetched records have a gap in their offsets, for the first time in this leader epoch. A removed tombstone or marker always
//     leaves a gap. A later gap in the same epoch causes a new check only if the earlier check no longer covers it.
//   - The follower begins to fill an empty log, or continues to fill it in a new leader epoch. The new log must inherit the bounds.
//
// After the check, the follower discards the fetched records and fetches them again. The leader may have compacted its log between the
// fetch and the check, and its bounds would then not be true for the records of that fetch.

// sourceCheck records that a follower has done the source check in a leader epoch. It is immutable.
//
// After the check, a Barnabas leader asks this replica before it removes another tombstone or marker. So the check is valid for the
// whole leader epoch. An Apache Kafka leader, which we call foreign, does not ask: it removes tombstones and markers after
// delete.retention.ms. So a check with a foreign leader expires after that time.
type sourceCheck struct {
	leaderEpoch int32
	isForeign   bool      // the leader does not report its bounds
	began       time.Time // when the copy from a foreign leader began, or caught up
	// isLastAttempt is true if the previous check expired before the follower had caught up, so that the copy had to start over. This
	// check then never expires. Otherwise a replica whose copy always takes longer than delete.retention.ms would never get in sync.
	isLastAttempt bool
	hasCaughtUp   bool // the copy has succeeded, so the next copy is a first attempt again
}

func (c *sourceCheck) hasExpired(l *log.Log, now time.Time) bool {
	return c.isForeign && !c.isLastAttempt && !isEmpty(l) && now.Sub(c.began) > l.Config().DeleteRetention
}

// currentCheck returns the check for the present leader, or nil.
func (p *followedPartition) currentCheck() *sourceCheck {
	if c := p.checkedSource.Load(); c != nil && c.leaderEpoch == p.leaderEpoch {
		return c
	}
	return nil
}

func isEmpty(l *log.Log) bool { return l.LogEndOffset() == l.LocalStartOffset() }

// copyState holds the offsets that decide whether a follower can continue its log from a leader, or must give up records.
//
// For example, the follower's log ends at offset 100, and the leader may have removed tombstones below offset 150. The follower may
// never get the tombstones between 100 and 150. It can continue only if it has no record that they delete. That is so if it has copied
// its records from a Barnabas log that was already compacted up to 150. Its cleanBelow is then 150, although its own log ends at 100.
type copyState struct {
	start, end   int64 // local start offset and log end offset of the follower's log
	cleanBelow   int64 // the follower has no record that a tombstone or an abort marker below this offset cancels
	firstOpenTxn int64 // first offset of the oldest transaction without a marker in the follower's log, or -1
	removedBelow int64 // the leader may have removed tombstones and markers below this offset
}

// keepBelow returns the offset below which the follower may keep its records. If that offset is below s.end, the caller truncates
// the log and calls keepBelow again, because removing markers can reopen other transactions. mustRecopy is true if the follower
// may keep no record.
func (s copyState) keepBelow() (offset int64, mustRecopy bool) {
	switch {
	case s.end == s.start, s.end >= s.removedBelow: // the follower has no records, or has copied past all that the leader removed
		return s.end, false
	case s.cleanBelow < s.removedBelow: // a tombstone that the leader has removed could apply to any record of the follower
		return s.start, true
	case s.firstOpenTxn < 0:
		return s.end, false
	}
	// The follower has records of a transaction, but not its marker. The leader may have removed that marker, and the transaction would
	// then stay open here for ever. So the follower gives up its records from the start of the transaction on, and fetches them again.
	return max(s.firstOpenTxn, s.start), s.firstOpenTxn <= s.start
}

// fetchedPartition is a partition of a fetch response.
type fetchedPartition struct {
	*followedPartition
	response *kmsg.FetchResponseTopicPartition
}

// needsSourceCheck reports whether the follower must do a source check before it appends the records of a response. The caller
// has checked that the records continue the log.
func (p *followedPartition) needsSourceCheck(response *kmsg.FetchResponseTopicPartition, now func() time.Time) bool {
	l, err := p.Log()
	if err != nil || (!l.Config().Compact && !l.IsPartialCopy()) {
		return false
	}
	end, check := l.LogEndOffset(), p.currentCheck()
	switch {
	case check != nil && !check.isForeign:
		return false
	case check == nil && (l.IsPartialCopy() || (isEmpty(l) && end < response.HighWatermark)):
		return true
	}
	gapEnd := endOfLastGap(response.RecordBatches, end)
	switch {
	case gapEnd < 0:
		return false
	case end >= response.HighWatermark && p.isInSync(p.brokerID):
		// These records are not committed yet, so the leader has not compacted them, and the gap is harmless. Such a gap occurs in a
		// mirror topic (see mirror.go), which copies records from another cluster and keeps their offsets.
		return false
	}
	return check == nil || check.hasExpired(l, now()) || gapEnd > l.CompactionBounds().RemovedBelow
}

// endOfLastGap looks for missing offsets in batches, which were fetched from the offset next. It returns the offset after the
// last batch that has a gap before it or inside it, or -1 if there is no gap. It stops at a batch that it cannot parse, because
// the append rejects such a batch anyway.
func endOfLastGap(batches []byte, next int64) int64 {
	end := int64(-1)
	for len(batches) > 0 {
		_, _, size, err := protocol.PeekBatch(batches)
		if err != nil || size > len(batches) {
			break
		}
		h, err := protocol.ParseBatch(batches[:size])
		if err != nil {
			break
		}
		count := int64(h.RecordCount)
		if h.Magic < 2 {
			count = countLegacyRecords(batches[:size], h)
		}
		if count < h.NextOffset()-min(next, h.BaseOffset) {
			end = h.NextOffset()
		}
		batches, next = batches[size:], h.NextOffset()
	}
	return end
}

// countLegacyRecords counts the records in a message of magic 0 or 1, whose header has no record count. It returns 0 if the
// records cannot be read.
func countLegacyRecords(batch []byte, h protocol.RecordBatch) (count int64) {
	err := protocol.WalkRecords(batch, &h, new(protocol.RecordsBuffer), func(*protocol.Record) error {
		count++
		return nil
	})
	if err != nil {
		return 0
	}
	return count
}

// checksPerRequest is the most partitions in one DescribeCompaction request. That request is sent through the BarnabasAdmin API, and
// must stay below the size limit of that API even with the longest topic names.
const checksPerRequest = 500

// checkSources does the source check for the partitions for which needsSourceCheck was true. The partitions share their requests
// and their writes to the disk. Their records are not appended, but fetched again. After an error the connection must be closed.
func (f *fetcher) checkSources(ctx context.Context, unchecked []fetchedPartition) error {
	for group := range slices.Chunk(unchecked, checksPerRequest) {
		r := metadata.CompactionRequest{IsForCopy: true}
		for _, p := range group {
			r.Partitions = append(r.Partitions, p.compactedName())
		}
		states, err := describeCompaction(ctx, f.conn, r)
		isForeign := errors.Is(err, errors.ErrUnsupported)
		if err != nil && !isForeign {
			return err
		}
		checks, errs := make([]*sourceCheck, len(group)), make([]error, len(group))
		for i, p := range group {
			if isForeign {
				checks[i], errs[i] = p.checkForeignSource()
			} else {
				checks[i], errs[i] = &sourceCheck{leaderEpoch: p.leaderEpoch}, p.checkSource(states[i])
			}
		}
		// The inherited bounds must be on the disk before any record is appended. SyncBounds writes one file with the bounds of all
		// logs in a data directory. So the loop above has changed all bounds first, and this loop needs only one write for each
		// directory.
		for i, p := range group {
			if errs[i] == nil {
				errs[i] = p.withFollowerLog((*log.Log).SyncBounds)
			}
			if errs[i] != nil {
				checks[i] = nil
			}
			p.checkedSource.Store(checks[i])
			p.leaderHighWatermark.Store(p.response.HighWatermark)
			p.lacksCommitted, p.hasCaughtUp = p.Lag() > 0, false
			f.session.resendPartition(f.session.keyOf(p.Partition))
			f.noteResult(p.followedPartition, errs[i])
		}
	}
	return nil
}

// checkSource prepares the log for the records of a Barnabas leader.
func (p fetchedPartition) checkSource(leader metadata.ReplicaCompaction) error {
	if !leader.IsOnline {
		return protocol.ErrReplicaNotAvailable
	}
	if err := p.dropUnsafeRecords(leader.RemovedBelow); err != nil {
		return err
	}
	return p.inheritBounds(log.CompactionBounds{CleanBelow: leader.CleanBelow, RemovedBelow: leader.RemovedBelow})
}

// checkForeignSource prepares the log for the records of a leader that does not report its bounds. Such a leader may have removed
// any tombstone or marker.
func (p fetchedPartition) checkForeignSource() (*sourceCheck, error) {
	l, err := p.Log()
	if err != nil {
		return nil, err
	}
	removedBelow := max(p.response.HighWatermark, endOfLastGap(p.response.RecordBatches, l.LogEndOffset()))
	now, check := p.manager.opts.Now(), p.currentCheck()
	if check == nil || check.hasExpired(l, now) {
		check = &sourceCheck{leaderEpoch: p.leaderEpoch, isForeign: true, began: now, isLastAttempt: check != nil && !check.hasCaughtUp}
		if l.LogEndOffset() < removedBelow {
			err = p.dropUnsafeRecords(math.MaxInt64)
		}
	}
	if err != nil {
		return nil, err
	}
	return check, p.inheritBounds(log.CompactionBounds{RemovedBelow: removedBelow})
}

func (p *followedPartition) inheritBounds(source log.CompactionBounds) error {
	return p.withFollowerLog(func(l *log.Log) error { return l.InheritBounds(source, p.leaderEpoch) })
}

// maxRewinds is how often a follower truncates to the start of an open transaction before it gives up and copies everything
// again. Each truncation can reopen an earlier transaction, and transactions can overlap through the whole log.
const maxRewinds = 8

// dropUnsafeRecords removes the records whose tombstones or markers the leader may have removed. It truncates the log if that is
// enough, and otherwise begins a recopy.
func (p *followedPartition) dropUnsafeRecords(removedBelow int64) error {
	for range maxRewinds {
		l, err := p.Log()
		if err != nil {
			return err
		}
		s := copyState{start: l.LocalStartOffset(), end: l.LogEndOffset(), cleanBelow: l.CompactionBounds().CleanBelow, removedBelow: removedBelow}
		if s.firstOpenTxn, err = l.FirstOpenTransaction(); err != nil {
			return err
		}
		offset, mustRecopy := s.keepBelow()
		if mustRecopy {
			break
		}
		if offset == s.end {
			return nil
		}
		if err := p.withFollowerLog(func(l *log.Log) error { return p.rewind(l, offset) }); err != nil {
			return err
		}
	}
	return p.manager.beginRecopy(p.Partition, p.leaderEpoch)
}

// rewind truncates the log to offset. If the log is being moved to another data directory, rewind also cancels that move, because the
// copy in the other directory could keep the removed batches. A move detects a truncation only by a difference in the leader epochs.
// Here there is no difference, because the follower fetches the same offsets again, with the same epochs.
func (p *followedPartition) rewind(l *log.Log, offset int64) error {
	_, truncateErr := l.TruncateTo(offset, p.leaderEpoch) // the truncation may take effect despite an error
	if err := p.manager.opts.Logs.DeleteFuture(p.TopicPartition); err != nil && !errors.Is(err, log.ErrUnknownLog) {
		return err
	}
	return truncateErr
}

// beginRecopy gives a follower an empty log, and keeps the old one as a [log.OldLog].
func (m *Manager) beginRecopy(p *Partition, leaderEpoch int32) error {
	// Hold m.applying, so that no command makes the replica the leader or deletes it while its log is replaced.
	m.applying.Lock()
	defer m.applying.Unlock()
	defer p.Wake()
	_, err := p.Replace(func(taken func(*log.Log)) error {
		old, err := p.Log()
		if err != nil {
			return err
		}
		if role := p.Role(); role.LeaderEpoch != leaderEpoch || role.Leader == p.brokerID {
			return log.ErrStaleLeaderEpoch
		}
		var empty *log.Log
		err = m.opts.Logs.MarkStale(old)
		if err == nil {
			m.opts.Logger.Warn("copying a compacted partition again, because this replica may have missed tombstones or transaction markers",
				"topic", p.Topic, "partition", p.Partition, "offset", old.LogEndOffset(), "oldLog", old.Dir())
			empty, err = m.opts.Logs.Create(p.TopicPartition, old.TopicID(), old.Config(), old.DataDir())
		}
		if err != nil {
			// If the old log is already closed, the partition is left without a log. retryUnreadyPartitions tries again to create
			// it.
			if errors.Is(old.Err(), log.ErrClosed) {
				p.openErr.Store(&err)
				p.log.Store(nil)
				m.unready[p] = false
			}
			return err
		}
		taken(empty)
		return empty.BecomeFollower(leaderEpoch)
	})
	return err
}

// noteCaughtUp records on the disk that the log has reached the leader's high watermark. From then on, the old log that a recopy has
// set aside never returns to service (see endRecopy). noteCaughtUp must be called before the fetch that can let the replica join the
// ISR.
func (p *followedPartition) noteCaughtUp(now time.Time) error {
	if p.hasCaughtUp {
		return nil
	}
	l, err := p.Log()
	// The caller has seen a Lag of 0, but Lag also returns 0 if the partition has just lost its leader. So compare the offsets
	// again.
	if err != nil || l.LogEndOffset() < p.leaderHighWatermark.Load() {
		return err
	}
	if err := p.manager.opts.Logs.MarkCaughtUp(l); err != nil {
		return err
	}
	if check := p.currentCheck(); check != nil && check.isForeign {
		p.checkedSource.Store(&sourceCheck{leaderEpoch: p.leaderEpoch, isForeign: true, began: now, hasCaughtUp: true})
	}
	p.hasCaughtUp = true
	return nil
}

// endRecopy is called before a replica becomes the leader. If a recopy is incomplete, it puts the old log back in service; see
// [log.Manager.LogForLeader]. After an error the partition is offline. The caller holds m.applying.
func (m *Manager) endRecopy(p *Partition) {
	if l, err := p.Log(); err != nil || len(m.opts.Logs.StaleLogsOf(l)) == 0 {
		return
	}
	_, err := p.Replace(func(taken func(*log.Log)) error {
		l, err := p.Log()
		if err == nil {
			l, err = m.opts.Logs.LogForLeader(l)
		}
		if err == nil {
			taken(l)
		}
		return err
	})
	if err == nil {
		return
	}
	m.opts.Logger.Error("partition is offline", "topic", p.Topic, "partition", p.Partition, "err", err)
	p.openErr.Store(&err)
	p.log.Store(nil)
	if isTemporary(err) {
		m.unready[p] = false
	}
}

// finishRecopies deletes the old logs of replicas that have finished a recopy and are in sync again. After an unclean election,
// the new log may lack records of the old log. The old log is then saved for the operator instead. If a step fails, the next tick
// repeats it.
func (m *Manager) finishRecopies() {
	if !m.applying.TryLock() {
		return
	}
	defer m.applying.Unlock()
	for _, stale := range m.opts.Logs.StaleLogs() {
		p := m.GetByID(stale.TopicID, stale.Partition)
		if stale.TopicID.IsZero() {
			p = m.Get(stale.Topic, stale.Partition)
		}
		if p == nil || !p.isInSync(p.brokerID) || p.Lag() > 0 {
			continue
		}
		l, err := p.Log()
		if err != nil || l.Err() != nil {
			continue
		}
		switch isCovered, isDurable := l.Covers(stale); {
		case !stale.IsReplaced(), slices.ContainsFunc(m.opts.Logs.StaleLogsOf(l), func(s log.OldLog) bool { return !s.IsReplaced() }):
			// The ISR lists this replica, but that may be out of date: the new log has not yet replaced all of its stale logs. Keep them.
		case !isCovered:
			_ = m.opts.Logs.SaveStale(stale) // the error is logged, and the next call tries again
		case !isDurable:
			p.startSync(l)
		default:
			if err := m.opts.Logs.DeleteStale(stale); err == nil {
				m.opts.Logger.Info("copied a compacted partition again, and deleted its old log", "topic", p.Topic, "partition", p.Partition)
			}
		}
	}
}
