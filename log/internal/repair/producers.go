package repair

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The transaction indexes, the producer snapshots and the producer state are derived from the batches. If a start or a truncation has
// derived them while batches were damaged, they can lack a sequence number or an abort, or keep a transaction open for ever. So after a
// repair, the log is replayed from the last snapshot before the repaired range, and all that differs is corrected. The replay ends at the
// first later snapshot that is right, which is usually at the end of the same segment, but not before the copy's transactions have ended.

// producerReplay is such a replay.
type producerReplay struct {
	*replacement
	state   *producer.StateManager
	offset  int64                   // the replay has reached it
	aborted producer.AbortedTxnList // found since the last correction
	// isPartial says that the replay has passed other damage or an accepted loss. It may then add aborted transactions that the indexes
	// lack, but knows too little to change anything else.
	isPartial bool
	isDoubted bool // the indexes may lack aborts, and the replay is to add them
	// listsCopiedAborts says that the indexes have an entry for each transaction that begins before the copy and is aborted in it.
	listsCopiedAborts bool
	// undecided has the producers of the transactions with a batch in the copy, until the replay reaches their markers. The batch may be one
	// that compaction had removed here, and then the entry of its abort is gone too. No snapshot shows that, because it has the transaction
	// open in either case. If the replay ended before the marker, consumers would take the aborted records for committed ones.
	undecided map[int64]bool
	// openAtDamage is the first offset of the oldest of those transactions when the replay reached other damage, or math.MaxInt64.
	openAtDamage    int64
	hasChangedIndex bool
	isComplete      bool  // the replay knows of all batches that the log has ever had
	firstDamage     int64 // the offset of the first other damage that the replay has passed, or math.MaxInt64
}

// beginReplay loads the last readable snapshot at or below the replacement.
func (r *replacement) beginReplay() (*producerReplay, error) {
	segments := r.Files.Segments()
	state, offset, hasSnapshot, err := r.Producers.LoadLastSnapshot(segments[0].BaseOffset, r.from)
	if err != nil {
		return nil, err
	}
	if hasSnapshot {
		_ = r.Producers.Recall(state, segments, offset, replay.RecallSizeAfterCrash) // without them, each producer has its last batch
	}
	return &producerReplay{replacement: r, state: state, offset: offset, isComplete: (hasSnapshot || offset == 0) && !r.isCompacted(),
		undecided: map[int64]bool{}, openAtDamage: math.MaxInt64, firstDamage: math.MaxInt64}, nil
}

// firstTxnWithoutMarker returns the first offset of the oldest transaction that is open where the copy begins, and whose marker the copy
// lacks. If there is none, it returns r.from. If earlier damage hides which transactions are open, it returns the offset of that damage.
func (r *replacement) firstTxnWithoutMarker() (int64, error) {
	p, err := r.beginReplay()
	for err == nil && p.offset < r.from {
		_, err = p.replaySegment(r.from)
	}
	if err != nil {
		return 0, err
	}
	if p.firstDamage < r.from {
		return p.firstDamage, nil
	}
	aborted, err := r.Host.CollectAborted(r.Files.Segments().From(r.from), r.from, r.from+1)
	first := r.from
	for _, each := range p.state.ActiveProducers() {
		// The producer's first marker in the copy may be that of its next transaction, with another outcome.
		marker, hasMarker := r.firstMarkers[each.ProducerID]
		abortedAt := abortOffsetOf(aborted, each.ProducerID, r.from-1)
		isItsOwn := hasMarker && (marker.offset == abortedAt || (abortedAt < 0 && !marker.isAbort) || r.firstGap.From > marker.offset)
		if each.TxnStartOffset >= 0 && !isItsOwn && abortedAt < r.to {
			first = min(first, each.TxnStartOffset)
		}
	}
	return first, err
}

