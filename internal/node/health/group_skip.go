package health

import (
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// loss sums up skips in one partition.
type loss struct {
	count int64         // of their records
	first int64         // the offset at which the first skip begins
	last  adminapi.Skip // the last skip
	// isBeyondStart is true if the last skip has also passed over records that were not deleted.
	isBeyondStart bool
	// expired is zero unless most records of a skip were too old for retention.ms when they were written.
	expired adminapi.Expired
}

// newLoss returns the loss by a skip that a sample has found.
func newLoss(skip adminapi.Skip, b *adminapi.Backlog) loss {
	l := loss{count: skip.To - skip.From, first: skip.From, last: skip, isBeyondStart: skip.To > b.LogStart}
	// Retention deletes whole segments by their newest record, so a few old records among others cause no loss.
	if overlap := min(skip.To, b.Expired.To) - max(skip.From, b.Expired.From); 2*overlap >= l.count {
		l.expired = b.Expired
	}
	return l
}

func (l *loss) add(later loss) {
	if l.count == 0 {
		l.first = later.first
	}
	l.count += later.count
	l.last, l.isBeyondStart = later.last, later.isBeyondStart
	if later.expired.To > 0 {
		l.expired = later.expired
	}
}

func (p *progress) advanceSkip(at *Position, step time.Duration) {
	p.skipFor = max(0, p.skipFor-step)
	if p.skipFor == 0 {
		p.lost = loss{}
	}
	if at.IsShared { // the leader has the group's state, and finds the skip itself
		if skip := at.Backlog.Skip; skip != p.lost.last {
			p.noteLoss(newLoss(skip, &at.Backlog))
		}
		return
	}
	if skip := p.skips.observe(at, p.Offset); skip.To > 0 {
		// A slow consumer can be overtaken several times before it commits beyond the first gap. But one that restarts without
		// a commit passes the same offsets again, and they must count once.
		if skip.From < p.passed.last.To {
			p.passed = loss{}
		}
		p.passed.add(newLoss(skip, &at.Backlog))
	}
	if p.passed.count > 0 && at.Offset > p.passed.first {
		// An operator may have reset the group to those records of the gap that still exist.
		if last := &p.passed.last; max(last.From, at.Backlog.LogStart) <= at.Offset && at.Offset < last.To {
			p.passed.count -= last.To - at.Offset
			last.To = at.Offset
		}
		p.noteLoss(p.passed)
		p.passed = loss{}
	}
}

func (p *progress) noteLoss(l loss) {
	if l.count > 1 { // a single offset is often a marker
		p.lost.add(l)
		p.skipFor = keepSkip
	}
}

// skipWatch finds records that were deleted before a group had read them. A skip is a fact about the group's offsets: its offset
// was below the log start offset, and it has then committed a later one.
//
// That alone does not prove a skip, because the records may have been read first and deleted before the next sample, as Kafka
// Streams does with its repartition topics. So unless the order is known, the consumer's fetches can clear the group. They name no
// group, and therefore never show a skip by themselves.
type skipWatch struct {
	unread int64 // the first offset that the group has neither committed nor fetched; negative if it has no offset
	passed int64 // Fetches.Passed at the last sample
	// isOffsetDeleted is true if the last sample has found the committed offset below the log start offset.
	isOffsetDeleted bool
	// isCertain is true if a consumer has begun at unread after a sample had found that offset deleted.
	isCertain bool
	// isExposed is true if a consumer has just begun at unread, or if that offset was deleted or near deletion at the last sample.
	isExposed bool
	// leaderEpoch is that of the last sample. A new leader does not know what was fetched before.
	leaderEpoch int32
}

// newSkipWatch returns the state before the first sample of a position.
func newSkipWatch(at *Position) skipWatch {
	return skipWatch{unread: at.Offset, passed: at.Backlog.Fetches.Passed, leaderEpoch: at.Backlog.LeaderEpoch}
}

// observe takes a sample, and returns the offsets that the consumer has passed over, if any. committed is the offset of the
// last sample.
func (s *skipWatch) observe(at *Position, committed int64) (passed adminapi.Skip) {
	switch {
	case at.HasBegun:
		s.unread, s.isExposed, s.isCertain = at.BeganAt, true, s.isOffsetDeleted && at.BeganAt == committed
	case at.Offset < committed:
		s.unread, s.isExposed, s.isCertain = at.Offset, false, false
	}
	b := &at.Backlog
	if b.State == adminapi.BacklogUnknown {
		s.isExposed = false
		return adminapi.Skip{}
	}
	isObserved := b.Fetches.IsSeen && !b.Fetches.IsHidden
	isDeleted := func(offset int64) bool { return offset >= 0 && offset+1 < b.LogStart } // a single offset is often a marker
	leftOut := b.Fetches.Passed - s.passed
	hasJumped := leftOut > 0 && b.Fetches.From > s.unread // retention may have deleted more since
	hasResumedLater := isObserved && (b.Fetches.From >= b.LogStart || hasJumped)
	switch {
	case !isDeleted(s.unread):
	case hasResumedLater && (s.isCertain || (s.isExposed && s.leaderEpoch == b.LeaderEpoch)):
		passed = adminapi.Skip{From: s.unread, To: b.Fetches.From}
		// A running consumer has gone on reading between the last sample and its jump. Those records are not lost.
		if hasJumped && !s.isCertain {
			passed.From = max(passed.From, passed.To-leftOut)
		}
	case s.isCertain && at.Offset > s.unread:
		passed = adminapi.Skip{From: s.unread, To: b.LogStart}
	case s.isCertain:
		return adminapi.Skip{} // the consumer has not gone on yet
	}
	unread := max(s.unread, at.Offset)
	if isObserved && unread >= 0 {
		unread = max(unread, b.Fetches.Next)
	}
	*s = skipWatch{unread: unread, isOffsetDeleted: isDeleted(at.Offset), isExposed: isDeleted(unread) || at.percent() >= riskPercent,
		passed: b.Fetches.Passed, leaderEpoch: b.LeaderEpoch}
	return passed
}
