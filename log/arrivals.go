package log

import (
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// lateAfterMs is how old a record must be at its append to count as late.
	lateAfterMs = 10_000
	// A log keeps at most maxArrivalMarks, which lie at least arrivalStepMs apart. They take 1 KiB.
	maxArrivalMarks = 64
	arrivalStepMs   = 1000
)

// arrivals remembers when late records were appended. A backfill writes records with their original timestamps, and a stream
// processor copies those of its input. By its timestamps alone, a consumer that keeps up with such a topic would seem days behind.
//
// Only the leader notes its appends, because a follower may copy a record long after it has arrived. Nothing here is stored, so the
// times are not known after a restart, or at the next leader. A log without late records has no arrivals.
type arrivals struct {
	mu      sync.Mutex    // a leaf
	marks   []arrivalMark // by rising offset
	expired ExpiredRun
}

// arrivalMark says that the records from an offset on count as appended no earlier than a time.
type arrivalMark struct{ offset, timeMs int64 }

// ExpiredRun is a range of offsets whose records were all older than retention.ms when they were appended.
type ExpiredRun struct {
	From, To    int64 // To is not included
	TimestampMs int64 // the largest timestamp of the last batch
}

// noteArrivalLocked notes a batch that the leader is about to write.
func (l *Log) noteArrivalLocked(r *protocol.ValidateResult, cfg *Config, nowMs int64) {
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
	if expiresByAge && nowMs-r.MaxTimestamp > durationMs(cfg.RetentionAge) {
		if a.expired.To != r.FirstOffset {
			a.expired.From = r.FirstOffset
		}
		a.expired.To, a.expired.TimestampMs = r.LastOffset+1, r.MaxTimestamp
	}
}

func (a *arrivals) addMarkLocked(m arrivalMark) {
	// After a truncation or a failed write, the offsets of the last marks are used again.
	a.marks = a.marks[:a.countBelowLocked(m.offset)]
	if n := len(a.marks); n > 0 && m.timeMs >= a.marks[n-1].timeMs && m.timeMs < a.marks[n-1].timeMs+arrivalStepMs {
		return
	}
	if len(a.marks) == maxArrivalMarks {
		// There is no room, so two neighbours become one mark. It takes the later time, because the age of a record must not
		// exceed the time since its append. We choose the pair that changes an age by the smallest part. Recent marks then stay
		// close together, and a consumer that is seconds behind is not taken for one that is hours behind, or the reverse.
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
	n := len(a.marks)
	for n > 0 && a.marks[n-1].offset >= offset {
		n--
	}
	return n
}

// ArrivalMs returns when the record at offset was appended, if it was late. For another record, it returns the time of an earlier
// append, so the caller takes the later of this time and the record's timestamp. It returns 0 if it knows no time.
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

// LastExpiredRun returns the last such run that this replica has appended as the leader, or the zero value.
func (l *Log) LastExpiredRun() ExpiredRun {
	a := l.arrivals.Load()
	if a == nil {
		return ExpiredRun{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.expired
}
