package interbroker

import (
	"net/netip"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
)

// maxWaitingRefusals is how many refusals may wait for the audit log. Further ones are only logged, so that a slow or
// missing audit log never delays the listener or a change of the metadata.
const maxWaitingRefusals = 1024

// Audit writes the listener's refusals to an audit log until stop is called, beginning with those that have waited for
// it. The function stop writes the refusals that still wait before it returns.
func (n *Network) Audit(to *audit.Log) (stop func()) {
	stopped := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case e := <-n.refusals:
				to.Note(*e)
			case <-stopped:
				for range len(n.refusals) {
					to.Note(*<-n.refusals)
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

// auditFailedLogin records that a peer has failed to authenticate.
func (n *Network) auditFailedLogin(s *stream, mechanism string, reason error) {
	n.audit(s.address, &audit.Event{Kind: audit.Authentication, Outcome: audit.Failed, Mechanism: mechanism, Reason: reason.Error()})
}

// auditDenial records that the principal of a stream may not act for the cluster.
func (n *Network) auditDenial(s *stream, reason error) {
	n.audit(s.address, &audit.Event{Kind: audit.Authorization, Outcome: audit.Denied, Principal: s.principal.String(),
		Operation: acl.ClusterAction.Name(), Resource: acl.Cluster().String(), Reason: reason.Error()})
}

// maxReasonBytes bounds the memory of a waiting refusal. Its reason may contain a name that the peer has chosen.
const maxReasonBytes = 1 << 10

// audit queues an event for [Network.Audit]. It never waits.
func (n *Network) audit(peer netip.Addr, e *audit.Event) {
	e.Peer, e.Listener = acl.HostText(peer), n.opts.Name
	if len(e.Reason) > maxReasonBytes {
		e.Reason = e.Reason[:maxReasonBytes] + "..."
	}
	select {
	case n.refusals <- e:
	default:
	}
}
