package security

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// isBetweenNodes reports whether l is the inter-broker listener or a controller listener. The principals in
// barnabas.node.principals may log in only on these listeners. It returns false for all HTTP listeners.
func isBetweenNodes(l config.Listener) bool { return l.InterBroker || l.Controller }

// rejectNodePrincipal returns an error if p is listed in barnabas.node.principals. Listeners for clients call it at each login,
// so that a node's credentials are not accepted there.
func (m *Manager) rejectNodePrincipal(p auth.Principal) error {
	if slices.Contains(m.nodePrincipals, p.String()) {
		return fmt.Errorf("%v is in %s, and may use only the inter-broker and controller listeners", p, config.NodePrincipalsKey)
	}
	return nil
}

// checkAnonymousPrincipals returns an error if a listener for clients would give a node's principal to a client that has not
// authenticated.
func (l *Listener) checkAnonymousPrincipals() error {
	if isBetweenNodes(l.config) {
		return nil
	}
	if err := l.manager.rejectNodePrincipal(l.anonymous.principal); err != nil {
		return fmt.Errorf("barnabas.anonymous.principal: %w", err)
	}
	for _, a := range l.anonymous.addresses {
		if err := l.manager.rejectNodePrincipal(a.principal); err != nil {
			return fmt.Errorf("barnabas.address.principals: %w", err)
		}
	}
	return nil
}