// correctProducers runs the replay after the copy has become a part of the log. isDoubted says that the producer state may lack batches. It
// returns the offset up to which the outcome of the copy's transactions is in the indexes.
func (r *replacement) correctProducers(isDoubted bool) (settled int64, err error) {
	p, err := r.beginReplay()
	if err != nil {
		return 0, err
	}
	if !isDoubted && p.isRepeatedByNextRepair() {
		return r.to, nil
	}
	p.isDoubted, p.listsCopiedAborts = isDoubted, isDoubted && r.listsItsAborts()
	for isDone := false; err == nil && !isDone; {
		// The batches are read without the lock, up to the next snapshot.
		from, end := p.offset, r.Files.LogEndOffset()
		snapshots := p.state.Snapshots()
		if i, _ := slices.BinarySearch(snapshots, from+1); i < len(snapshots) {
			end = min(end, snapshots[i])
		}
		var s *segment.Segment
		if s, err = p.replaySegment(end); err != nil {
			break
		}
		isAtEnd := p.offset >= end && !slices.Contains(snapshots, end)
		err = r.whileUnchanged(func() (err error) {
			isDone, err = p.correctLocked(s, from, isAtEnd)
			return err
		})
	}
	// After a crash, only its checksum in the checkpoint shows that a transaction index existed.
	if err == nil && p.hasChangedIndex {
		err = r.Files.DataDir.RecoveryPoints.StoreIfStale()
	}
	if err != nil {
		return 0, err
	}
	return min(max(p.openAtDamage, r.from), r.to), nil
}

// listsItsAborts reports whether the indexes have each producer's first marker in the copy, if it aborts. An empty copy stands for unread batches.
func (r *replacement) listsItsAborts() bool {
	aborted, err := r.Host.CollectAborted(r.Files.Segments().From(r.from), r.from, r.to)
	return err == nil && r.size > 0 && !slices.ContainsFunc(slices.Collect(maps.Values(r.firstMarkers)), func(m copiedMarker) bool {
		return m.isAbort && !hasAbortIn(aborted, segment.OffsetRange{From: m.offset, To: m.offset + 1})
	})
}

// isRepeatedByNextRepair reports whether more damage follows before the next snapshot. The repair of that damage then replays the same
// batches. If each repair did so, a segment with a thousand flipped bits would be read a thousand times.
func (p *producerReplay) isRepeatedByNextRepair() bool {
	damage := segment.WithoutDamage(p.Files.Damage(), segment.OffsetRange{To: p.to})
	return len(damage) > 0 && !slices.ContainsFunc(p.state.Snapshots(), func(at int64) bool { return p.from < at && at <= damage[0].From })
}

// wasSkippedByReplay reports whether a start, which reads the end of a log to rebuild the producer state, had to do so without these batches.
func (r *replacement) wasSkippedByReplay() bool {
	unreplayed := r.Producers.Unreplayed.Load()
	return unreplayed != nil && unreplayed.From < r.to && r.from < unreplayed.To
}

