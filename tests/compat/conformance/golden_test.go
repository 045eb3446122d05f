package conformance

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// Each golden script is a minimized case that once differed from Apache. We must respond as Apache did to
// it, or in a way that explained_test.go has a reason for.
func TestGoldenResponsesMatchApache(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join("testdata", "golden", "*.txt"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no golden scripts: %v", err)
	}
	options := []string{"num.partitions=3", "auto.create.topics.enable=true", "offsets.topic.num.partitions=5", "node.id=1"}
	for key, value := range settings() {
		options = append(options, key+"="+value)
	}
	broker := brokertest.Start(t, options...)
	target, err := newTarget(peers.Barnabas, broker.Address())
	if err == nil {
		err = target.warmUp()
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			g, err := readGolden(path)
			if err != nil {
				t.Fatal(err)
			}
			name := sprintf("generated: %s v%d", lookup(g.key).Name, g.version)
			one := playing{&script{name: name, key: g.key, run: func(t *T) {
				t.prepare(g.key)
				t.exchanges(g.list)
			}}, g.version}
			events, err := play(target, one, "cgolden0", i)
			if err != nil {
				t.Fatal(err)
			}
			g.events[peers.Barnabas] = events[:len(g.list)]
			for _, d := range judge([]peers.Kind{peers.Apache39, peers.Apache43}, name, g.events).unexplained {
				t.Errorf("%s\n%s", g.title, d)
			}
		})
	}
}

// Whatever the broker says it serves is generated, or has scripts of its own.
func TestEveryAPIServedIsGenerated(t *testing.T) {
	target, err := newTarget(peers.Barnabas, brokertest.Start(t).Address())
	if err != nil {
		t.Fatal(err)
	}
	for key := range target.ranges {
		isAsked := slices.Contains(generatedKeys, key) || slices.Contains(scriptedKeys, key)
		if !isAsked && key != schema.AdminKey { // Apache Kafka has nothing to compare that one with
			t.Errorf("%s is not generated", lookup(key).Name)
		}
	}
}
