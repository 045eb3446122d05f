//go:build peers

package conformance

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// startUnderController starts a broker whose controller is a node of Apache Kafka.
func startUnderController(cache *peers.Cache, opts options, kind peers.Kind, dir string) (_ *target, stop func(), err error) {
	if opts.nodes > 1 || opts.secured {
		return nil, nil, errors.New("a broker under a controller has no other broker beside it, and no authorizer")
	}
	var started []*peers.Broker
	stop = func() {
		for _, b := range slices.Backward(started) { // a broker that stops asks its controller
			b.Close()
		}
	}
	ports, err := peers.FreePorts(2)
	if err != nil {
		return nil, stop, err
	}
	const controllerID = 100
	voters := fmt.Sprintf("%d@127.0.0.1:%d", controllerID, ports[1])
	for _, node := range []struct {
		name   string
		kind   peers.Kind
		port   int
		config map[string]string
		unset  []string
	}{
		{"controller", opts.peers[0], ports[1], peers.ControllerNode(controllerID, ports[1], voters), []string{"advertised.listeners"}},
		{"broker", kind, ports[0], peers.BrokerNode(1, ports[0], voters), nil},
	} {
		config := opts.settings()
		maps.Copy(config, node.config)
		b, err := cache.StartBroker(node.kind,
			peers.BrokerOptions{Dir: filepath.Join(dir, node.name), Port: node.port, Config: config, Unset: node.unset, JVM: jvmOptions})
		if err != nil {
			return nil, stop, fmt.Errorf("%s, %s: %w", kind, node.name, err)
		}
		started = append(started, b)
	}
	t, err := newTarget(kind, started[1].Addr)
	if err == nil {
		t.controller = opts.peers[0]
		err = t.warmUp()
	}
	return t, stop, err
}
