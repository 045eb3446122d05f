package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Clients in containers and other machines of the local network call the broker by a short name.
func TestShortNamesServeOtherMachines(t *testing.T) {
	r := httptest.NewRequest("GET", "http://kafka:8081/subjects", nil)
	r = r.WithContext(context.WithValue(r.Context(), connectionKey{}, &connection{peer: netip.MustParseAddr("172.17.0.1")}))
	if !new(Server).isKnownHostHeader(r) {
		t.Error("the name kafka is rejected")
	}
}

// storeWithVerdict only says whether it is stale.
type storeWithVerdict struct {
	metadata.Store
	metadata.CheckedStore
	isStale bool
}

func (s storeWithVerdict) IsStale() bool { return s.isStale }

func TestStaleBrokerServesNoRequest(t *testing.T) {
	s := &Server{opts: Options{Context: &request.Context{}}}
	serve := s.unlessStale(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusAccepted) })
	for isStale, want := range map[bool]int{false: http.StatusAccepted, true: http.StatusServiceUnavailable} {
		s.opts.Context.Metadata = storeWithVerdict{isStale: isStale}
		w := httptest.NewRecorder()
		serve(w, httptest.NewRequest(http.MethodGet, "/", nil))
		if w.Code != want {
			t.Errorf("stale %v: status %d, want %d", isStale, w.Code, want)
		}
	}
}
