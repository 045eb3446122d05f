//go:build peers

package suites

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// needsCluster is the reason on the lists of tests that pass with -nodes 3.
const needsCluster = "three brokers"

// startLanes starts brokers that know nothing of each other.
func (j *job) startLanes() error {
	lanes := max(1, j.suite.lanes)
	if j.kind.IsApache() {
		lanes = 1 // three of them are much for a small machine
	}
	for lane := range lanes {
		b, err := j.cache.StartBroker(j.kind, peers.BrokerOptions{Dir: filepath.Join(j.dir, fmt.Sprint("broker-", lane+1)),
			Port: j.suite.port, SASLPort: j.suite.saslPort, Config: j.suite.config})
		if err != nil {
			return err
		}
		j.t.Cleanup(func() { b.Close() })
		j.brokers, j.lanes = append(j.brokers, b), append(j.lanes, b.Addr)
	}
	return nil
}

// The spare ports of a node.
const (
	spareForSASL = iota
	spareForBrokers
	sparePorts
)

// startCluster starts one cluster, with a controller of Apache Kafka if the runner has one. The first broker has the ports that
// the suite insists on.
func (j *job) startCluster() error {
	options := cluster.Options{Dir: j.dir, Brokers: j.nodes, Kinds: j.kinds, FirstPort: j.suite.port, SparePorts: sparePorts,
		Configure: j.configureCombinedNode}
	if j.controller != "" {
		options.Controllers = 1
		options.ControllerKind = j.controller
		options.ControllerID = controllerID
		options.Configure = j.configureSeparateRoles
	}
	c := cluster.NewForTest(j.t, options)
	if err := c.StartAll(); err != nil {
		return err
	}
	for _, n := range slices.Concat(c.Nodes(), c.ControllerNodes()) {
		j.brokers = append(j.brokers, n.Broker)
	}
	j.lanes = []string{strings.Join(c.Addresses(), ",")}
	if j.controller == "" {
		return nil
	}
	for _, address := range c.Addresses() {
		if err := waitForBrokers(address, j.nodes); err != nil {
			return err
		}
	}
	return nil
}

// configureCombinedNode completes the options of a node that is both broker and controller.
func (j *job) configureCombinedNode(n *cluster.Node, options *peers.BrokerOptions) error {
	config := j.clusterConfig(n.ID, options.Config)
	options.Config = config
	if config["authorizer.class.name"] != "" && config["super.users"] == "" { // else controllers reject each other's votes
		if n.Kind.IsApache() {
			config["super.users"] = "User:ANONYMOUS"
		} else {
			config["barnabas.cluster.secret"] = "the secret of the cluster of a test"
		}
	}
	j.addSASLListener(n, options)
	return nil
}

// clusterConfig returns the configuration of a node of a cluster, given that of its role.
func (j *job) clusterConfig(id int32, role map[string]string) map[string]string {
	config := map[string]string{"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
		"share.coordinator.state.topic.replication.factor": "3",
		"broker.rack": fmt.Sprint("RACK", id), "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
	maps.Copy(config, j.suite.config)
	maps.Copy(config, role)
	return config
}

// addSASLListener gives the first broker of a cluster a listener with SASL, if the suite wants one.
func (j *job) addSASLListener(n *cluster.Node, options *peers.BrokerOptions) {
	if n.ID != 1 || j.suite.saslPort == 0 {
		return
	}
	options.SASLPort = j.suite.saslPort
	if options.SASLPort == peers.AnyPort {
		options.SASLPort = n.SparePorts[spareForSASL]
	}
	config, listener := options.Config, fmt.Sprintf(",SASL_PLAINTEXT://127.0.0.1:%d", options.SASLPort)
	config["listeners"] += listener
	config["advertised.listeners"] = cmp.Or(j.suite.config["advertised.listeners"], config["advertised.listeners"]+listener)
	config["listener.security.protocol.map"] += ",SASL_PLAINTEXT:SASL_PLAINTEXT"
	config["sasl.enabled.mechanisms"] = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
}
