//go:build peers

package suites

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// startUnderController starts brokers of the kinds listed, and a controller of Apache Kafka that is no broker.
func (j *job) startUnderController() error {
	ports, err := j.holdPorts(2*j.nodes + 1) // for clients, for other brokers, and the controller's
	if err != nil {
		return err
	}
	if j.suite.port != 0 {
		ports[0] = j.suite.port
	}
	const controllerID = 100
	controllerPort := ports[2*j.nodes]
	voters := fmt.Sprintf("%d@127.0.0.1:%d", controllerID, controllerPort)
	started, errs := make([]*peers.Broker, j.nodes+1), make([]error, j.nodes+1)
	var starting sync.WaitGroup
	start := func(i int, name string, kind peers.Kind, options peers.BrokerOptions) {
		options.Dir = filepath.Join(j.dir, name)
		if errs[i] = j.cache.ForLongRun(kind, &options); errs[i] == nil {
			starting.Go(func() { started[i], errs[i] = j.cache.StartBroker(kind, options) })
		}
	}
	for i, kind := range j.kinds {
		config := j.clusterConfig(i+1, peers.BrokerNode(i+1, ports[i], voters))
		addNodeLogin(config)
		internal := fmt.Sprintf(",INTERNAL://127.0.0.1:%d", ports[j.nodes+i])
		config["inter.broker.listener.name"] = "INTERNAL"
		config["initial.broker.registration.timeout.ms"] = "600000" // the controller starts at the same time
		options := peers.BrokerOptions{Port: ports[i], Config: config}
		if i == 0 {
			if err := j.addSASLListener(&options); err != nil {
				return err
			}
		}
		config["listeners"] += internal
		config["advertised.listeners"] += internal
		start(i, fmt.Sprint("broker-", i+1), kind, options)
	}
	config := j.clusterConfig(controllerID, peers.ControllerNode(controllerID, controllerPort, voters))
	addNodeLogin(config)
	delete(config, "advertised.listeners")
	start(j.nodes, "controller", j.controller, peers.BrokerOptions{Port: controllerPort, Config: config, Unset: []string{"advertised.listeners"}})
	starting.Wait()
	j.brokers = slices.DeleteFunc(started, func(b *peers.Broker) bool { return b == nil }) // the controller is last, and so stops last
	if err := errors.Join(errs...); err != nil {
		return err
	}
	var addresses []string
	for _, b := range j.brokers[:j.nodes] {
		if err := waitForBrokers(b.Addr, j.nodes); err != nil {
			return err
		}
		addresses = append(addresses, b.Addr)
	}
	j.lanes = []string{strings.Join(addresses, ",")}
	return nil
}

// addNodeLogin has nodes log in at each other as a super user. If they were anonymous as the clients are, either the ACLs of a test would
// stop the cluster, or they would not apply to the clients.
func addNodeLogin(config map[string]string) {
	maps.Copy(config, map[string]string{
		"listener.security.protocol.map":       "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
		"sasl.mechanism.controller.protocol":   "PLAIN",
		"sasl.mechanism.inter.broker.protocol": "PLAIN",
		"sasl.enabled.mechanisms":              "PLAIN",
		"super.users":                          strings.TrimPrefix(config["super.users"]+";User:node", ";"),
	})
	for _, listener := range []string{"listener.name.controller.", "listener.name.internal."} {
		config[listener+"sasl.enabled.mechanisms"] = "PLAIN"
		config[listener+"plain.sasl.jaas.config"] = `org.apache.kafka.common.security.plain.PlainLoginModule ` +
			`required username="node" password="node-secret" user_node="node-secret";`
	}
}

// waitForBrokers waits until the broker at an address knows that there are so many.
func waitForBrokers(address string, count int) error {
	return testkit.Poll(context.Background(), "all brokers", func() error {
		known, err := peers.BrokersAt(address)
		if len(known) == count {
			return nil
		}
		return errors.Join(fmt.Errorf("%s knows the brokers %v, of %d", address, known, count), err)
	}, testkit.Within(10*time.Minute), testkit.Every(100*time.Millisecond))
}
