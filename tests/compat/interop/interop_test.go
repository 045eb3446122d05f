//go:build peers

// Package interop runs real Kafka clients against a broker and compares every record that
// they wrote and read. Each client is a subtest, and so is each of its checks.
//
//	go test -tags peers,long -v ./tests/compat/interop -run '^TestInterop$/(kcat|java-3)'
//
// Clients and Apache's broker are installed into BARNABAS_CACHE (see internal/testkit/peers).
package interop

import (
	"cmp"
	"flag"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

var (
	brokerFlag  = flag.String("broker", "barnabas", "the broker to start: barnabas, apache-3.9.2, apache-4.3.1, apache-4.4.0, apache-3.9.2-zk")
	targetFlag  = flag.String("target", "", "address of a running broker to test instead; -broker says what it is")
	recordsFlag = flag.Int("records", 0, "records per client and codec; 0 is the test's default")
)

func TestInteropSample(t *testing.T) {
	s := newSuite(t, peers.Kind(*brokerFlag), 60)
	s.run(t, slices.DeleteFunc(slices.Clone(peers.All()), func(p *peers.Peer) bool { return !p.Short }), "4.4.0")
}

// newSuite starts a broker, unless -target names one, and connects to it.
func newSuite(t *testing.T, kind peers.Kind, records int) *suite {
	cache := peers.CacheFor(t)
	s := &suite{cache: cache, dir: workdir.New(t), kind: kind, addr: *targetFlag, recordCount: cmp.Or(*recordsFlag, records),
		expected: map[string][]peers.Record{}, codecOf: map[string]string{}}
	if s.addr == "" {
		b, err := cache.StartBroker(kind, peers.BrokerOptions{Dir: filepath.Join(s.dir, "broker")})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { b.Close() })
		s.addr = b.Addr
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(s.addr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	s.admin = kadm.NewClient(client)
	return s
}
