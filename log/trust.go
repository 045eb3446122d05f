package log

import (
	"math"
	"sync"
	"time"
)

// A read verifies batches before it returns them, unless they are trusted: this process has written or verified them within the last
// two minutes. Such bytes are normally still in the page cache, and readers at the end of a log get only such bytes.
//
// Time is counted in periods of one minute, and bytes are trusted in the period of their write or check and in the next one. So
// trust needs no timer, and an append only compares a number.
const trustPeriod = time.Minute

// period returns the number of the present period. It never falls while the clock is monotonic.
func (m *Manager) period() int64 { return int64(m.opts.Now().Sub(m.opened) / trustPeriod) }

// recentWrites has the position of a segment's first append in each of the last two periods. All later bytes were written after
// that append, also if the segment was truncated in between. Readers need no lock.
type recentWrites [2]offsetPosition

// add is called with the log's lock held, before the append is visible.
func (w *recentWrites) add(period, pos int64) {
	if _, isNoted := w[period&1].load(period); !isNoted {
		w[period&1].store(period, pos)
	}
}

// trustedFrom returns the position from which on the segment is trusted, or the largest int64.
func (w *recentWrites) trustedFrom(period int64) int64 {
	from := int64(math.MaxInt64)
	for p := period - 1; p <= period; p++ {
		if pos, ok := w[p&1].load(p); ok {
			from = min(from, pos)
		}
	}
	return from
}

// recentChecks remembers which ranges of a segment's file reads have verified. Several consumers that replay the same records then
// pay for one check.
type recentChecks struct {
	mu     sync.Mutex
	oldest int
	checks [8]struct {
		byteRange
		period int64
	}
}

func (o *openSegment) noteChecked(period int64, r byteRange) {
	if o.checked.Load() == nil {
		o.checked.CompareAndSwap(nil, new(recentChecks))
	}
	c := o.checked.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.checks {
		if known := &c.checks[i]; known.period == period && known.to > 0 && known.from <= r.to && r.from <= known.to {
			known.from, known.to = min(known.from, r.from), max(known.to, r.to)
			return
		}
	}
	c.checks[c.oldest].byteRange, c.checks[c.oldest].period = r, period
	c.oldest = (c.oldest + 1) % len(c.checks)
}

// covers reports whether all of r was verified in the given period or the one before. c may be nil.
func (c *recentChecks) covers(period int64, r byteRange) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for hasMoved := true; hasMoved && r.from < r.to; {
		hasMoved = false
		for _, known := range c.checks {
			isRecent := known.period == period || known.period == period-1
			if isRecent && known.from <= r.from && r.from < known.to {
				r.from, hasMoved = known.to, true
			}
		}
	}
	return r.from >= r.to
}
