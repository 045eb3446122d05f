//go:build long

package conformance

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// TestConformanceCluster compares clusters of three brokers.
func TestConformanceCluster(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache44}, byHand: scripts, nodes: 3, generated: generated{count: fullCount}})
}

// TestConformanceClosedZooKeeper compares the newer groups of a closed cluster on ZooKeeper with those of Apache Kafka on KRaft.
func TestConformanceClosedZooKeeper(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache44}, nodes: 3, closed: true,
		byHand: slices.Concat(consumerGroupScripts, shareGroupScripts, shareDeliveryScripts, streamsGroupScripts)})
}

// TestConformanceKRaft compares brokers whose controller is a node of Apache Kafka.
func TestConformanceKRaft(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache44}, byHand: scripts, kraft: true, generated: generated{count: fullCount}})
}
