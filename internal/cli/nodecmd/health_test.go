package nodecmd

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestHealthFollowsReadiness(t *testing.T) {
	var ready atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" || !ready.Load() {
			http.Error(w, "recovering", http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	port := server.Listener.Addr().(*net.TCPAddr).Port
	admin := ":" + strconv.Itoa(port)
	if err := checkReady(admin, nil); err == nil || !strings.Contains(err.Error(), "recovering") {
		t.Errorf("before the node is ready: %v", err)
	}
	if err := checkReady("", []config.Listener{{Host: "127.0.0.1", Port: port}}); err != nil {
		t.Errorf("without an administration port: %v", err)
	}
	ready.Store(true)
	if err := checkReady(admin, nil); err != nil {
		t.Errorf("when the node is ready: %v", err)
	}
}
