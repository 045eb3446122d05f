package audit

import (
	"crypto/sha256"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/places"
)

// Repeats limits repeated log lines: it lets the same line pass once in Every, with the number of lines left out since
// the last one. Its memory is bounded and shared out among clients. If a client has used up its share, all its further
// lines of one kind count as the same line. The zero value lets every line pass.
type Repeats struct {
	Every time.Duration // the least time between two writings of the same line
	Most  int           // how many different lines of one client are tracked; twice as many of all clients together

	mu     sync.Mutex
	seen   map[line]*repeated
	places places.Places[string] // shares out the entries of seen, except those whose detail is other
	looked time.Time             // when seen was last searched for entries to forget

	seed  maphash.Seed
	since time.Time // the beginning of the interval that told counts in
	told  int       // how many variants were written in the interval in addition to the regular lines
}

// line identifies a log line: lines with the same fields count as repetitions.
type line struct {
	client string // the client that caused the line; empty if the broker did
	kind   string // one of few, such as an API
	detail string // what the client has named, such as a topic
}

type repeated struct {
	last     time.Time
	skipped  int64
	variants [mostVariants]uint64 // hashes of the variants written since last
	told     int
}

// mostVariants is how many variants of one line are written between two regular writings of it. Variants differ only in
// what is not part of the line, such as the user name of a failed login. All lines together get Repeats.Most additional
// variants in that time.
const mostVariants = 16

// maxDetailBytes is the length above which an entry has a digest of its detail.
const maxDetailBytes = 512

// other is the detail of the entry that collects the lines without an entry of their own. No caller passes it.
const other = "\xff"

// Say reports whether to write a line now, and how many repetitions were left out since the last one that was written.
// client is the client that caused the line, or empty if the broker did. kind has few different values. detail may be
// anything that the client has named.
func (r *Repeats) Say(client, kind, detail string, now time.Time) (skipped int64, ok bool) {
	if r.Every <= 0 {
		return 0, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, skipped, ok = r.sayLocked(line{client, kind, detail}, now)
	return skipped, ok
}

// sayLocked is Say. It also returns the entry of the line, nil if the line has no entry of its own.
func (r *Repeats) sayLocked(l line, now time.Time) (own *repeated, skipped int64, ok bool) {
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

// entryLocked finds or creates the entry of a line. If the client has no place for another entry, entryLocked changes l
// to the line that collects the client's other lines of the kind, or those of all clients if there are too many of these
// too.
func (r *Repeats) entryLocked(l *line, now time.Time) *repeated {
	if e := r.seen[*l]; e != nil {
		return e
	}
	if r.seen == nil {
		r.seen, r.places.Most = map[line]*repeated{}, r.Most
	}
	if len(r.seen) >= r.Most && now.Sub(r.looked) >= r.Every/10 { // not for each line of a flood
		r.looked = now
		r.forgetLocked(now)
	}
	if !r.places.Take(l.client) {
		l.detail = other
		if r.seen[*l] == nil && len(r.seen) >= 4*r.Most {
			*l = line{detail: other}
		}
		if e := r.seen[*l]; e != nil {
			return e
		}
	}
	e := new(repeated)
	r.seen[*l] = e
	return e
}

// SayVariant is Say for lines that come in variants, such as failed logins from one address with different user names.
// Besides the regular writings it lets the first few variants pass that have not been written yet.
func (r *Repeats) SayVariant(client, kind, detail, variant string, now time.Time) (skipped int64, ok bool) {
	if r.Every <= 0 {
		return 0, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e, skipped, ok := r.sayLocked(line{client, kind, detail}, now)
	if e == nil {
		return skipped, ok
	}
	if r.seed == (maphash.Seed{}) {
		r.seed = maphash.MakeSeed()
	}
	if now.Sub(r.since) >= r.Every {
		r.since, r.told = now, 0
	}
	hash := maphash.String(r.seed, variant)
	switch {
	case ok:
		e.told = 0
	case slices.Contains(e.variants[:e.told], hash) || e.told == mostVariants || r.told >= r.Most:
		return skipped, false
	default:
		e.skipped-- // it is written
		r.told++
	}
	e.variants[e.told] = hash
	e.told++
	return skipped, true
}

// forgetLocked drops entries that were last written more than Every ago. If an entry still has a count of skipped lines,
// it is kept for 60 times as long.
func (r *Repeats) forgetLocked(now time.Time) {
	for l, e := range r.seen {
		if e.skipped == 0 && now.Sub(e.last) >= r.Every || now.Sub(e.last) >= 60*r.Every {
			delete(r.seen, l)
			if l.detail != other {
				r.places.Add(l.client, -1)
			}
		}
	}
}
