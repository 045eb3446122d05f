package interbroker

import (
	"net/netip"
	"strings"
	"testing"
)

func TestNameIsPinnedToEachMachine(t *testing.T) {
	for resolved, want := range map[string]string{
		"":                                 "all:1",
		"::1 127.0.0.1 127.0.0.1":          "all:1",
		"10.0.0.1 fd00::1 ::ffff:10.0.0.2": "10.0.0.1:1 10.0.0.2:1",
		"fd00::1 fd00::2":                  "[fd00::1]:1 [fd00::2]:1",
	} {
		var ips []netip.Addr
		for ip := range strings.FieldsSeq(resolved) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		var sockets []string
		for _, address := range pinAddresses("all", "1", ips) {
			named, socket := splitPinned(address)
			if named != "all:1" {
				t.Errorf("TLS would check %s", named)
			}
			sockets = append(sockets, socket)
		}
		if got := strings.Join(sockets, " "); got != want {
			t.Errorf("%s: got %s, want %s", resolved, got, want)
		}
	}
}
