package web

import (
	"context"
	"net/http/httptest"
	"net/netip"
	"testing"
)

// Clients in containers and other machines of the local network call the broker by a short name.
func TestShortNamesServeOtherMachines(t *testing.T) {
	r := httptest.NewRequest("GET", "http://kafka:8081/subjects", nil)
	r = r.WithContext(context.WithValue(r.Context(), connectionKey{}, &connection{peer: netip.MustParseAddr("172.17.0.1")}))
	if !new(Server).isKnownHostHeader(r) {
		t.Error("the name kafka is rejected")
	}
}
