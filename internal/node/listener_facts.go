package node

import (
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
)

// listenerFacts implements [broker.Options].ListenerFacts.
func (n *Node) listenerFacts() (all []facts.Listener) {
	if n.cluster != nil && n.cluster.facts != nil {
		all = append(all, n.cluster.facts())
	}
	for _, s := range n.http.servers {
		all = append(all, s.Facts())
	}
	if n.adminPort != nil {
		all = append(all, facts.Listener{Name: "administration port", Kind: "HTTP", Address: n.adminPort.Address(), Encryption: "none", Logins: []string{"none"}})
	}
	return all
}
