package node

import (
	"fmt"
	"net/netip"

	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
)

// allListenerFacts describes every socket on which the node listens.
func (n *Node) allListenerFacts() (all []facts.Listener) {
	if b := n.Broker(); b != nil {
		all = b.SecurityFacts().Listeners
	}
	return append(all, n.listenerFacts()...)
}

// unauthenticatedLines returns a log line for each listener that serves clients without credentials. The line has the
// address that is bound, because the advertised one does not show which machines can connect.
func unauthenticatedLines(listeners []facts.Listener) (lines []string) {
	for _, l := range listeners {
		if !l.AllowsAnonymous {
			continue
		}
		name, place, reach := l.Name, l.Address, "other machines can connect"
		if name != adminPortName {
			name = "listener " + name
		}
		bound, _ := netip.ParseAddrPort(l.Address) // an address that cannot be parsed is shown as it is
		switch ip := bound.Addr().Unmap(); {
		case ip.IsUnspecified():
			place = fmt.Sprintf("port %d of all network interfaces", bound.Port())
		case ip.IsLoopback():
			reach = "only this machine can connect"
		}
		if l.RejectsOtherMachines && !bound.Addr().IsLoopback() {
			reach = "other machines are rejected, because clients must log in; barnabas.cluster.secret lets further nodes in"
		}
		lines = append(lines, fmt.Sprintf("no authentication on %s (%s): %s", place, name, reach))
	}
	return lines
}
