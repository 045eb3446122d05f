package cluster

import (
	"fmt"
	"maps"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// brokerOptions returns the options of a new process on the node.
func (n *Node) brokerOptions() (peers.BrokerOptions, error) {
	c := n.cluster
	var dirs []string
	for _, d := range n.Disks {
		dirs = append(dirs, d.Dir)
	}
	config := map[string]string{"node.id": fmt.Sprint(n.ID), "log.dirs": strings.Join(dirs, ",")}
	options := peers.BrokerOptions{Dir: n.Dir, Host: n.host, Port: n.Port, Config: config, JVM: c.JVM, Program: c.Program}
	if n.Kind == peers.EarlierBarnabas {
		options.Program = c.Earlier
	}
	if !n.Kind.IsApache() {
		config["barnabas.admin.listener"] = ""
	}
	switch {
	case c.ZooKeeper:
		n.addZooKeeper(config)
	case !c.Standalone:
		n.addRoles(&options)
		n.describeQuorum(&options)
	}
	if c.Faults {
		n.addFaultSettings(config)
		options.JVM = []string{"-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"} // it starts sooner
	}
	if c.Encrypted {
		maps.Copy(config, map[string]string{"barnabas.encryption": "true", "barnabas.encryption.key.file": c.KeyFile()})
	}
	if c.Store != nil {
		maps.Copy(config, c.tieringConfig())
	}
	maps.Copy(config, c.Config)
	if c.Machines {
		options.Wrap = enterMachine(n.ID)
	}
	if c.Machines || (c.Planned && c.Brokers > 1) {
		if err := c.cache.ForLongRun(n.Kind, &options); err != nil {
			return options, err
		}
	}
	if c.Configure == nil {
		return options, nil
	}
	err := c.Configure(n, &options)
	return options, err
}

func (n *Node) addZooKeeper(config map[string]string) {
	address := n.cluster.ZooKeeperAddress()
	if n.link != nil {
		address = n.link.addresses()
	}
	if n.cluster.ZooKeeperName {
		address = ensembleName
	}
	config["broker.id"] = fmt.Sprint(n.ID)
	config["zookeeper.connect"] = address + n.cluster.ZooKeeperRoot
	config["zookeeper.connection.timeout.ms"] = "60000"
}

// voters returns the nodes that keep the metadata of a cluster without ZooKeeper.
func (c *Cluster) voters() []*Node {
	if c.Controllers > 0 {
		return c.ControllerNodes()
	}
	return c.nodes[:c.Voters]
}

// addRoles adds the roles, the listeners and the voters.
func (n *Node) addRoles(options *peers.BrokerOptions) {
	var roles, listeners, voters []string
	if n.isController() {
		options.Unset = append(options.Unset, "advertised.listeners")
	} else {
		roles = append(roles, "broker")
		listeners = append(listeners, "PLAINTEXT://"+n.addr)
		options.Config["advertised.listeners"] = "PLAINTEXT://" + n.addr
		options.Config["inter.broker.listener.name"] = "PLAINTEXT"
	}
	for _, voter := range n.cluster.voters() {
		address := voter.Address(voter.ControllerPort)
		if n.cluster.VoterNames {
			address = fmt.Sprint(voter.name(), ":", voter.ControllerPort)
		}
		voters = append(voters, fmt.Sprint(voter.ID, "@", address))
		if voter == n {
			roles = append(roles, "controller")
			listeners = append(listeners, "CONTROLLER://"+address)
		}
	}
	maps.Copy(options.Config, map[string]string{
		"process.roles":                  strings.Join(roles, ","),
		"listeners":                      strings.Join(listeners, ","),
		"controller.quorum.voters":       strings.Join(voters, ","),
		"controller.listener.names":      "CONTROLLER",
		"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
	})
}

// addFaultSettings makes maintenance frequent and segments small, so that faults meet rolls, snapshots, retention and compaction too.
func (n *Node) addFaultSettings(config map[string]string) {
	c := n.cluster
	replicas, inSync := fmt.Sprint(c.replicas()), fmt.Sprint(min(2, c.Brokers))
	maps.Copy(config, map[string]string{
		"default.replication.factor": replicas, "min.insync.replicas": inSync, "offsets.topic.replication.factor": replicas,
		"transaction.state.log.replication.factor": replicas, "transaction.state.log.min.isr": inSync,
		"share.coordinator.state.topic.replication.factor": replicas, "share.coordinator.state.topic.min.isr": inSync,
		"transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
		"log.segment.bytes": "1048576", "log.index.interval.bytes": "4096", // a segment of Apache Kafka 4 has a megabyte at least
		"log.retention.check.interval.ms": "500", "log.segment.delete.delay.ms": "500",
		"barnabas.undelete.window.ms": "2000",
		"log.cleaner.backoff.ms":      "500", "log.flush.offset.checkpoint.interval.ms": "500",
	})
	for _, protocol := range []string{"group.consumer.", "group.streams."} { // members that have crashed keep their partitions that long
		config[protocol+"min.session.timeout.ms"], config[protocol+"session.timeout.ms"] = "6000", "6000"
		config[protocol+"min.heartbeat.interval.ms"], config[protocol+"heartbeat.interval.ms"] = "1000", "1000"
	}
	switch {
	case c.ZooKeeper:
		config["zookeeper.session.timeout.ms"] = fmt.Sprint(SessionTimeout.Milliseconds())
		config["replica.lag.time.max.ms"] = "2500"
	case n.Kind.IsApache():
		config["initial.broker.registration.timeout.ms"] = "600000" // on a busy machine the controllers can take minutes to start
		config["log.cleaner.dedupe.buffer.size"] = "16777216"       // of the heap; 128 MiB by default
	}
}
