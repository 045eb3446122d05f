//go:build long

package conformance

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// TestConformanceCluster compares clusters of three brokers.
func TestConformanceCluster(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache44}, byHand: scripts, nodes: 3, generated: generated{count: fullCount}})
}

// TestConformanceKRaft compares brokers whose controller is a node of Apache Kafka.
func TestConformanceKRaft(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache44}, byHand: scripts, kraft: true, generated: generated{count: fullCount}})
}
