package monitor

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOtherMachinesGetOnlyProbes(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	b := new(fakeBroker)
	b.ready.Store(true)
	s.SetBroker(b)
	s.opts.ProbesOnly = true
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, s.listener.Addr())
	for from, isLocal := range map[string]bool{"127.0.0.1:1000": true, "10.0.0.7:1000": false} {
		for path, isProbe := range map[string]bool{"/livez": true, "/readyz": true, "/metrics": false, "/": false} {
			r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil), httptest.NewRecorder()
			r.RemoteAddr = from
			s.server.Handler.ServeHTTP(w, r)
			if (w.Code == http.StatusOK) != (isLocal || isProbe) || (!isLocal && strings.Contains(w.Body.String(), "disk")) {
				t.Errorf("%s from %s: %d %s", path, from, w.Code, w.Body)
			}
		}
	}
}
