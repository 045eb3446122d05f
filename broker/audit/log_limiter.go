package audit

import (
	"crypto/sha256"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// LogLimiter rate-limits repeated log lines. It lets the same line pass at most once per the interval Every, and reports how
// many repetitions were omitted since the last one. It tracks a bounded number of lines, and each client gets a share of
// that number. If a client has used up its share, all its further lines of one kind count as the same line. The zero value
// lets every line pass.
type LogLimiter struct {
	Every time.Duration // minimum time before the same line is written again
	Most  int           // limit on the different lines tracked per client; the limit for all clients is twice as high

	mu     sync.Mutex
	seen   map[logLineKey]*repeatCount
	places limit.FairShare[string] // limits each client's entries in seen; catch-all entries (see the constant other) are exempt
	looked time.Time               // when seen was last searched for entries to forget

	seed          maphash.Seed
	since         time.Time // start of the current interval; the next field is reset when a new one starts
	extraVariants int       // number of extra variants (see AllowVariant) written in the current interval
}

// logLineKey identifies a log line: lines with the same fields count as repetitions.
type logLineKey struct {
	client string // the client that caused the line; empty if the broker did
	kind   string // category of the line, such as an API name; there are only a few values
	detail string // what the client has named, such as a topic
}

type repeatCount struct {
	last          time.Time
	skipped       int64
	variants      [maxVariants]uint64 // hashes of the variants written since the time in the field last
	extraVariants int
}

// maxVariants limits how many variants of one line are written per LogLimiter.Every. Variants have the same [logLineKey] but differ
// in some other detail, such as the user name of a failed login. Across all lines, at most LogLimiter.Most extra variants are
// written per interval.
const maxVariants = 16

// maxDetailBytes limits the size of an entry: a longer detail is replaced by its digest.
const maxDetailBytes = 512

// other is the detail of a catch-all entry, which counts the lines for which there is no room for a separate entry. No
// caller passes this value as a detail.
const other = "\xff"

// Allow reports whether to write a line now, and how many repetitions were left out since the last one that was written.
// client is the client that caused the line, or empty if the broker did. kind has few different values. detail may be
// anything that the client has named.
func (r *LogLimiter) Allow(client, kind, detail string, now time.Time) (skipped int64, ok bool) {
	if r.Every <= 0 {
		return 0, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, skipped, ok = r.allowLocked(logLineKey{client: client, kind: kind, detail: detail}, now)
	return skipped, ok
}

// allowLocked is like Allow. It also returns the entry of the line, nil if the line has no entry of its own.
func (r *LogLimiter) allowLocked(l logLineKey, now time.Time) (own *repeatCount, skipped int64, ok bool) {
	if len(l.detail) > maxDetailBytes {
		digest := sha256.Sum256([]byte(l.detail))
		l.detail = string(digest[:])
	}
	e := r.entryLocked(&l, now)
	if l.detail != other {
		own = e
	}
	if e.last.IsZero() {
		e.last = now
		return own, 0, true
	}
	if now.Sub(e.last) < r.Every {
		e.skipped++
		return own, 0, false
	}
	skipped, e.skipped, e.last = e.skipped, 0, now
	return own, skipped, true
}

// entryLocked finds or creates the entry of a line. If the client has used up its share of entries, entryLocked changes l to
// the catch-all line for that client and kind. If there are too many entries even for that, it changes l to a single
// catch-all line for all clients.
func (r *LogLimiter) entryLocked(l *logLineKey, now time.Time) *repeatCount {
	if e := r.seen[*l]; e != nil {
		return e
	}
	if r.seen == nil {
		r.seen, r.places.Max = map[logLineKey]*repeatCount{}, r.Most
	}
	if len(r.seen) >= r.Most && now.Sub(r.looked) >= r.Every/10 { // scan only occasionally, not for each line of a flood
		r.looked = now
		r.dropExpiredLocked(now)
	}
	if !r.places.Take(l.client) {
		l.detail = other
		if r.seen[*l] == nil && len(r.seen) >= 4*r.Most {
			*l = logLineKey{detail: other}
		}
		if e := r.seen[*l]; e != nil {
			return e
		}
	}
	e := new(repeatCount)
	r.seen[*l] = e
	return e
}

// AllowVariant is like Allow for lines that come in variants, such as failed logins from one address with different user names. Where
// Allow would suppress the line as a repetition, AllowVariant still lets it pass if its variant is new, up to maxVariants per
// interval.
func (r *LogLimiter) AllowVariant(client, kind, detail, variant string, now time.Time) (skipped int64, ok bool) {
	if r.Every <= 0 {
		return 0, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e, skipped, ok := r.allowLocked(logLineKey{client: client, kind: kind, detail: detail}, now)
	if e == nil {
		return skipped, ok
	}
	if r.seed == (maphash.Seed{}) {
		r.seed = maphash.MakeSeed()
	}
	if now.Sub(r.since) >= r.Every {
		r.since, r.extraVariants = now, 0
	}
	hash := maphash.String(r.seed, variant)
	switch {
	case ok:
		e.extraVariants = 0
	case slices.Contains(e.variants[:e.extraVariants], hash) || e.extraVariants == maxVariants || r.extraVariants >= r.Most:
		return skipped, false
	default:
		e.skipped-- // allowLocked counted the line as skipped, but it is written after all
		r.extraVariants++
	}
	e.variants[e.extraVariants] = hash
	e.extraVariants++
	return skipped, true
}

// dropExpiredLocked drops entries that were last written more than Every ago. If an entry still has a count of skipped lines,
// it is kept for 60 times as long.
func (r *LogLimiter) dropExpiredLocked(now time.Time) {
	for l, e := range r.seen {
		if (e.skipped == 0 && now.Sub(e.last) >= r.Every) || now.Sub(e.last) >= 60*r.Every {
			delete(r.seen, l)
			if l.detail != other {
				r.places.Add(l.client, -1)
			}
		}
	}
}
