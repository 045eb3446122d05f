//go:build peers

package suites

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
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
		b, err := j.startBroker(lane+1, peers.BrokerOptions{Port: j.suite.port, SASLPort: j.suite.saslPort, Config: j.suite.config})
		if err != nil {
			return err
		}
		j.brokers, j.lanes = append(j.brokers, b), append(j.lanes, b.Addr)
	}
	return nil
}

// startCluster starts one cluster. Its first broker has the ports that the suite insists on.
func (j *job) startCluster() error {
	ports, err := j.holdPorts(2 * j.nodes)
	if err != nil {
		return err
	}
	if j.suite.port != 0 {
		ports[0] = j.suite.port
	}
	started, errs := make([]*peers.Broker, j.nodes), make([]error, j.nodes)
	var wg sync.WaitGroup
	for i := range j.nodes {
		config := j.clusterConfig(i+1, peers.CombinedNode(i+1, ports))
		if config["authorizer.class.name"] != "" && config["super.users"] == "" { // else controllers reject each other's votes
			if j.kind.IsApache() {
				config["super.users"] = "User:ANONYMOUS"
			} else {
				config["barnabas.cluster.secret"] = "the secret of the cluster of a test"
			}
		}
		options := peers.BrokerOptions{Port: ports[i], Config: config}
		if i == 0 {
			if err := j.addSASLListener(&options); err != nil {
				return err
			}
		}
		wg.Go(func() { started[i], errs[i] = j.startBroker(i+1, options) }) // each waits for the others
	}
	wg.Wait()
	var addresses []string
	for _, b := range started {
		if b != nil {
			j.brokers, addresses = append(j.brokers, b), append(addresses, b.Addr)
		}
	}
	j.lanes = []string{strings.Join(addresses, ",")}
	return errors.Join(errs...)
}

// clusterConfig returns the configuration of a node of a cluster, given that of its role.
func (j *job) clusterConfig(id int, role map[string]string) map[string]string {
	config := map[string]string{"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
		"share.coordinator.state.topic.replication.factor": "3",
		"broker.rack": fmt.Sprint("RACK", id), "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
	maps.Copy(config, j.suite.config)
	maps.Copy(config, role)
	return config
}

// addSASLListener gives a broker of a cluster a listener with SASL, if the suite wants one.
func (j *job) addSASLListener(options *peers.BrokerOptions) error {
	switch options.SASLPort = j.suite.saslPort; options.SASLPort {
	case 0:
		return nil
	case peers.AnyPort:
		ports, err := j.holdPorts(1)
		if err != nil {
			return err
		}
		options.SASLPort = ports[0]
	}
	config, listener := options.Config, fmt.Sprintf(",SASL_PLAINTEXT://127.0.0.1:%d", options.SASLPort)
	config["listeners"] += listener
	config["advertised.listeners"] = cmp.Or(j.suite.config["advertised.listeners"], config["advertised.listeners"]+listener)
	config["listener.security.protocol.map"] += ",SASL_PLAINTEXT:SASL_PLAINTEXT"
	config["sasl.enabled.mechanisms"] = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
	return nil
}

// holdPorts returns free ports, which another run does not get until the job is over.
func (j *job) holdPorts(count int) ([]int, error) {
	ports, release, err := peers.HoldPorts(count)
	if err == nil {
		j.t.Cleanup(release)
	}
	return ports, err
}

func (j *job) startBroker(number int, options peers.BrokerOptions) (*peers.Broker, error) {
	options.Dir = filepath.Join(j.dir, fmt.Sprint("broker-", number))
	return j.cache.StartBroker(j.kind, options)
}
