package rest

import (
	"context"
	"net"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A Kafka client refreshes its metadata as its caller, so the audit log would show logins of a user who has left long ago.
func TestIdleKafkaClientIsClosed(t *testing.T) {
	settings, err := config.Load(config.Options{})
	if err != nil {
		t.Fatal(err)
	}
	node := &request.Context{Metadata: metadatatest.FixedStore{Served: metadata.EmptyImage()}, Config: func() *config.Config { return settings }}
	synctest.Test(t, func(t *testing.T) {
		h := &Handler{opts: Options{Dial: func(context.Context, *request.Caller, string) (net.Conn, error) { return nil, net.ErrClosed }}}
		h.clients.init()
		defer h.clients.closeAll()
		countAfter := func(d time.Duration) int {
			time.Sleep(d)
			h.clients.mu.Lock()
			defer h.clients.mu.Unlock()
			return len(h.clients.of)
		}
		who := &request.Caller{Context: node, Principal: auth.User("dora")}
		c := &apiRequest{Request: httptest.NewRequestWithContext(t.Context(), "GET", "/", nil), h: h, who: who}
		_, done, err := c.acquireKafkaClient(topicShape{})
		if err != nil {
			t.Fatal(err)
		}
		inUse := countAfter(2 * idleClient)
		done()
		if recent, idle := countAfter(idleClient/2), countAfter(idleClient); inUse != 1 || recent != 1 || idle != 0 {
			t.Errorf("%d clients during a request, %d soon after it, and %d later", inUse, recent, idle)
		}
	})
}
