package auditsearch

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

const (
	// lateness is how much later than its time an entry can be written. The count of a burst waits for ten seconds.
	lateness = time.Minute
	// maxHeldBytes bounds the lines that a reader holds back to put them in order.
	maxHeldBytes = 8 << 20
	// unknownBytes is reader.bytesLeft until the source has said how much there is to read.
	unknownBytes = -1
)

// reader reads one source in a goroutine of its own. Other goroutines may use the fields after bytesLeft when batches is closed.
type reader struct {
	Source
	search    *Search
	batches   chan batch
	bytesLeft atomic.Int64

	held      []*Entry // by time
	heldBytes int

	evidence
	unreadable int64
	err        error
}

// batch is what a page has added to the results. It may be empty.
type batch struct{ entries []*Entry }

func (r *reader) run(ctx context.Context) {
	defer close(r.batches)
	r.err = r.read(ctx)
	r.bytesLeft.Store(0)
	r.send(ctx, r.held)
}

func (r *reader) read(ctx context.Context) error {
	f := &r.search.Filter
	// The unwritten entries are read first. A span that ends in between is then seen twice, instead of never.
	unwritten, err := r.readUnwritten(ctx)
	if err != nil {
		return err
	}
	req := r.periodScan()
	scans := []adminapi.AuditScan{req}
	hasEarlierSpans := !f.Since.IsZero() && r.mayMatchSpans()
	if hasEarlierSpans {
		scans = append(scans, r.earlierSpansScan())
	}
	if err := r.estimate(ctx, scans); err != nil {
		return err
	}
	if hasEarlierSpans {
		if err := r.holdEarlierSpans(ctx, unwritten); err != nil {
			return err
		}
	}
	r.unreadable = 0
	err = r.scan(ctx, req, func(e *Entry) {
		r.note(f, e)
		if (f.isInPeriod(&e.Event) && f.matches(&e.Event)) || r.isWantedEnd(e) {
			r.hold(e)
		}
	}, true)
	for _, e := range unwritten {
		r.note(f, e)
		if r.isWantedEnd(e) {
			r.hold(e)
		}
	}
	return err
}

func (r *reader) mayMatchSpans() bool { return r.search.mayMatchSpans() && !r.IsController }

// periodScan returns the request for the entries of the period, and for those that show its gaps.
func (r *reader) periodScan() adminapi.AuditScan {
	req := r.search.scan()
	req.WithLaterCoverage = true
	if !r.isFile() { // for a file, no node says which topics are audited now, so the earlier entries must show it
		req.Since = r.search.Since
	}
	if until := r.search.Until; !until.IsZero() {
		req.Until = until.Add(lateness)
		if r.search.withEnds {
			req.Until = req.Until.Add(audit.MaxSpan)
		}
	}
	return req
}

// earlierSpansScan returns the request for both entries of the spans that were open when the period began.
func (r *reader) earlierSpansScan() adminapi.AuditScan {
	req := r.search.scan()
	req.Since, req.Until = r.search.Since.Add(-audit.MaxSpan), r.search.Since.Add(audit.MaxSpan+lateness)
	return req
}

// estimate sets r.bytesLeft to what the scans will read together.
func (r *reader) estimate(ctx context.Context, scans []adminapi.AuditScan) error {
	total := int64(0)
	for _, req := range scans {
		req.IsEstimate = true
		page, err := r.Scan(ctx, req)
		if err != nil {
			return err
		}
		total += page.ScannedBytes
	}
	r.bytesLeft.Store(total)
	return nil
}

func (r *reader) isWantedEnd(e *Entry) bool {
	f := &r.search.Filter
	return r.search.withEnds && e.Outcome == audit.Ended && e.Kind == f.Kind && f.matchesNames(&e.Event) &&
		!e.Until.Before(f.Since) && (f.Until.IsZero() || e.Since.Before(f.Until))
}

func (r *reader) readUnwritten(ctx context.Context) (entries []*Entry, _ error) {
	if r.isFile() {
		return nil, nil
	}
	list, err := r.Unwritten(ctx, r.search.scan())
	for _, u := range list {
		if e := parse(u.Line); e != nil {
			entries = append(entries, e)
		}
	}
	return entries, err
}

// spanKey is what the two entries of a span have in common.
type spanKey struct {
	node                int32
	connection          uint64
	operation, resource string
	began               int64
}

