//go:build long

package differential

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// TestApplicationsFareNoWorseOnZooKeeper runs each situation on Barnabas and on Apache Kafka 3.9.2, with an ensemble of three servers.
func TestApplicationsFareNoWorseOnZooKeeper(t *testing.T) { compareAll(t, zooKeeperSituations) }

// zooKeeperSituations have the default session timeout of 18 s. A long fault outlasts it twice.
var zooKeeperSituations = []situation{
	{name: "hanging-server", length: long, sparesLeader: true, server: firstServer, inject: func(s *scene) (func() error, error) { return pause(s.server) }},
	{name: "server-without-peers", length: long, sparesLeader: true, server: firstServer, inject: func(s *scene) (func() error, error) {
		return s.server.ClearFirewall, s.server.DropPeers()
	}},
	{name: "dead-ensemble-leader", length: short, sparesLeader: true, server: (*cluster.Cluster).EnsembleLeader, inject: func(s *scene) (func() error, error) {
		return killServers(s.server)
	}},
	{name: "hanging-ensemble-leader", length: long, sparesLeader: true, server: (*cluster.Cluster).EnsembleLeader, inject: func(s *scene) (func() error, error) {
		return pause(s.server)
	}},
	{name: "lost-ensemble-quorum", length: long, sparesLeader: true, server: firstServer, inject: func(s *scene) (func() error, error) {
		return killServers(s.c.Servers()[1:]...)
	}},
	{name: "expired-leader", length: long, server: firstServer, inject: func(s *scene) (func() error, error) {
		return s.leader.ClearFirewall, s.leader.DropZooKeeper()
	}},
	{name: "expired-controller", length: long, sparesLeader: true, server: firstServer, inject: func(s *scene) (func() error, error) {
		return s.controller.ClearFirewall, s.controller.DropZooKeeper()
	}},
	{name: "slow-ensemble", length: long, sparesLeader: true, server: firstServer, inject: (*scene).slowEnsemble},
	// The server is never repaired, because that would hide a cluster that cannot do without the first address of the name.
	{name: "one-name", length: long, server: firstServer, hasOneName: true, inject: func(s *scene) (func() error, error) {
		if _, err := pause(s.server); err != nil {
			return nil, err
		}
		return s.kill(s.leader)
	}},
}

// firstServer returns the first server of zookeeper.connect. It is a follower, because a new ensemble prefers higher ids.
func firstServer(c *cluster.Cluster) (cluster.Server, error) {
	leader, err := c.EnsembleLeader()
	if leader == c.Servers()[0] {
		err = errors.New("the first server leads the ensemble")
	}
	return c.Servers()[0], err
}

// startOnZooKeeper starts the ensemble and the brokers. Each broker would choose its server by chance, and a fault of one server would
// then miss some of them. So the other servers refuse the brokers until these have their sessions.
func (s *scene) startOnZooKeeper(sit situation, options cluster.Options) {
	options.ZooKeeperServers, options.ZooKeeperMachines, options.ZooKeeperName = 3, true, sit.hasOneName
	options.ZooKeeperJVM = []string{"-XX:-UsePerfData"} // its file is named by the process id, which is not unique here
	maps.Copy(options.Config, map[string]string{
		"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "allow.everyone.if.no.acl.found": "true"})
	s.c = cluster.NewForTest(s.T, options)
	var err error
	s.server, err = sit.server(s.c)
	s.must(err)
	others := slices.DeleteFunc(s.c.Servers(), func(server cluster.Server) bool { return server == s.server })
	for _, server := range others {
		s.must(server.RejectNodes())
	}
	s.must(s.c.StartAll())
	s.must(s.c.Connect())
	for _, server := range others {
		s.must(server.ClearFirewall())
	}
}

func killServers(servers ...cluster.Server) (start func() error, _ error) {
	for _, server := range servers {
		server.Kill()
	}
	return func() (err error) {
		for _, server := range servers {
			err = errors.Join(err, server.Start())
		}
		return err
	}, nil
}

// slowEnsemble pauses all servers for 1 s in every 1.25 s.
func (s *scene) slowEnsemble() (func() error, error) {
	var stops []func() error
	for _, server := range s.c.Servers() {
		stops = append(stops, server.PauseRepeatedly())
	}
	return func() (err error) {
		for _, stop := range stops {
			err = errors.Join(err, stop())
		}
		return err
	}, nil
}
