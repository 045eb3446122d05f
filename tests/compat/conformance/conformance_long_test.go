//go:build long

package conformance

import (
	"flag"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var update = flag.Bool("update", false, "TestConformance writes results.md")

// fullCount is the number of generated exchanges for each API and version.
const fullCount = 250

func TestConformance(t *testing.T) {
	opts := options{peers: []peers.Kind{peers.Apache39, peers.Apache44}, byHand: scripts, generated: generated{count: fullCount}}
	if *update {
		opts.docs = "results.md"
	}
	testConformance(t, opts)
}

// TestConformanceSecured calls every API as principals with and without ACLs.
func TestConformanceSecured(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache39, peers.Apache44}, byHand: securedScripts(), secured: true})
}

// TestConformanceTiered compares offsets, fetches, deletions and settings of tiered topics.
func TestConformanceTiered(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache44}, byHand: tieringScripts, tiered: true})
}
