package audit

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// MaxSpan is the longest [Span]. Searches of stored logs rely on it, so it must not become shorter.
const MaxSpan = time.Hour

// Span is a period in which a connection uses a login, or reads or writes a topic. Services stay connected for months, so an entry for
// the first use alone would hide them from a search for last week.
//
// A span has two entries. The first is written before the first use. The second has the outcome [Ended] and the time of the last use,
// and is written when the connection closes, or after MaxSpan. A later use begins a new span. So a search has to look back only by MaxSpan.
//
// A nil Span has ended.
type Span struct {
	// Each request reads last and first.Time, so they stand side by side, in one cache line.
	last     atomic.Int64 // nanoseconds from the beginning to the last use, or spanEnded
	first    Event
	log      *Log
	hasEntry bool        // false if the first event was only counted
	timer    *time.Timer // guarded by log.mu
}

const spanEnded = -1

// BeginSpan is like [Log.Record] for the first event of a span. The Log must be enabled.
func (l *Log) BeginSpan(e Event) (*Span, error) { return l.beginSpan(e, l.FailClosed()) }

// ContinueLogin ends the span of a login, and begins the next one. hasBecomeOld says that the login's password is now the user's old
// one. It does not wait for the sinks.
func (s *Span) ContinueLogin(hasBecomeOld bool) *Span {
	s.End()
	e := s.first
	e.Time, e.Outcome, e.OldPassword = time.Time{}, Continued, e.OldPassword || hasBecomeOld
	next, _ := s.log.beginSpan(e, false) // only a wait can fail
	return next
}

func (l *Log) beginSpan(e Event, waits bool) (*Span, error) {
	l.complete(&e)
	e.Until = e.Time.Add(MaxSpan)
	hasEntry, err := l.record(e, waits)
	if err != nil {
		return nil, err
	}
	s := &Span{log: l, first: e, hasEntry: hasEntry}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spans[s] = struct{}{}
	s.timer = time.AfterFunc(MaxSpan, s.End)
	return s, nil
}

// Use notes a use. It returns false if the span has ended, and the caller must then begin a new one.
func (s *Span) Use(now time.Time) bool { return s != nil && s.useAfter(int64(now.Sub(s.first.Time))) }

// UseNow is Use(time.Now()), but reads only the monotonic clock.
func (s *Span) UseNow() bool { return s != nil && s.useAfter(int64(time.Since(s.first.Time))) }

func (s *Span) useAfter(elapsed int64) bool {
	if elapsed >= int64(MaxSpan) {
		s.End()
		return false
	}
	for {
		last := s.last.Load()
		if last == spanEnded {
			return false
		}
		if elapsed <= last || s.last.CompareAndSwap(last, elapsed) {
			return true
		}
	}
}

// End writes the second entry. A further call does nothing.
func (s *Span) End() {
	if s == nil {
		return
	}
	last := s.last.Swap(spanEnded)
	if last == spanEnded {
		return
	}
	if s.hasEntry {
		s.log.writeToSinks(new(s.ending(last)), func(error) {})
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	delete(s.log.spans, s)
	s.timer.Stop()
}

func (s *Span) ending(last int64) Event {
	e := s.first
	e.Time, e.Outcome, e.Since, e.Until = s.log.opts.Now(), Ended, s.first.Time, s.first.Time.Add(time.Duration(last))
	e.Groups, e.GroupsFrom = nil, "" // the first entry has them
	return e
}

func (l *Log) openSpans() []*Span {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.spans))
}

// Unwritten returns the entries that the log would get if the node stopped now: the ends of the open spans, and a loss that it could
// not record yet.
func (l *Log) Unwritten() (events []Event) {
	if !l.Enabled() {
		return nil
	}
	for _, s := range l.openSpans() {
		if last := s.last.Load(); last != spanEnded && s.hasEntry {
			events = append(events, s.ending(last))
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.lostSince.IsZero() {
		events = append(events, l.lossLocked())
	}
	return events
}
