package interbroker

import (
	"crypto/tls"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
)

// maxWaitingEvents is how many events may wait for the audit log. Further ones are dropped, so that a slow or missing
// audit log never delays the listener or a change of the metadata. Successful logins may fill only half of the queue, so
// that they leave room for denials.
const maxWaitingEvents = 2048

// Audit writes the listener's logins and denials to an audit log until stop is called. It begins with the events that were
// queued before Audit was called. The function stop writes any events that are still queued before it returns.
func (n *Network) Audit(to *audit.Log) (stop func()) {
	stopped := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case e := <-n.events:
				to.RecordAsync(*e)
			case <-stopped:
				for range len(n.events) {
					to.RecordAsync(*<-n.events)
				}
				return
			}
		}
	})
	return func() {
		close(stopped)
		wg.Wait()
	}
}

// auditLogin records that a peer has authenticated. The principal is empty for a node that knows the cluster secret.
func (n *Network) auditLogin(s *stream, mechanism, principal string) {
	if len(n.events) < maxWaitingEvents/2 {
		n.audit(s, &audit.Event{Kind: audit.Authentication, Outcome: audit.Succeeded, Mechanism: mechanism, Principal: principal, OldPassword: s.byOldPassword})
	}
}

// auditLoginWithoutSASL records the login of a peer on a listener without SASL, with the same events as client listeners use.
// byAddress is true if the peer's address determines its principal. A listener that authenticates no peer records nothing.
func (n *Network) auditLoginWithoutSASL(s *stream, byAddress bool) {
	t, overTLS := s.Conn.(*tls.Conn)
	switch {
	case n.opts.Secret != nil:
		n.auditLogin(s, "TLS", "")
	case overTLS && (!byAddress || len(t.ConnectionState().PeerCertificates) > 0):
		n.auditLogin(s, "TLS", s.principal.String())
	case byAddress:
		n.auditLogin(s, "ADDRESS", s.principal.String())
	}
}

// auditFailedLogin records that a peer has failed to authenticate.
func (n *Network) auditFailedLogin(s *stream, mechanism string, reason error) {
	e := &audit.Event{Kind: audit.Authentication, Mechanism: mechanism}
	e.SetFailure(reason)
	n.audit(s, e)
}

// auditDenial records that the principal of a stream may not do op to the cluster.
func (n *Network) auditDenial(s *stream, op acl.Operation, reason error) {
	n.audit(s, &audit.Event{Kind: audit.Authorization, Outcome: audit.Denied, Principal: s.principal.String(),
		Operation: op.Name(), Resource: acl.Cluster().String(), Reason: reason.Error()})
}

// AuditRemoval records that this node has removed a member from Raft. It never waits.
func (n *Network) AuditRemoval(node int32) {
	n.queueEvent(&audit.Event{Time: time.Now(), Kind: audit.Coverage, Outcome: audit.Observed,
		Changes: []audit.Change{{Resource: fmt.Sprint(audit.RemovedMember, node), What: "removed"}}})
}

// maxReasonBytes limits the length of the reason in a queued audit event, because the reason may contain a name that the
// peer has chosen.
const maxReasonBytes = 1 << 10

// audit queues an event for [Network.Audit]. It never waits.
func (n *Network) audit(s *stream, e *audit.Event) {
	e.Peer, e.Listener = acl.HostText(s.address), n.opts.Name
	e.Serial, e.Issuer = s.certificateID.Serial, s.certificateID.Issuer
	if len(e.Reason) > maxReasonBytes {
		e.Reason = e.Reason[:maxReasonBytes] + "..."
	}
	n.queueEvent(e)
}

func (n *Network) queueEvent(e *audit.Event) {
	select {
	case n.events <- e:
	default:
	}
}
