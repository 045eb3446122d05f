package node

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
)

func TestUnauthenticatedLinesSayThatOtherMachinesAreRejected(t *testing.T) {
	l := facts.Listener{Name: "CONTROLLER", Address: "[::]:9093", AllowsAnonymous: true, RejectsOtherMachines: true}
	if got := strings.Join(unauthenticatedLines([]facts.Listener{l}), "\n"); !strings.Contains(got, "other machines are rejected") {
		t.Errorf("got %q", got)
	}
}

func TestUnauthenticatedLinesSayWhichMachinesCanConnect(t *testing.T) {
	for _, tt := range []struct{ address, want string }{
		{"[::]:9092", "no authentication on port 9092 of all network interfaces (listener A): other machines can connect"},
		{"0.0.0.0:9092", "no authentication on port 9092 of all network interfaces (listener A): other machines can connect"},
		{"10.1.2.3:9092", "no authentication on 10.1.2.3:9092 (listener A): other machines can connect"},
		{"[::1]:9092", "no authentication on [::1]:9092 (listener A): only this machine can connect"},
	} {
		l := facts.Listener{Name: "A", Address: tt.address, AllowsAnonymous: true}
		if got := strings.Join(unauthenticatedLines([]facts.Listener{l}), "\n"); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.address, got, tt.want)
		}
	}
}
