package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	maxScans     = 2 // each holds a page and a line in memory
	flushTimeout = 5 * time.Second
)

// Scanner serves the searches of a running node's audit log. Any number of goroutines may call it. A nil Scanner has no log.
type Scanner struct {
	log    *Log
	path   string
	queue  *DefaultFile  // nil if the operator has named the file
	places chan struct{} // limits the searches that read at the same time
}

// NewScanner returns the Scanner for a Log that writes to the file at path, or to defaultFile if that is not nil.
func NewScanner(l *Log, path string, defaultFile *DefaultFile) *Scanner {
	if defaultFile != nil {
		path = defaultFile.Path
	}
	return &Scanner{log: l, path: path, queue: defaultFile, places: make(chan struct{}, maxScans)}
}

// CheckScan rejects a request that exceeds the limits.
func CheckScan(req *adminapi.AuditScan) error {
	if len(slices.Concat(req.Texts...))+len(req.TextsInAnyCase) > adminapi.MaxAuditTexts || (req.From != nil && req.From.Offset < 0) {
		return protocol.Errorf(protocol.ErrInvalidRequest, "A search may have at most %d texts, and no negative offset.", adminapi.MaxAuditTexts)
	}
	return nil
}

// Scan returns a page. It passes the step that only waits to the function wait, which must call it. Its errors have a code.
func (s *Scanner) Scan(ctx context.Context, req adminapi.AuditScan, wait func(func())) (page adminapi.AuditPage, err error) {
	if err := CheckScan(&req); err != nil {
		return page, err
	}
	if s == nil || !isSearchable(s.path) {
		return page, protocol.Errorf(protocol.ErrInvalidConfig, "it has no audit log in a regular file")
	}
	wait(func() { err = s.takePlace(ctx, req.From == nil) })
	if err == nil {
		defer func() { <-s.places }()
		page, err = Scan(ctx, s.path, req)
	}
	if err != nil {
		return adminapi.AuditPage{}, protocol.Errorf(protocol.ErrKafkaStorageError, "%v", err)
	}
	return page, nil
}

// takePlace takes one of s.places. Before the first page, it writes what the log holds in memory.
func (s *Scanner) takePlace(ctx context.Context, isFirstPage bool) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if isFirstPage {
		s.log.Summarize()
	}
	if isFirstPage && s.queue != nil {
		if err := s.queue.Flush(ctx); err != nil {
			return err
		}
	}
	select {
	case s.places <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%d other searches keep its disk busy", maxScans)
	}
}

// ScanForBroker is Scan on a dedicated controller, for a broker that has authorized the search. The request and the page are JSON.
//
// A controller has no spans, so the only entry that it can hold in memory is that for a loss. The first page has that entry too.
func (s *Scanner) ScanForBroker(ctx context.Context, body []byte) ([]byte, error) {
	var req adminapi.AuditScan
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	page, err := s.Scan(ctx, req, func(step func()) { step() })
	if err != nil {
		return nil, err
	}
	if req.From == nil {
		for _, e := range s.log.Unwritten() {
			line, _ := json.Marshal(&e) // no field can fail
			page.Lines = append(append(page.Lines, line...), '\n')
		}
	}
	return json.Marshal(page)
}
