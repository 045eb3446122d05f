package cluster

import (
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// All in this file needs Options.ZooKeeperMachines.

const (
	firstServerMachine = 193              // the id of its machine, and the last byte of its address
	serverAddresses    = "10.77.0.192/28" // of all servers; neither a node nor the gateway is among them
	ensembleName       = "zookeeper.test" // of Options.ZooKeeperName
)

// Server is one server of ZooKeeper with its machine.
type Server struct {
	*peers.ZooKeeper
	cluster *Cluster
	machine int32
}

func addServerMachines(machines []peers.Machine) error {
	for i := range machines {
		id := int32(firstServerMachine + i)
		host, err := addMachine(id)
		if err != nil {
			return err
		}
		machines[i] = peers.Machine{Host: host, Wrap: enterMachine(id)}
	}
	return nil
}

// Servers returns the servers of ZooKeeper, in the order of zookeeper.connect.
func (c *Cluster) Servers() (all []Server) {
	for i, z := range c.ensemble.Servers {
		all = append(all, Server{ZooKeeper: z, cluster: c, machine: int32(firstServerMachine + i)})
	}
	return all
}

// EnsembleLeader waits until one server leads and all others follow it, and returns the leader.
func (c *Cluster) EnsembleLeader() (Server, error) {
	byRole, err := c.ZooKeeperServersByRole()
	if err != nil {
		return Server{}, err
	}
	return c.Servers()[slices.Index(c.ensemble.Servers, byRole[0])], nil
}

func (s Server) host() string {
	host, _, _ := strings.Cut(s.Addr, ":")
	return host
}

// Signal sends a signal to the process.
func (s Server) Signal(signal syscall.Signal) error { return syscall.Kill(s.Pid, signal) }

// PauseRepeatedly is [Node.PauseRepeatedly] for a server.
func (s Server) PauseRepeatedly() (stop func() error) { return s.cluster.pauseRepeatedly(s.Signal) }

// DropPeers drops all packets between this server and the others, until ClearFirewall. The nodes still reach it.
func (s Server) DropPeers() error {
	return addRules(s.machine, "drop", "input iifname eth0 ip saddr "+serverAddresses, "output oifname eth0 ip daddr "+serverAddresses)
}

// RejectNodes refuses the connections of all nodes, until ClearFirewall.
func (s Server) RejectNodes() error {
	return addRules(s.machine, "reject with tcp reset", "input iifname eth0 ip saddr "+nodeAddresses+" tcp flags & rst == 0")
}

// ClearFirewall removes all rules of the server.
func (s Server) ClearFirewall() error { return clearFirewall(s.machine) }

// DropZooKeeper drops all packets between this node and the servers, until [Node.ClearFirewall].
func (n *Node) DropZooKeeper() error {
	return n.drop("input iifname eth0 ip saddr "+serverAddresses, "output oifname eth0 ip daddr "+serverAddresses)
}
