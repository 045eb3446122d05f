//go:build peers

package console_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// useStore replaces startBroker until the test ends. The test must not be parallel.
func useStore(t *testing.T, start func(t testing.TB, options ...string) *brokertest.Broker) {
	t.Cleanup(func() { startBroker = brokertest.Start })
	startBroker = func(t testing.TB, options ...string) *brokertest.Broker {
		all := []string{"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1"}
		for _, option := range options { // brokers log in to each other as alice
			all = append(all, strings.Replace(option, " user_alice=", ` username="alice" password="secret" user_alice=`, 1))
		}
		return start(t, all...)
	}
}

// useZooKeeper makes startBroker return broker 1 of a new cluster on ZooKeeper, whose controller is broker 2.
func useZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	server, err := peers.CacheFor(t).StartZooKeeper(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	clusters := 0
	useStore(t, func(t testing.TB, options ...string) *brokertest.Broker {
		clusters++
		common := []string{fmt.Sprint("zookeeper.connect=", server.Addr, "/", clusters), "zookeeper.connection.timeout.ms=120000",
			"barnabas.cluster.secret=the secret of the cluster of a test", "password.encoder.secret=another secret"}
		brokertest.Start(t, slices.Concat(common, options, []string{"node.id=2"})...)
		b := brokertest.Start(t, slices.Concat(common, options, []string{"node.id=1"})...)
		testkit.Eventually(t, "the controller to be known", func() bool { return inspect.Store(b).Image().IsAlive(2) })
		return b
	})
}

// On ZooKeeper, a broker does not forward requests to the controller.
func TestConsoleReachesTheControllerOnZooKeeper(t *testing.T) {
	useZooKeeper(t)
	b := startBroker(t, secured(withSCRAM...)...)
	alice, bob := logIn(t, b, "alice", "secret"), logIn(t, b, "bob", "other")
	change := func(path string, fields ...string) {
		t.Helper()
		bob.post(path, fields...)
		bob.wants(path+" without permission", bob.status, "You lack the permission")
		alice.post(path, fields...)
		alice.lacks(path, "NOT_CONTROLLER")
	}
	change("/security/new-user", "name", "dora", "password", "fourth", "mechanism", "SCRAM-SHA-256")
	alice.until("/security", "name=dora")
	change("/security/delete-user?name=dora")
	testkit.Eventually(t, "the user to be gone", func() bool {
		alice.get("/security")
		return !strings.Contains(alice.page, "name=dora")
	})
	change("/new-topic", "name", "orders")
	alice.until("/topics", "/topics/orders")
	alice.get("/reassignments")
	alice.wants("the reassignments", 200)
}
