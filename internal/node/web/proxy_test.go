package web

import (
	"net/netip"
	"testing"
)

func TestOnlyTrustedProxiesForwardAnAddress(t *testing.T) {
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	for _, tt := range []struct {
		name, peer string
		header     []string
		want       string // empty: rejected
	}{
		{"a client's own header", "192.0.2.1", []string{"192.0.2.2"}, "192.0.2.1"},
		{"the proxy's own request", "10.0.0.1", nil, "10.0.0.1"},
		{"one proxy", "10.0.0.1", []string{"192.0.2.1"}, "192.0.2.1"},
		{"two proxies", "10.0.0.1", []string{"192.0.2.1, 10.0.0.2"}, "192.0.2.1"},
		{"entries of the client", "10.0.0.1", []string{"x, 10.0.0.3, 192.0.2.1"}, "192.0.2.1"},
		{"a line of the client", "10.0.0.1", []string{"192.0.2.2", "192.0.2.1"}, "192.0.2.1"},
		{"a port", "10.0.0.1", []string{"[2001:db8::1]:4000"}, "2001:db8::1"},
		{"IPv4 as IPv6", "10.0.0.1", []string{"::ffff:192.0.2.1"}, "192.0.2.1"},
		{"no address", "10.0.0.1", []string{"192.0.2.1, unknown"}, ""},
	} {
		want, _ := netip.ParseAddr(tt.want)
		if got, ok := clientAddress(netip.MustParseAddr(tt.peer), tt.header, proxies); got != want || ok != want.IsValid() {
			t.Errorf("%s: %v, %v", tt.name, got, ok)
		}
	}
}
