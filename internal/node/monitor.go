package node

import (
	"context"
	"log/slog"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/exposition"
	"github.com/barnabas-broker/barnabas/internal/web/monitor"
)

// adminListenerKey is the setting with the address of the administration port. An empty value turns the port off.
const adminListenerKey = "barnabas.admin.listener"

// controllerOnly implements monitor.Broker, the source of the administration port's data, for a node that is only a
// controller.
type controllerOnly struct{ *broker.ClusterMetrics }

// Ready implements monitor.Broker. A controller is ready when it knows the leader of the metadata quorum.
func (c controllerOnly) Ready() bool { return c.HasLeader() }

// ReplicasBehind implements monitor.Broker.
func (c controllerOnly) ReplicasBehind() int { return 0 }

// Problems implements monitor.Broker.
func (c controllerOnly) Problems() []string { return nil }

// WriteMetrics implements monitor.Broker.
func (c controllerOnly) WriteMetrics(w *exposition.Writer, _ bool) { c.Write(w) }

// openAdmin opens the administration port. Call it before anything slow, so that health checks do not mistake a long
// recovery for a dead process. If no address is configured and the default port is in use, for example by another broker on
// the machine, the broker runs without the port.
func openAdmin(ctx context.Context, c *config.Config, version string, logger *slog.Logger) (*monitor.Server, error) {
	address := c.Broker().AdminListener
	if address == "" {
		return nil, nil
	}
	port, err := monitor.Listen(ctx, monitor.Options{Address: address, Version: version, Logger: logger, NoDebug: !c.Broker().AdminDebug,
		ProbesOnly: c.Broker().AdminProbesOnly})
	if err != nil {
		if c.IsSet(adminListenerKey) {
			return nil, err
		}
		logger.Warn("The administration port is off: set "+adminListenerKey+" to a free one", "err", err)
		return nil, nil
	}
	logger.Info("Administration port on http://" + port.Address())
	return port, nil
}
