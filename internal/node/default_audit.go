package node

import (
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// openDefaultAudit opens the default file of the audit log, if the node has one.
func (n *Node) openDefaultAudit(b *config.Broker) {
	if dirs := n.auditDirs(); b.Audit.HasDefaultFile && len(dirs) > 0 {
		n.defaultAudit = audit.OpenDefault(dirs, b.Audit, n.NodeID(), n.store, n.logger)
	}
}

// auditDirs returns the data directories that are online. Package audit uses the real disk, so a simulated node has none.
func (n *Node) auditDirs() (online []string) {
	for _, dir := range n.logs.Dirs() {
		if dir.Err == nil && !n.opts.Env.IsSimulated() {
			online = append(online, dir.Path)
		}
	}
	return online
}

// newEarlyAudit returns the log for the controller listener of a node whose operator has configured no sink. It is ready at once, so
// tools can repair a cluster in which the broker cannot finish its start.
func (n *Node) newEarlyAudit(c config.Audit) *audit.Log {
	opts := audit.Options{DeletesOldest: c.DeletesOldest(), FailClosed: c.FailClosed, Node: n.NodeID(), Logger: n.logger}
	if n.defaultAudit != nil {
		opts.Default, opts.NameKey = n.defaultAudit, n.defaultAudit.NameKey
	}
	return audit.New(opts)
}
