package broker

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (b *Broker) registerAuditMethods() {
	adminapi.Handle(&b.methods, adminapi.ScanAudit, b.scanAudit)
	adminapi.HandlePaged(&b.methods, adminapi.ListUnwrittenAudit, b.listUnwrittenAudit)
	adminapi.Handle(&b.methods, adminapi.AuditTopicState, func(_ context.Context, _ adminapi.Filter, in adminapi.AuditedTopic) (string, error) {
		return audit.TopicState(b.Image(), in.Name), nil
	})
}

func (b *Broker) scanAudit(ctx context.Context, _ adminapi.Filter, in adminapi.AuditScan) (adminapi.AuditPage, error) {
	if in.Controller != nil {
		return b.scanAuditOfController(ctx, in)
	}
	return b.auditScanner.Scan(ctx, in, func(step func()) { adminapi.Wait(ctx, step) })
}

// controllerAudits is implemented by a store whose controllers are nodes of Barnabas.
type controllerAudits interface {
	ScanAuditOf(ctx context.Context, node int32, request []byte) (page []byte, err error)
}

// scanAuditOfController passes a request on to a dedicated controller. An auditor usually cannot reach a controller listener, and that
// admits only administrators.
func (b *Broker) scanAuditOfController(ctx context.Context, in adminapi.AuditScan) (page adminapi.AuditPage, err error) {
	store, ok := metadata.Serving(b.Metadata).(controllerAudits)
	if !ok {
		return page, protocol.Errorf(protocol.ErrInvalidConfig, "it is a controller of Apache Kafka, and has no audit log")
	}
	body, err := json.Marshal(in)
	if err != nil {
		return page, err
	}
	adminapi.Wait(ctx, func() { body, err = store.ScanAuditOf(ctx, *in.Controller, body) })
	if err == nil {
		err = json.Unmarshal(body, &page)
	}
	return page, err
}

func (b *Broker) listUnwrittenAudit(_ context.Context, _ adminapi.Filter, in adminapi.AuditScan) (list []adminapi.UnwrittenAudit, _ error) {
	if err := audit.CheckScan(&in); err != nil {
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
