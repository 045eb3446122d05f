package audit

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Sink is a destination of audit events, such as a file or a topic. Any number of goroutines may call it.
type Sink interface {
	// Write stores one line, which is passed without a newline. It calls done exactly once with the result, either before it
	// returns or later from any goroutine. It must not keep a reference to line after it returns.
	Write(line []byte, done func(error))
	Close() error
}

// Options of a Log. The zero value writes nowhere.
type Options struct {
	// DeletesOldest is true if a sink has a size limit, and deletes old events to make room for new ones. Denials and failed
	// logins then count against the client's rate limit too (see allowanceEvents), so that they do not quickly displace other
	// events.
	DeletesOldest bool
	Sinks         []Sink
	// Default is the default file, or nil. It is one more sink, but if there are others, an event counts as stored without it.
	// Otherwise a file that the operator has not asked for could stop the actions that wait for the log.
	Default Sink
	// FailClosed makes Record wait until the event is stored, and return an error if that fails. The caller must then not
	// do what it wanted to record. Otherwise a failure is only logged and counted.
	FailClosed bool
	NameKey    NameKey // that of the file among the sinks; default: a random one
	Node       int32
	Every      time.Duration    // similar denials are written at most once per this interval; default: 10 s
	Now        func() time.Time // default: time.Now
	Logger     *slog.Logger     // also gets the administrative changes; default: log output is discarded
}

// Log writes events to sinks.
type Log struct {
	opts    Options
	repeats LogLimiter
	failing LogLimiter // limits the log lines about failed writes, such as those of a full disk

	changeLines LogLimiter // limits the lines of logChanges
	changeCount atomic.Int64

	written, lost atomic.Int64
	broken        atomic.Bool // the newest event could not be written

	mu         sync.Mutex
	allowances map[allowanceKey]*eventAllowance
	places     limit.FairShare[auth.Principal] // limits how many per-address entries each principal has in allowances
	looked     time.Time                       // when allowances was last searched for entries to forget
	summary    *time.Timer                     // calls Summarize; nil while there are no omitted events to report
	bursts     bursts
	spans      map[*Span]struct{} // those that have not ended
	lostSince  time.Time          // the time of the oldest lost event that no entry reports yet; zero if there is none
}

// maxClientIDBytes is the length to which a client id is truncated, because one request can cause thousands of events that each
// repeat the id.
const maxClientIDBytes = 256

// mostLines is how many different denials of one client are tracked; see LogLimiter.Most.
const mostLines = 4096

const defaultEvery = 10 * time.Second