// correctLocked corrects what the log has derived from the offsets between from and p.offset, which are in the segment s. If isAtEnd is set,
// the replay has reached what was the log end offset a moment ago.
func (p *producerReplay) correctLocked(s *segment.Segment, from int64, isAtEnd bool) (isDone bool, err error) {
	l := p.Target
	live, err := l.Producers.StateLocked()
	if err != nil {
		return false, err
	}
	if s == l.Files.Segments().Active() && isAtEnd {
		if _, err := p.replaySegment(l.Files.LogEndOffset()); err != nil {
			return false, err
		}
	}
	if err := p.correctTxnIndexLocked(s, from); err != nil {
		return false, err
	}
	isAtEnd = p.offset >= l.Files.LogEndOffset()
	hasPassedCopy := p.offset >= p.to && (!p.isDoubted || len(p.undecided) == 0)
	if p.isPartial {
		return isAtEnd || hasPassedCopy, nil
	}
	now, isRight := l.Files.NowMs(), false
	p.state.SetEndOffset(p.offset)
	for _, at := range live.Snapshots() {
		if at > from && at < p.offset { // it was taken during the replay
			err = errors.Join(err, live.RemoveSnapshot(at))
		} else if at == p.offset {
			if isRight = p.state.ConfirmsSnapshot(now, p.isComplete); !isRight {
				err = errors.Join(err, live.RewriteSnapshot(p.state))
			}
		}
	}
	if err != nil || !isAtEnd {
		// A snapshot has only the last batch of each producer. A start has looked for the others near the end of the log, and may have
		// missed them because of the damage. So near the end, the replay goes on, and its state replaces that of the log.
		isNearEnd := l.Files.Segments().From(p.offset).Size() <= replay.RecallSizeAfterCrash
		return isRight && hasPassedCopy && !isNearEnd && !p.wasSkippedByReplay(), err
	}
	if p.isDoubted || p.isComplete || !p.state.Confirms(live, now, p.isComplete) {
		p.state.SetSnapshots(live.Snapshots())
		p.state.OnLogStart(l.Files.LocalStartOffset())
		l.Producers.Live = p.state
		if r := l.Producers.Unreplayed.Load(); r != nil && len(segment.WithoutDamage(l.Files.Damage(), p.offsets())) == 0 {
			l.Producers.Unreplayed.Store(nil)
		}
		if !p.state.IsEmpty() {
			l.Producers.Seen.Store(true)
			l.Disk.QueueForProgressNote()
		}
		l.Host.OnProducersReplacedLocked()
		l.Producers.UpdateFirstUnstableLocked()
	}
	return true, nil
}

// replaySegment applies the batches of the segment that holds p.offset, up to the offset end. It returns that segment.
func (p *producerReplay) replaySegment(end int64) (*segment.Segment, error) {
	segments, limit, _ := p.Files.SegmentsAndEnd()
	i := segments.Floor(p.offset)
	if i < 0 || end > limit {
		return nil, ErrRepairOutdated
	}
	s := segments[i]
	walk, err := p.Files.WalkIntactBatches(s, p.offset-1, p.offsets())
	if err != nil {
		return nil, err
	}
	defer walk.Close()
	size, limit := walk.Size, walk.EndOffset
	end = min(end, limit)
	history := p.Producers.Limit.HistoryLimit()
	for pos := walk.Header.Pos; p.offset < end; pos = walk.Header.End() {
		more, h := walk.Next(), &walk.Header
		if walk.Err != nil {
			return nil, walk.Err
		}
		if !more {
			if isOwnGap := p.from < limit && p.offset < p.to; pos == size && !walk.IsActive && !isOwnGap {
				p.Files.AddShortSegment(s, segment.OffsetRange{From: p.offset, To: limit})
			}
			return s, p.skipTo(s, end, limit, pos < size)
		}
		if h.LastOffset < p.offset {
			continue
		}
		if err := p.skipTo(s, min(h.BaseOffset, end), h.BaseOffset, pos < h.Pos); err != nil || h.BaseOffset >= end {
			return s, err
		}
		p.offset = h.LastOffset + 1
		if full, err := protocol.ParseRecordBatch(walk.Batch); h.Magic >= 2 && err == nil && full.HasProducerID() {
			if _, _, err := p.state.Prepare(producer.OriginReplication, &full, walk.Batch); err != nil {
				return nil, err
			}
			_ = p.state.Commit(p.offset, &p.aborted) // only the appender could fail
			if full.IsControl() {
				delete(p.undecided, full.ProducerID)
			} else if full.IsTransactional() && p.from <= h.LastOffset && h.BaseOffset < p.to {
				p.undecided[full.ProducerID] = true
			}
			p.state.OnHighWatermark(p.Files.HighWatermark())
			p.state.PassHistory(p.offset, history)
		}
	}
	return s, nil
}