func keyOf(e *Entry, began time.Time) spanKey {
	return spanKey{e.Node, e.Connection, e.Operation, e.Resource, began.UnixNano()}
}

// holdEarlierSpans finds the spans that began before the period, and were still used in it. A span whose end is not known counts as
// used. Its node may have crashed, or is still running while its file is searched.
func (r *reader) holdEarlierSpans(ctx context.Context, unwritten []*Entry) error {
	f, open := &r.search.Filter, map[spanKey]*Entry{}
	visit := func(e *Entry) {
		switch {
		case e.Outcome == audit.Ended && e.Until.Before(f.Since):
			delete(open, keyOf(e, e.Since))
		case e.Outcome == audit.Ended && e.Since.Before(f.Since) && open[keyOf(e, e.Since)] == nil && f.matchesSpanOf(e.Event):
			open[keyOf(e, e.Since)] = e // the first entry was lost before the period, so no gap would tell of this connection
		case e.Outcome == audit.Ended, !e.Time.Before(f.Since):
		case isStart(e):
			maps.DeleteFunc(open, func(key spanKey, _ *Entry) bool { return key.node == e.Node })
		case e.Until.After(f.Since) && f.matches(&e.Event):
			open[keyOf(e, e.Time)] = e
		}
	}
	err := r.scan(ctx, r.earlierSpansScan(), visit, false)
	for _, e := range unwritten {
		visit(e)
	}
	for _, e := range slices.SortedFunc(maps.Values(open), func(a, b *Entry) int { return a.Time.Compare(b.Time) }) {
		r.hold(e)
	}
	return err
}

// scan visits the entries of all pages. isMain is true for the scan whose results are sent.
func (r *reader) scan(ctx context.Context, req adminapi.AuditScan, visit func(*Entry), isMain bool) error {
	for {
		page, err := r.Scan(ctx, req)
		if err != nil {
			return err
		}
		if req.From == nil {
			r.oldest = page.Oldest
		}
		hasUnreadable := false
		for line := range bytes.Lines(page.Lines) {
			e := parse(line)
			if e == nil {
				r.unreadable++
				hasUnreadable = hasUnreadable || len(bytes.TrimSpace(line)) > 0
				continue
			}
			if page.IsUnchained {
				e.Seq = 0 // `audit verify` does not read these files, so their lines must not pass for entries of the chain
			}
			if isMain {
				r.noteHiddenName(r.search.Filter, e, page.HiddenPrefix)
			}
			visit(e)
		}
		r.bytesLeft.Store(max(0, r.bytesLeft.Load()-page.ScannedBytes)) // the log may have grown since the estimate
		var due []*Entry
		if isMain {
			r.noteHoles(page.Holes, hasUnreadable)
			due = r.takeDue()
		}
		if len(due) > 0 || len(r.batches) == 0 { // an empty batch only shows progress, so it must not make this reader wait for the others
			r.send(ctx, due)
		}
		if page.Next == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		req.From = page.Next
	}
}

func parse(line []byte) *Entry {
	e := &Entry{size: len(line)}
	if json.Unmarshal(line, e) != nil || e.Kind == "" {
		return nil
	}
	return e
}

// hold inserts an entry by its time. A log is almost in order, so the place is near the end.
func (r *reader) hold(e *Entry) {
	at := len(r.held)
	for at > 0 && r.held[at-1].Time.After(e.Time) {
		at--
	}
	r.held, r.heldBytes = slices.Insert(r.held, at, e), r.heldBytes+e.size
}

// takeDue removes the held entries before which no later line can belong.
func (r *reader) takeDue() []*Entry {
	count := 0
	for count < len(r.held) && (r.heldBytes > maxHeldBytes || r.held[len(r.held)-1].Time.Sub(r.held[count].Time) > lateness) {
		r.heldBytes -= r.held[count].size
		count++
	}
	due := slices.Clone(r.held[:count])
	r.held = slices.Delete(r.held, 0, count)
	return due
}

func (r *reader) send(ctx context.Context, entries []*Entry) {
	select {
	case r.batches <- batch{entries}:
	case <-ctx.Done():
	}
}

// matchesSpanOf reports whether the first entry of a span is known to match, given the second one.
func (f *Filter) matchesSpanOf(end audit.Event) bool {
	end.Outcome = "" // that of a login is not known
	if end.Kind == audit.Access {
		end.Outcome = audit.Allowed
	}
	return f.matches(&end)
}
