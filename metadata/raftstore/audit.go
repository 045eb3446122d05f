package raftstore

import (
	"context"
	"reflect"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// auditScanTimeout is how long a controller may take for one page of its audit log.
const auditScanTimeout = 20 * time.Second

// ScanAuditOf returns what Options.ScanAudit of another node returns for a request. Clients cannot reach a dedicated controller, so a
// broker reads its audit log for them. The caller must have authorized the client.
func (s *Store) ScanAuditOf(ctx context.Context, node int32, request []byte) (page []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, auditScanTimeout)
	defer cancel()
	for _, server := range s.servers() {
		if id, _ := parseServerID(server.ID); id != node || s.links == nil {
			continue
		}
		reply, err := s.links.call(ctx, server.Address, scanAuditProcedure, appendValue(nil, reflect.ValueOf(&request).Elem()))
		if err != nil {
			return nil, protocol.Errorf(protocol.ErrRequestTimedOut, "it does not respond to broker %d", s.opts.NodeID)
		}
		if reply.Err != nil {
			return nil, reply.Err
		}
		err = decodeValue(reply.Body, &page)
		return page, err
	}
	return nil, protocol.Errorf(protocol.ErrVoterNotFound, "broker %d does not know it", s.opts.NodeID)
}

// serveScanAudit needs no check of its own. The caller is a node of the cluster, and could grant itself any permission.
func serveScanAudit(ctx context.Context, s *Store, _ string, body []byte) ([]byte, error) {
	var request []byte
	if err := decodeValue(body, &request); err != nil || s.opts.ScanAudit == nil {
		return nil, protocol.ErrInvalidRequest
	}
	page, err := s.opts.ScanAudit(ctx, request)
	if err != nil {
		return nil, err
	}
	return appendValue(nil, reflect.ValueOf(&page).Elem()), nil
}
