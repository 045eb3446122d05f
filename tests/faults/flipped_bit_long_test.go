//go:build long

package faults

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

func TestFlippedBitReachesNoClientOnAnyStore(t *testing.T) {
	clients := []string{"librdkafka", "java-4.4.0", "franz-go"}
	t.Run("raft", func(t *testing.T) { flipBitsOnTheLeader(t, cluster.Options{}, clients...) })
	t.Run("zookeeper", func(t *testing.T) { flipBitsOnTheLeader(t, cluster.Options{ZooKeeper: true}, clients...) })
}

// Both good copies are on brokers of Apache Kafka.
func TestFlippedBitIsRepairedFromApacheKafka(t *testing.T) {
	for name, options := range map[string]cluster.Options{
		"zookeeper": {ZooKeeper: true, Kinds: []peers.Kind{peers.Barnabas, peers.Apache39OverZK, peers.Apache39OverZK}},
		"kraft":     {Controllers: 1, ControllerKind: peers.Apache44, Kinds: []peers.Kind{peers.Barnabas, peers.Apache44, peers.Apache44}},
	} {
		t.Run(name, func(t *testing.T) { flipBitsOnTheLeader(t, options, "librdkafka") })
	}
}
