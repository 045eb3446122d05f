package broker

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	maxAuditScans     = 2 // each holds a page and a line in memory
	auditFlushTimeout = 5 * time.Second
)

func (b *Broker) registerAuditMethods() {
	b.auditScans = make(chan struct{}, maxAuditScans)
	adminapi.Handle(&b.methods, adminapi.ScanAudit, b.scanAudit)
	adminapi.HandlePaged(&b.methods, adminapi.ListUnwrittenAudit, b.listUnwrittenAudit)
	adminapi.Handle(&b.methods, adminapi.AuditTopicState, func(_ context.Context, _ adminapi.Filter, in adminapi.AuditedTopic) (string, error) {
		return audit.TopicState(b.Image(), in.Name), nil
	})
}

func checkAuditScan(in *adminapi.AuditScan) error {
	if len(slices.Concat(in.Texts...)) > adminapi.MaxAuditTexts || (in.From != nil && in.From.Offset < 0) {
		return protocol.Errorf(protocol.ErrInvalidRequest, "A search may have at most %d texts, and no negative offset.", adminapi.MaxAuditTexts)
	}
	return nil
}

func (b *Broker) scanAudit(ctx context.Context, _ adminapi.Filter, in adminapi.AuditScan) (page adminapi.AuditPage, err error) {
	if err := checkAuditScan(&in); err != nil {
		return page, err
	}
	if !audit.IsSearchable(b.auditPath()) {
		return page, protocol.Errorf(protocol.ErrInvalidConfig, "it has no audit log in a regular file")
	}
	adminapi.Wait(ctx, func() { err = b.awaitAuditScan(ctx, in.From == nil) })
	if err == nil {
		defer func() { <-b.auditScans }()
		page, err = audit.Scan(ctx, b.auditPath(), in)
	}
	if err != nil {
		return adminapi.AuditPage{}, protocol.Errorf(protocol.ErrKafkaStorageError, "%v", err)
	}
	return page, nil
}

// awaitAuditScan takes a place in b.auditScans. Before the first page, it writes what the log holds in memory.
func (b *Broker) awaitAuditScan(ctx context.Context, isFirstPage bool) error {
	ctx, cancel := context.WithTimeout(ctx, auditFlushTimeout)
	defer cancel()
	if isFirstPage {
		b.Audit.Summarize()
	}
	if file := b.opts.DefaultAudit; isFirstPage && file != nil {
		if err := file.Flush(ctx); err != nil {
			return err
		}
	}
	select {
	case b.auditScans <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%d other searches keep its disk busy", maxAuditScans)
	}
}

func (b *Broker) listUnwrittenAudit(_ context.Context, _ adminapi.Filter, in adminapi.AuditScan) (list []adminapi.UnwrittenAudit, _ error) {
	if err := checkAuditScan(&in); err != nil {
		return nil, err
	}
	selects := audit.NewSelector(&in)
	for _, e := range b.Audit.Unwritten() {
		line, err := json.Marshal(&e)
		if err != nil {
			return nil, err
		}
		if selects(line) {
			list = append(list, adminapi.UnwrittenAudit{Key: fmt.Sprint(e.Since.UnixNano(), " ", e.Connection), Line: line})
		}
	}
	return list, nil
}