// New returns a Log.
func New(opts Options) *Log {
	opts.Every = cmp.Or(opts.Every, defaultEvery)
	if opts.NameKey == nil {
		opts.NameKey = newNameKey()
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	if len(opts.Sinks) == 0 && opts.Default != nil {
		opts.Sinks, opts.Default = []Sink{opts.Default}, nil
	}
	return &Log{opts: opts, repeats: LogLimiter{Every: opts.Every, Most: mostLines}, failing: LogLimiter{Every: opts.Every, Most: 1},
		changeLines: LogLimiter{Every: opts.Every, Most: mostChangeLines},
		spans:       map[*Span]struct{}{},
		allowances:  map[allowanceKey]*eventAllowance{}, places: limit.FairShare[auth.Principal]{Max: mostLines}}
}

// Enabled reports whether the Log has a sink. Callers record administrative events even if it has none, because those events also
// go to Options.Logger.
func (l *Log) Enabled() bool { return l != nil && len(l.opts.Sinks) > 0 }

// FailClosed reports whether an action must not be done if it cannot be recorded.
func (l *Log) FailClosed() bool { return l.Enabled() && l.opts.FailClosed }

// storeTimeout is how long Record waits for sinks that store a line at another node.
const storeTimeout = 10 * time.Second

// Record writes the event to every sink. With Options.FailClosed, it waits until all sinks have stored the event, and
// returns an error if any of them fails. Use RecordAsync if the caller continues whether or not the event is stored.
func (l *Log) Record(e Event) error {
	_, err := l.record(e, l.FailClosed())
	return err
}

// record also reports whether the event has an entry of its own, instead of being counted.
func (l *Log) record(e Event, waits bool) (hasEntry bool, _ error) {
	l.logChanges(&e)
	if !waits {
		return l.Enabled() && l.writeRateLimited(e, func(error) {}), nil
	}
	stored := make(chan error, 1)
	hasEntry = l.writeRateLimited(e, func(err error) { stored <- err })
	late := time.NewTimer(storeTimeout)
	defer late.Stop()
	select {
	case err := <-stored:
		if err != nil {
			return false, fmt.Errorf("write an audit event: %w", err)
		}
		return hasEntry, nil
	case <-late.C:
		return false, fmt.Errorf("an audit event was not written within %v", storeTimeout)
	}
}

// RecordAsync writes the event to every sink and does not wait for them.
func (l *Log) RecordAsync(e Event) { _, _ = l.record(e, false) }

// complete sets the fields that the caller leaves to the Log.
func (l *Log) complete(e *Event) {
	if e.Time.IsZero() {
		e.Time = l.opts.Now()
	}
	e.Node, e.ClientID = l.opts.Node, e.ClientID[:min(len(e.ClientID), maxClientIDBytes)]
	if e.Tried != "" && !e.isTriedKnown {
		e.Tried = l.opts.NameKey.hide(e.Tried)
	}
}

// writeRateLimited writes the event to every sink, and calls stored when all have finished. It returns false if the event is only
// counted. That happens to denials and failed logins that repeat (see [bursts]). It also happens to other logins, and to events with
// NoPermission, if their client is over its rate limit (see [eventAllowance]).
func (l *Log) writeRateLimited(e Event, stored func(error)) bool {
	l.complete(&e)
	isRejection := e.Kind == Authorization || (e.Kind == Authentication && e.Outcome == Failed)
	if (e.NoPermission || (e.Kind == Authentication && !isRejection)) && !l.isWithinAllowance(&e) {
		switch {
		// With FailClosed, an administrative request is recorded before it is executed. This client lacks the permission now, but
		// could gain it before the request is executed, and its change would then have no such record. So we return an error,
		// which stops the request.
		case e.Outcome == Begun:
			stored(ErrTooMany)
		case l.broken.Load():
			// This event is only counted, for a later summary. But the last write has failed, so the summary will probably be
			// lost too, and we must not report the event as stored.
			stored(errors.New("the last event could not be written"))
		default:
			stored(nil)
		}
		return false
	}
	if isRejection && !l.admitRejection(&e) {
		stored(nil)
		return false
	}
	l.writeToSinks(&e, stored)
	return true
}

// writeToSinks gives the lines of an event to every sink, and calls stored when all have finished.
func (l *Log) writeToSinks(e *Event, stored func(error)) {
	lines, err := appendEventLines(e, nil)
	if err != nil {
		l.countResult(e, err)
		stored(err)
		return
	}
	var mu sync.Mutex
	left := len(lines) * len(l.opts.Sinks)
	done := func(failed error) {
		mu.Lock()
		err = errors.Join(err, failed)
		left--
		last, result := left == 0, err
		mu.Unlock()
		if last {
			l.countResult(e, result)
			stored(result)
		}
	}
	for _, line := range lines {
		for _, s := range l.opts.Sinks {
			s.Write(line, done)
		}
		if l.opts.Default != nil {
			l.opts.Default.Write(line, func(err error) { l.noteResult(e, err) })
		}
	}
}

// countResult counts an event as written or as lost.
func (l *Log) countResult(e *Event, err error) {
	l.broken.Store(err != nil)
	if err == nil {
		l.written.Add(1)
	}
	l.noteResult(e, err)
}

// noteResult remembers a loss, so that an entry reports it when writes succeed again. It logs a failed write, at most once per
// Options.Every.
func (l *Log) noteResult(e *Event, err error) {
	l.mu.Lock()
	began := cmp.Or(e.Since, e.Time)
	switch {
	case err != nil && (l.lostSince.IsZero() || began.Before(l.lostSince)):
		l.lostSince = began
	case err == nil && !l.lostSince.IsZero():
		l.scheduleSummaryLocked()
	}
	l.mu.Unlock()
	if err == nil {
		return
	}
	l.lost.Add(1)
	if skipped, ok := l.failing.Allow("", "write", "", l.opts.Now()); ok {
		l.opts.Logger.Error("cannot write an audit event", "kind", string(e.Kind), "principal", e.Principal, "repeated", skipped, "err", err)
	}
}

// lineMaxBytes is the length above which an event with several changes is split. A topic rejects records larger than its
// max.message.bytes, and all changes must be recorded, however many they are.
const lineMaxBytes = 256 << 10

// entryMaxBytes is the length above which even an event with a single change is split, so that a reader of the log can limit the
// length of a line. The names and messages of such an event are truncated to lineMaxBytes.
const entryMaxBytes = 16 << 20

// appendEventLines appends the event as one line, or as several lines with a part of its changes each.
func appendEventLines(e *Event, lines [][]byte) ([][]byte, error) {
	line, err := json.Marshal(e)
	if err != nil {
		return lines, err
	}
	if n := len(e.Changes); len(line) > lineMaxBytes && n > 1 {
		first, second := *e, *e
		first.Changes, second.Changes, second.Repeated = e.Changes[:n/2], e.Changes[n/2:], 0
		if lines, err = appendEventLines(&first, lines); err != nil {
			return lines, err
		}
		return appendEventLines(&second, lines)
	}
	if len(line) > entryMaxBytes {
		return appendHugeEventLines(*e, lines)
	}
	return append(lines, line), nil
}

// appendHugeEventLines appends an event with at most one change, with a part of the change's text in each line.
func appendHugeEventLines(e Event, lines [][]byte) ([][]byte, error) {
	change := new(Change)
	if e.Changes = slices.Clone(e.Changes); len(e.Changes) > 0 {
		change = &e.Changes[0]
	}
	for _, text := range []*string{&e.Principal, &e.Previous, &e.Requester, &e.Resource, &e.Rule, &e.Grant, &e.Reason, &change.Resource, &change.Error} {
		*text = (*text)[:min(len(*text), lineMaxBytes)]
	}
	for rest := change.What; ; {
		n := min(len(rest), entryMaxBytes/8) // JSON needs up to six bytes for one
		change.What, rest = rest[:n], rest[n:]
		line, err := json.Marshal(&e)
		lines = append(lines, line)
		if err != nil || rest == "" {
			return lines, err
		}
	}
}

// Counts returns how many events were written, and how many at least one sink failed to write.
func (l *Log) Counts() (written, lost int64) {
	if l == nil {
		return 0, 0
	}
	return l.written.Load(), l.lost.Load()
}

// Finish writes all that the Log still holds: the ends of spans, and the last counts.
func (l *Log) Finish() {
	if l.Enabled() {
		for _, s := range l.openSpans() {
			s.End()
		}
		l.Summarize()
	}
}

// Close calls Finish, and closes the sinks.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.Finish()
	var errs []error
	if l.opts.Default != nil {
		errs = append(errs, l.opts.Default.Close())
	}
	for _, s := range l.opts.Sinks {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}

// networkOf is limit.NetworkOf for the peer of an event.
func networkOf(peer string) string {
	address, err := netip.ParseAddr(peer)
	if err != nil {
		return peer
	}
	return limit.NetworkOf(address).String()
}
