//go:build long

package kraft_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

func TestRollbackAfterPowerCutLosesNoRecord(t *testing.T) {
	tools.Need(t, "java", "mvn")
	nodes := cluster.Start(t, cluster.Options{Brokers: 1, Controllers: 1, ControllerKind: peers.Kind(*apache), JVM: mixed.JVM,
		Config: map[string]string{"broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "500"}})
	mixed.NewChecker(t, nodes).CheckRollbackAfterPowerCut(peers.Kind(*apache))
}
