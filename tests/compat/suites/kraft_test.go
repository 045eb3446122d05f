//go:build peers

package suites

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// controllerID is the id of the controller of Apache Kafka that is no broker.
const controllerID = 100

// configureSeparateRoles completes the options of that controller, or of one of its brokers.
func (j *job) configureSeparateRoles(n *cluster.Node, options *peers.BrokerOptions) error {
	config := j.clusterConfig(n.ID, options.Config)
	options.Config = config
	addNodeLogin(config)
	if n.ID == controllerID {
		delete(config, "advertised.listeners")
	} else {
		j.addSASLListener(n, options)
		internal := ",INTERNAL://" + n.SpareAddress(spareForBrokers)
		config["listeners"] += internal
		config["advertised.listeners"] += internal
		config["inter.broker.listener.name"] = "INTERNAL"
		config["initial.broker.registration.timeout.ms"] = "600000" // the controller starts at the same time
	}
	return j.cache.ForLongRun(n.Kind, options)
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
