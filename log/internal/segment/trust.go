package segment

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
const TrustPeriod = time.Minute

// Period returns the number of the present period. It never falls while the clock is monotonic.
func (shared *Shared) Period() int64 {
	return int64(shared.Now().Sub(shared.opened) / TrustPeriod)
}

// recentWrites has the position of a segment's first append in each of the last two periods. All later bytes were written after
// that append, also if the segment was truncated in between. Readers need no lock.
type recentWrites [2]offsetPosition

// add is called with the log's lock held, before the append is visible.
func (w *recentWrites) add(period, pos int64) {
	if _, isKnown := w[period&1].load(period); !isKnown {
		w[period&1].store(period, pos)
	}
}

// TrustedFrom returns the position from which on the segment is trusted, or the largest int64.
func (w *recentWrites) TrustedFrom(period int64) int64 {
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
		ByteRange
		period int64
	}
}

func (o *Handle) markChecked(period int64, r ByteRange) {
	if o.checked.Load() == nil {
		o.checked.CompareAndSwap(nil, new(recentChecks))
	}
	c := o.checked.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.checks {
		if known := &c.checks[i]; known.period == period && known.To > 0 && known.From <= r.To && r.From <= known.To {
			known.From, known.To = min(known.From, r.From), max(known.To, r.To)
			return
		}
	}
	c.checks[c.oldest].ByteRange, c.checks[c.oldest].period = r, period
	c.oldest = (c.oldest + 1) % len(c.checks)
}

// covers reports whether all of r was verified in the given period or the one before. c may be nil.
func (c *recentChecks) covers(period int64, r ByteRange) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for hasMoved := true; hasMoved && r.From < r.To; {
		hasMoved = false
		for _, known := range c.checks {
			isRecent := known.period == period || known.period == period-1
			if isRecent && known.From <= r.From && r.From < known.To {
				r.From, hasMoved = known.To, true
			}
		}
	}
	return r.From >= r.To
}
