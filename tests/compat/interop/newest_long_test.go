//go:build long

package interop

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

const newestVersion = "4.4.0"

// both are the brokers that are compared.
var both = []peers.Kind{peers.Apache44, peers.Barnabas}

var connections = flag.Int("connections", 10_000, "connections that are measured")

// comparison starts the brokers and clients of one subtest.
type comparison struct {
	t         *testing.T
	cache     *peers.Cache
	dir       string
	classPath string
}

// TestMain runs the bare server instead of the tests in the process that connectToBareServer starts.
func TestMain(m *testing.M) {
	if broker := os.Getenv(bareServerOf); broker != "" {
		panic(serveBare(broker)) // it serves until it is killed
	}
	m.Run()
}

// TestNewestJavaClients runs the newest Java clients (4.4.0) against Barnabas and against Apache Kafka
// 4.4.0, and compares:
//
//	warnings   what producer, consumers, admin client and Streams log, and how admin calls end
//	switch     a producer whose connections suddenly lead to another cluster: it starts over, and every
//	           record is acknowledged and stored
//	roll       groups that change from the classic protocol to the consumer protocol (KIP-848) and back, one
//	           client after the other: each partition has one owner, and each record is read once
//	streams    what kafka-streams-groups says of a Streams application with group.protocol=streams, and does with it
//	connect    the broker's CPU time for connections opened one after the other
func TestNewestJavaClients(t *testing.T) {
	cache := peers.CacheFor(t)
	classPath, err := cache.JavaStreams(newestVersion, "tests/compat/interop/java/NewClient.java")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name string
		run  func(*comparison) error
	}{
		{name: "warnings", run: (*comparison).warnings},
		{name: "switch", run: (*comparison).switchCluster},
		{name: "roll", run: (*comparison).roll},
		{name: "streams", run: (*comparison).streamsGroups},
		{name: "connect", run: (*comparison).connect},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &comparison{t: t, cache: cache, dir: workdir.New(t), classPath: classPath}
			if err := tt.run(s); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// check logs a measurement, and fails the test unless ok is true.
func (s *comparison) check(ok bool, format string, args ...any) {
	s.t.Helper()
	if !ok {
		s.t.Errorf("check failed: "+format, args...)
		return
	}
	s.t.Logf(format, args...)
}

func (s *comparison) start(kind peers.Kind, name string, options peers.BrokerOptions) (*peers.Broker, error) {
	options.Dir = filepath.Join(s.dir, name)
	return s.cache.StartBroker(kind, options)
}
