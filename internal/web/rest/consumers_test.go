package rest

import (
	"context"
	"net/http/httptest"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// The first write to a connection that the client has closed succeeds.
func TestAbandonedRequestTakesNoRecords(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	h := &Handler{opts: Options{Registry: func(*request.Caller) (*sr.Client, error) { return nil, nil }}}
	who := &request.Caller{Context: &request.Context{Access: acl.AllowAll{}, Quotas: quota.NewManager(quota.Options{})}}
	i := &consumerInstance{format: formatBinary, pending: []*kgo.Record{{Topic: "orders"}}, consumed: kadm.Offsets{}}
	i.recordsResponse(&apiRequest{Request: httptest.NewRequestWithContext(ctx, "GET", "/", nil), w: httptest.NewRecorder(), h: h, who: who}, maxPollBytes)
	if len(i.pending) != 1 || len(i.consumed) != 0 {
		t.Errorf("%d records are left, and %v would be committed", len(i.pending), i.consumed)
	}
}
