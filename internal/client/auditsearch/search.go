// Package auditsearch searches the audit logs of a cluster's nodes, or files of them. A node only selects lines by time and text; see
// [audit.Scan]. This package applies the exact filter, merges the logs by time, and finds the [Gap]s of the result.
//
// Its memory does not grow with the logs. It holds a few pages of each, and the spans that were open when the period began.
package auditsearch

import (
	"context"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// Entry is an event that was read from a log.
type Entry struct {
	Seq int64 `json:"seq,omitempty"` // its number in the chain; 0 if it was written without a key
	audit.Event

	size int // of its line
}

// Source is the audit log of one node.
type Source struct {
	Name string // such as "node 1", or the path of a file
	Node int32  // used only if Unwritten is set
	// IsController is true for a dedicated controller. It serves no topics, and records no spans.
	IsController bool
	Scan         func(context.Context, adminapi.AuditScan) (adminapi.AuditPage, error)
	// Unwritten returns the entries that a running node still holds in memory. It is nil for a file.
	Unwritten func(context.Context, adminapi.AuditScan) ([]adminapi.UnwrittenAudit, error)
}

func (s *Source) isFile() bool { return s.Unwritten == nil }

// Search is a filter, and the logs to which it is applied.
type Search struct {
	Filter
	Sources []Source
	// Unreached has the reason for each node of the cluster that is no source.
	Unreached map[int32]string
	// QuorumErr says why the dedicated controllers are not known, or is nil.
	QuorumErr error
	// TopicState is the present state of Filter.Topic, such as audit.TopicAudited. It is empty if that is not known.
	TopicState string
	// Progress is called after each page, in the goroutine of Run, with a figure that never rises. It may be nil.
	Progress func(bytesLeft int64)

	withEnds bool // the second entries of the spans in the period are results too
}

// Result says how complete the found entries are.
type Result struct {
	Gaps       []Gap
	Unreadable map[string]int64 // how many lines are not entries, by the name of the source
}

// Run calls visit for each entry that matches, in the order of time. That includes the first entry of each span that reaches into the
// period. A node that fails causes a gap, and a file that fails causes an error.
func (s *Search) Run(ctx context.Context, visit func(*Entry) error) (Result, error) {
	var reading sync.WaitGroup
	defer reading.Wait()
	readCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var readers []*reader
	for _, source := range s.Sources {
		if source.IsController && !s.mayMatchControllers() {
			continue
		}
		r := &reader{Source: source, search: s, batches: make(chan batch, 1)}
		r.bytesLeft.Store(unknownBytes)
		readers = append(readers, r)
		reading.Go(func() { r.run(readCtx) })
	}
	if err := s.merge(readers, visit); err != nil {
		return Result{}, err
	}
	result := Result{Unreadable: map[string]int64{}}
	for _, r := range readers {
		if r.err != nil && (r.isFile() || ctx.Err() != nil) {
			return Result{}, r.err
		}
		if r.unreadable > 0 {
			result.Unreadable[r.Name] = r.unreadable
		}
	}
	result.Gaps = s.gaps(readers)
	return result, nil
}

// merge visits the entries of all readers, always the oldest next.
func (s *Search) merge(readers []*reader, visit func(*Entry) error) error {
	heads, isDone := make([]batch, len(readers)), make([]bool, len(readers))
	for slices.Contains(isDone, false) {
		oldest := -1
		for i, r := range readers {
			for len(heads[i].entries) == 0 && !isDone[i] {
				next, isOpen := <-r.batches
				heads[i], isDone[i] = next, !isOpen
				s.reportProgress(readers)
			}
			if !isDone[i] && (oldest < 0 || heads[i].entries[0].Time.Before(heads[oldest].entries[0].Time)) {
				oldest = i
			}
		}
		if oldest >= 0 {
			if err := visit(heads[oldest].entries[0]); err != nil {
				return err
			}
			heads[oldest].entries = heads[oldest].entries[1:]
		}
	}
	return nil
}

func (s *Search) reportProgress(readers []*reader) {
	left := int64(0)
	for _, r := range readers {
		own := r.bytesLeft.Load()
		if own == unknownBytes { // the sum would rise later
			return
		}
		left += own
	}
	if s.Progress != nil {
		s.Progress(left)
	}
}
