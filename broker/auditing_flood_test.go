package broker_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// auditAllowance is how many events of one API a client without permission may have caused since a time: 256, one for each
// second, and the summaries.
func auditAllowance(since time.Time) int { return 256 + 2*int(time.Since(since).Seconds()) + 3 }

func TestClientWithoutPermissionsCannotFillTheAuditLog(t *testing.T) {
	const times = 400
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, fixture.AuthorizerOption, "barnabas.audit.log.file="+path)
	w, most := fixture.Dial(t, b), map[string]int{}
	for key := range denials {
		if (!admin.IsAdministrative(key) && key != protocol.KeyWriteTxnMarkers) || kmsg.RequestForKey(key) == nil {
			continue
		}
		empty, began := kmsg.RequestForKey(key), time.Now()
		empty.SetVersion(min(empty.MaxVersion(), schema.Lookup(key).Max))
		for _, req := range []kmsg.Request{empty, sweep.Request(key, empty.GetVersion(), "orders")} {
			for range times {
				w.Call(req)
			}
		}
		most[protocol.APIName(key)] = auditAllowance(began)
	}
	b.Stop()
	lines, counted := map[string]int{}, map[string]int64{}
	for _, e := range fixture.AuditEvents(t, path) {
		if e.Kind == audit.Administration {
			lines[e.API]++
			counted[e.API] += 1 + e.Repeated
		}
	}
	for api, n := range lines {
		if n > most[api] || counted[api]%times != 0 {
			t.Errorf("%s: %d lines stand for %d requests, want %d lines at most", api, n, counted[api], most[api])
		}
	}
}

// With barnabas.audit.fail.closed the beginning of a request is recorded before the request is denied.
func TestBeginningsOfDeniedRequestsAreBounded(t *testing.T) {
	const times = 400
	for _, hasPermission := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "audit.log")
		options := []string{fixture.AuthorizerOption, "barnabas.audit.log.file=" + path, "barnabas.audit.fail.closed=true"}
		if hasPermission {
			options = append(options, "super.users=User:ANONYMOUS")
		}
		w, began, responses := fixture.Dial(t, brokertest.Start(t, options...)), time.Now(), 0
		for ; responses < times; responses++ {
			w.Send(sweep.Request(protocol.KeyDeleteRecords, 2, "orders"))
			if _, _, err := w.Receive(); err != nil {
				break
			}
		}
		begun := 0
		for _, e := range fixture.AuditEvents(t, path) {
			if e.Outcome == audit.Begun {
				begun++
			}
		}
		if begun != responses || (hasPermission && begun != times) || (!hasPermission && begun > auditAllowance(began)) {
			t.Errorf("with the permission %v: %d requests got a response, and %d beginnings were recorded", hasPermission, responses, begun)
		}
	}
}
