//go:build peers

package conformance

import (
	"errors"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// startUnderController starts a broker whose controller is a node of Apache Kafka.
func startUnderController(opts options, kind peers.Kind, dir string) (_ *target, stop func(), err error) {
	if opts.nodes > 1 || opts.secured {
		return nil, nil, errors.New("a broker under a controller has no other broker beside it, and no authorizer")
	}
	c, err := cluster.New(cluster.Options{Dir: dir, Brokers: 1, Kinds: []peers.Kind{kind},
		Controllers: 1, ControllerKind: opts.peers[0], ControllerID: 100, Config: opts.settings(), JVM: jvmOptions,
		Configure: keepDefaults})
	if err != nil {
		return nil, nil, err
	}
	if err := c.StartInOrder(); err != nil {
		return nil, c.Close, err
	}
	t, err := newTarget(kind, c.Addresses()[0])
	if err != nil {
		return nil, c.Close, err
	}
	t.controller = opts.peers[0]
	return t, c.Close, t.warmUp()
}
