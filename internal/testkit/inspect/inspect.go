// Package inspect gives the tests of this repository access to the node inside a test broker. Package brokertest does not
// offer that itself, because the inner types would become a part of its API.
package inspect

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Extensions are given to the node of each test broker. Only the initialization of package brokertest/full sets them.
var Extensions node.Extensions

// Handle holds the node of a test broker, which embeds it. It has no exported methods, so it adds nothing to that type's
// API. It is safe for concurrent use.
type Handle struct{ node atomic.Pointer[node.Node] }

func (h *Handle) handle() *Handle { return h }

// TestBroker is a *brokertest.Broker.
type TestBroker interface{ handle() *Handle }

// SetNode replaces the node, after a start.
func SetNode(b TestBroker, n *node.Node) { b.handle().node.Store(n) }

// Node returns the node that runs, or the one that ran last.
func Node(b TestBroker) *node.Node { return b.handle().node.Load() }

// Broker returns the node's broker.
func Broker(b TestBroker) *broker.Broker { return Node(b).Broker() }

// Store returns the node's metadata store.
func Store(b TestBroker) metadata.Store { return Node(b).Store() }
