package requestlog

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The names of the loggers.
const (
	AllName  = "kafka.request.logger"
	SlowName = "request.slow"
)

const (
	slowFrom     = 500 * time.Millisecond // a request that takes at least this long is slow
	slowInterval = time.Minute            // the minimum time between two lines about slow requests of one API
	queueLength  = 1024
)

// Log is the log of requests of one broker.
type Log struct {
	all, slow *slog.Logger
	opened    time.Time
	lines     chan line
	dropped   atomic.Int64 // lines dropped since the last line was written
	limits    [network.APISlots]slowLimit
}

type line struct {
	isSlow bool
	attrs  []slog.Attr
}

// slowLimit rate-limits the lines about slow requests of one API. It uses no lock, because on an overloaded broker every request is slow,
// and all of them would contend for that lock.
type slowLimit struct {
	next    atomic.Int64 // the earliest time of the next line, in nanoseconds since Log.opened
	skipped atomic.Int64
}

func (s *slowLimit) allow(now time.Duration) (skipped int64, ok bool) {
	next := s.next.Load()
	if int64(now) < next || !s.next.CompareAndSwap(next, int64(now+slowInterval)) {
		s.skipped.Add(1)
		return 0, false
	}
	return s.skipped.Swap(0), true
}

// New returns a Log. all and slow are the loggers with the names [AllName] and [SlowName]. Nothing is written until [Log.Run] is called.
func New(all, slow *slog.Logger) *Log {
	return &Log{all: all, slow: slow, opened: time.Now(), lines: make(chan line, queueLength)}
}

// Run writes the lines until ctx ends.
func (l *Log) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case next := <-l.lines:
			if n := l.dropped.Swap(0); n > 0 {
				next.attrs = append(next.attrs, slog.Int64("droppedLines", n))
			}
			if next.isSlow {
				l.slow.LogAttrs(ctx, slog.LevelInfo, "slow request", next.attrs...)
			} else {
				l.all.LogAttrs(ctx, slog.LevelDebug, "completed request", next.attrs...)
			}
		}
	}
}

func (l *Log) logsAll() bool { return l.all.Enabled(context.Background(), slog.LevelDebug) }

// Begin saves a summary of the request, if all requests are logged. It must be called before the handler, because the handler may change
// or release the request's message.
func (l *Log) Begin(r *network.Request) {
	if l.logsAll() {
		r.Summary = summarize(messageOf(r))
	}
}

// Finished implements [network.Observer].
func (l *Log) Finished(r *network.Request, now time.Time) {
	if l.logsAll() {
		l.enqueue(line{attrs: attrsOf(r)})
	}
	if !isSlow(r.Key, &r.Outcome) {
		return
	}
	if skipped, ok := l.limits[network.Slot(r.Key)].allow(now.Sub(l.opened)); ok {
		l.enqueue(line{isSlow: true, attrs: append(attrsOf(r), slog.Int64("repeated", skipped))})
	}
}

func (l *Log) enqueue(next line) {
	select {
	case l.lines <- next:
	default:
		l.dropped.Add(1)
	}
}

// isSlow reports whether a request took at least slowFrom. Two kinds of waiting do not count. One is the wait behind the responses of
// earlier requests. The other is waiting that is part of the API, as when a Fetch waits for records or a JoinGroup for other members.
func isSlow(key int16, o *network.Outcome) bool {
	took := o.Total - o.Times[network.ResponseQueue]
	switch key {
	case protocol.KeyFetch, protocol.KeyShareFetch, protocol.KeyJoinGroup, protocol.KeySyncGroup:
		took -= o.Times[network.Remote]
	case protocol.KeySASLHandshake, protocol.KeySASLAuthenticate: // the response to a failed login is delayed on purpose
		return false
	}
	return took >= slowFrom
}

func attrsOf(r *network.Request) []slog.Attr {
	o := &r.Outcome
	millis := func(key string, d time.Duration) slog.Attr { return slog.Float64(key, float64(d.Microseconds())/1000) }
	attrs := []slog.Attr{
		slog.String("api", r.APIName()),
		slog.String("clientId", truncate(r.ClientID)),
		slog.String("principal", truncate(r.Session.Principal.String())),
		slog.String("host", r.Session.Host.String()),
		slog.Uint64("connection", r.Conn.ID()),
		millis("totalMs", o.Total),
		millis("requestQueueMs", o.Times[network.RequestQueue]),
		millis("localMs", o.Times[network.Local]),
		millis("remoteMs", o.Times[network.Remote]),
		millis("responseQueueMs", o.Times[network.ResponseQueue]),
		millis("throttleMs", r.Throttle),
	}
	// r.API is nil for the requests of a login. Their size is left out, because it would reveal the length of the password.
	if r.API != nil {
		attrs = append(attrs, slog.Int("version", int(r.Version)), slog.Int("correlationId", int(r.CorrelationID)),
			slog.Int("requestBytes", o.RequestBytes), slog.Int("responseBytes", o.ResponseBytes))
	}
	if len(o.Errors) > 0 {
		var codes []string
		for _, e := range o.Errors {
			codes = append(codes, fmt.Sprintf("%v:%d", e.Code, e.Count))
		}
		attrs = append(attrs, slog.String("errors", strings.Join(codes, ",")))
	}
	if r.Summary != "" {
		attrs = append(attrs, slog.String("request", r.Summary))
	}
	return attrs
}
