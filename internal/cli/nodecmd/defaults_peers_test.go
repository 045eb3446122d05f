//go:build peers

package nodecmd

import (
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// The first broker becomes the controller, whatever its id.
func TestDefaultsStaySafeOnZooKeeper(t *testing.T) {
	t.Parallel()
	tools.Need(t, "java", "mvn")
	server, err := peers.CacheFor(t).StartZooKeeper(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	r := newDefaultsRand(t)
	var brokers []*watched
	for _, id := range r.Perm(3) {
		brokers = append(brokers, newWatched(t, fmt.Sprint("node.id=", id), "zookeeper.connect="+server.Addr, "zookeeper.connection.timeout.ms=120000", testSecret))
	}
	checkDefaultsStaySafe(t, r, brokers)
}