// skipTo passes the offsets up to next, which have no intact batch. The next intact batch begins at following. hasBadBytes says that there
// are other bytes before it.
func (p *producerReplay) skipTo(s *segment.Segment, next, following int64, hasBadBytes bool) error {
	gap := segment.OffsetRange{From: p.offset, To: next}
	if gap.From >= gap.To {
		return nil
	}
	p.offset = next
	if hasBadBytes {
		if err := p.Files.AddBadBytes(s, segment.OffsetRange{From: gap.From, To: following}); err != nil {
			return err
		}
	}
	gaps := []segment.OffsetRange{gap}
	if !hasBadBytes {
		gaps = segment.WithoutRange(gaps, p.offsets()) // the copy's own offsets may still be listed as damaged
	}
	if !hasBadBytes && slices.Equal(gaps, p.Files.WithoutHoles(gaps)) {
		return nil
	}
	p.isPartial = true
	damage := p.Files.Damage()
	i := slices.IndexFunc(damage, func(d segment.Damage) bool { return d.From < gap.To && d.To > gap.From })
	if i < 0 && len(p.undecided) > 0 {
		return nil // an accepted loss has a new marker for each transaction that has ended in it, so the open ones go on
	}
	if i >= 0 {
		p.firstDamage = min(p.firstDamage, damage[i].From)
		hasOpenTxn := false
		for _, each := range p.state.ActiveProducers() {
			hasOpenTxn = hasOpenTxn || each.TxnStartOffset >= 0
			if p.undecided[each.ProducerID] && each.TxnStartOffset >= 0 {
				p.openAtDamage = min(p.openAtDamage, each.TxnStartOffset)
			}
		}
		// The replay forgets these transactions here. If the copy has the abort marker of one, no index gets its first offset. A needless
		// doubt would do harm: it has a right index rebuilt, and the loss of a commit marker could then only end in an abort.
		if hasOpenTxn && p.isDoubted && (gap.From >= p.to || !p.listsCopiedAborts) {
			if err := p.Files.DoubtAbortsIn(gap.From, gap.To); err != nil {
				return err
			}
		}
	}
	clear(p.undecided)
	snapshots := p.state.Snapshots()
	p.state = p.Producers.NewState()
	p.state.SetSnapshots(snapshots)
	return nil
}

// correctTxnIndexLocked makes the transaction index of s list the aborts that the replay has found between from and p.offset.
func (p *producerReplay) correctTxnIndexLocked(s *segment.Segment, from int64) error {
	found := p.aborted
	p.aborted = nil
	if p.Files.IsSegmentGone(s) {
		return ErrRepairOutdated
	}
	var listed []index.AbortedTxn
	err := p.Producers.FlushPendingTxnsLocked()
	if x := s.TxnIndex.Load(); x != nil && err == nil {
		listed, err = x.All()
	}
	if err != nil {
		return err
	}
	entries := slices.DeleteFunc(slices.Clone(listed), func(t index.AbortedTxn) bool { return !p.isPartial && from <= t.LastOffset && t.LastOffset < p.offset })
	for _, t := range found {
		if p.isPartial {
			t.LastStableOffset = 0 // unknown; a value that is too high would end a search too early
		}
		entries = append(entries, t)
	}
	// If both have a marker, the entry that begins earlier counts. The other one was made without some batches of the transaction.
	slices.SortStableFunc(entries, func(a, b index.AbortedTxn) int {
		return cmp.Or(cmp.Compare(a.LastOffset, b.LastOffset), cmp.Compare(a.FirstOffset, b.FirstOffset))
	})
	entries = slices.CompactFunc(entries, func(a, b index.AbortedTxn) bool { return a.LastOffset == b.LastOffset })
	if slices.Equal(entries, listed) {
		return nil
	}
	p.hasChangedIndex = true
	return p.Files.ReplaceTxnIndexLocked(s, entries)
}
