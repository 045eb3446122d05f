//go:build long

package zookeeper_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

func TestRollbackAfterPowerCutLosesNoRecord(t *testing.T) {
	tools.Need(t, "java", "mvn")
	nodes := cluster.Start(t, cluster.Options{Brokers: 1, ZooKeeper: true, JVM: mixed.JVM,
		Config: map[string]string{"zookeeper.session.timeout.ms": "6000"}})
	mixed.NewChecker(t, nodes).CheckRollbackAfterPowerCut(peers.Apache39OverZK)
}
