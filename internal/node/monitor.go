package node

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/lifecycle"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/node/health"
)

// adminListenerKey is the setting with the address of the administration port. An empty value turns the port off.
const adminListenerKey = "barnabas.admin.listener"

// adminPortName stands for the administration port in a list of listeners.
const adminPortName = "administration port"

// brokerMonitorSource implements health.Monitored for a node with a broker. The node has the problems and the metrics.
type brokerMonitorSource struct{ *Node }

// Ready implements health.Monitored.
func (s brokerMonitorSource) Ready() bool { return s.broker.Ready() }

// Absence implements health.Monitored.
func (s brokerMonitorSource) Absence() string { return s.broker.Absence() }

// ReplicasBehind implements health.Monitored.
func (s brokerMonitorSource) ReplicasBehind() int { return s.broker.ReplicasBehind() }

// controllerMonitorSource implements health.Monitored, the source of the administration port's data, for a node that is only a
// controller.
type controllerMonitorSource struct {
	*lifecycle.ClusterMetrics
	watch *health.Watch
}

// Ready implements health.Monitored. A controller is ready when it knows the leader of the metadata quorum.
func (c controllerMonitorSource) Ready() bool { return c.HasLeader() }

// Absence implements health.Monitored.
func (c controllerMonitorSource) Absence() string { return "" }

// ReplicasBehind implements health.Monitored.
func (c controllerMonitorSource) ReplicasBehind() int { return 0 }

// Problems implements health.Monitored.
func (c controllerMonitorSource) Problems() []string { return c.watch.Problems() }

// WriteMetrics implements health.Monitored.
func (c controllerMonitorSource) WriteMetrics(w *exposition.Writer, _ bool) {
	c.Write(w)
	c.watch.WriteMetrics(w, false)
}

// openAdminPort opens the administration port. Call it before anything slow, so that health checks do not mistake a long
// recovery for a dead process. If no address is configured and the default port is in use, for example by another broker on
// the machine, the broker runs without the port.
func (n *Node) openAdminPort(ctx context.Context) error {
	c := n.opts.Config.Broker()
	if c.AdminListener == "" {
		return nil
	}
	port, err := n.opts.extensions().OpenAdminPort(ctx, &n.opts)
	if err != nil {
		if n.opts.Config.IsSet(adminListenerKey) {
			return err
		}
		n.logger.Warn("the administration port is off", "err", err, "do", "set "+adminListenerKey+" to a free port")
		return nil
	}
	n.logger.Info("the administration port is open", "url", "http://"+port.Address())
	n.adminPort = port
	return nil
}

// reportOnAdminPort makes the administration port and Options.MetricsPort, if they exist, report on the node, which has started.
func (n *Node) reportOnAdminPort() {
	if n.adminPort == nil && n.opts.MetricsPort == nil {
		return
	}
	var source health.Monitored = brokerMonitorSource{n}
	if n.broker == nil {
		metrics := lifecycle.NewClusterMetrics(n.NodeID(), n.store)
		n.stopMetrics = metrics.Close
		source = controllerMonitorSource{metrics, n.watch}
	}
	for _, port := range []AdminPort{n.adminPort, n.opts.MetricsPort} {
		if port != nil {
			port.SetBroker(source)
		}
	}
}
