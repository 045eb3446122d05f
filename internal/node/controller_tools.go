package node

import (
	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// writesAuditLog reports whether a node writes to a file or a topic that the operator has configured. A node that is only a
// controller cannot write to the audit topic.
func writesAuditLog(b *config.Broker) bool {
	return b.Audit.LogFile != "" || (b.Audit.Topic != "" && !b.Metadata.NoBroker)
}

// newControllerTools returns what serves tools on the controller listener. Tools cannot change anything through a node
// that is configured to keep an audit log and cannot.
func (n *Node) newControllerTools(listener string, bySecret bool) *broker.ControllerTools {
	b := n.opts.Config.Broker()
	return broker.NewControllerTools(broker.ControllerToolsOptions{NodeID: n.NodeID(), Listener: listener, Config: n.opts.Config,
		BySecret: bySecret, ReadOnly: b.Audit.Topic != "" && !writesAuditLog(b), Logger: n.namedLogger("broker"), Loggers: n.opts.Loggers})
}

// serveTools begins to serve tools on the controller listener, if the node has one. It is called once: when the store is
// open or, if the node writes an audit log, when that is open.
func (n *Node) serveTools(authorizer acl.Authorizer, to *audit.Log) (stop func()) {
	if n.cluster == nil || n.cluster.tools == nil {
		return func() {}
	}
	if enforcing := newEnforcingAuthorizer(authorizer); enforcing != nil {
		authorizer = enforcing
	}
	return n.cluster.tools.Serve(n.store.(metadata.QuorumStore), authorizer, to)
}
