package replica

import (
	"cmp"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// lateAfterMs defines late records: their timestamp is at least this old when they are appended.
	lateAfterMs = 10_000
	// A log keeps at most maxArrivalMarks, which lie at least arrivalStepMs apart. They take 1 KiB.
	maxArrivalMarks = 64
	arrivalStepMs   = 1000
)

// arrivals remembers when late records were appended, so that the lag of a consumer can be measured in seconds. Records can have
// old timestamps: a backfill writes the original ones, and a stream processor copies the timestamps of its input. Judged by
// timestamps alone, a consumer that keeps up with such a topic would seem to be days behind.
//
// Only the leader records its appends, because a follower may copy a record long after it has arrived. The times are only in
// memory, so they are lost at a restart, and the next leader does not know them. A log without late records has no arrivals.
type arrivals struct {
	mu      sync.Mutex    // no other lock is taken while it is held
	marks   []arrivalMark // by rising offset
	expired ExpiredRun
}

// arrivalMark says that the record at offset was appended at timeMs. The records after it, up to the next mark, get the same time.
type arrivalMark struct{ offset, timeMs int64 }

// ExpiredRun is a range of offsets whose records were all older than retention.ms when they were appended.
type ExpiredRun struct {
	From, To    int64 // To is not included
	TimestampMs int64 // the largest timestamp of the last batch
}

// recordArrivalLocked records the arrival time of a batch that the leader is about to write, if the batch has late records.
func (l *Log) recordArrivalLocked(r *protocol.ValidateResult, cfg *segment.Config, nowMs int64) {
	if r.LogAppendTimeMs >= 0 || min(r.Header.BaseTimestamp, r.MaxTimestamp) > nowMs-lateAfterMs {
		return
	}
	a := l.arrivals.Load()
	if a == nil {
		a = new(arrivals)
		l.arrivals.Store(a)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.addMarkLocked(arrivalMark{r.FirstOffset, nowMs})

	expiresByAge := cfg.Delete && cfg.RetentionAge >= 0 && r.MaxTimestamp >= 0
	if expiresByAge && nowMs-r.MaxTimestamp > DurationMs(cfg.RetentionAge) {
		if a.expired.To != r.FirstOffset {
			a.expired.From = r.FirstOffset
		}
		a.expired.To, a.expired.TimestampMs = r.LastOffset+1, r.MaxTimestamp
	}
}

// addMarkLocked adds a mark, unless the previous mark is less than arrivalStepMs older.
func (a *arrivals) addMarkLocked(m arrivalMark) {
	// After a truncation or a failed write, offsets are assigned again. Drop the marks of the records that had these offsets
	// before.
	a.marks = a.marks[:a.countBelowLocked(m.offset)]
	if n := len(a.marks); n > 0 && m.timeMs >= a.marks[n-1].timeMs && m.timeMs < a.marks[n-1].timeMs+arrivalStepMs {
		return
	}
	if len(a.marks) == maxArrivalMarks {
		// There is no room, so merge two neighbouring marks. The merged mark takes the later time, so that a record never seems older than
		// it is. A merge makes the times less exact, which matters less for old records: an error of a minute is large for a lag of
		// seconds, but not for a lag of hours. So choose the pair for which the error is smallest relative to the pair's age.
		best, bestError := 1, 0.0
		for i := 1; i+1 < len(a.marks); i++ {
			next := a.marks[i+1].timeMs
			relativeError := float64(next-a.marks[i-1].timeMs) / float64(max(1, m.timeMs-next)+lateAfterMs)
			if i == 1 || relativeError < bestError {
				best, bestError = i, relativeError
			}
		}
		a.marks[best].timeMs = a.marks[best+1].timeMs
		a.marks = slices.Delete(a.marks, best+1, best+2)
	}
	a.marks = append(a.marks, m)
}

// countBelowLocked returns the number of marks with a lower offset.
func (a *arrivals) countBelowLocked(offset int64) int {
	n, _ := slices.BinarySearchFunc(a.marks, offset, func(m arrivalMark, offset int64) int { return cmp.Compare(m.offset, offset) })
	return n
}

// ArrivalMs returns about when the record at offset was appended, or 0 if no time is known. The log records that time only for late records
// (see lateAfterMs). For any other record, the result is the time of an earlier append, and the record's own timestamp is more exact. So
// the caller must use the result or the record's timestamp, whichever is later.
func (l *Log) ArrivalMs(offset int64) int64 {
	a := l.arrivals.Load()
	if a == nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := a.countBelowLocked(offset + 1); n > 0 {
		return a.marks[n-1].timeMs
	}
	return 0
}

// LastExpiredRun returns the last [ExpiredRun] that this replica has appended as the leader, or the zero value.
func (l *Log) LastExpiredRun() ExpiredRun {
	a := l.arrivals.Load()
	if a == nil {
		return ExpiredRun{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.expired
}
