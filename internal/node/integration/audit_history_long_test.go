//go:build long

package integration

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestAuditSearchAgreesWithARandomHistoryOnZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	zooKeeper := orPanic(peers.CacheFor(t).StartZooKeeper(t.TempDir()))
	t.Cleanup(zooKeeper.Close)
	checkRandomAuditHistory(t, zooKeeper.Addr)
}
