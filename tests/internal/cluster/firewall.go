package cluster

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
)

// The rules of this file need Options.Machines and the program nft. Unless they name clients, they drop only packets between
// nodes, so clients still reach each broker. They last until [Node.ClearFirewall].

// Listener names one of the two ports on which nodes call each other.
type Listener int

// The listeners.
const (
	BrokerListener Listener = iota
	ControllerListener
)

func (n *Node) portOf(l Listener) int {
	if l == ControllerListener {
		return n.ControllerPort
	}
	return n.Port
}

// DropIncoming drops what other nodes send to a listener of this node. The connections that this node opens still work.
func (n *Node) DropIncoming(l Listener) error {
	return n.drop(fmt.Sprintf("input iifname eth0 ip saddr %s tcp dport %d", nodeAddresses, n.portOf(l)))
}

// DropIncomingFrom is DropIncoming for one other node. It drops the responses too, so that no open stream goes on.
func (n *Node) DropIncomingFrom(other *Node, l Listener) error {
	return n.drop(fmt.Sprintf("input ip saddr %s tcp dport %d", other.host, n.portOf(l)),
		fmt.Sprintf("output ip daddr %s tcp sport %d", other.host, n.portOf(l)))
}

// DropClients drops what this program and its children send to the node's broker.
func (n *Node) DropClients() error {
	return n.drop(fmt.Sprintf("input iifname eth0 ip saddr %s tcp dport %d", gateway, n.Port))
}

// DropOutgoing drops what this node sends to a listener of the other nodes. The connections that they open still work.
func (n *Node) DropOutgoing(l Listener) error {
	var matches []string
	for _, other := range n.cluster.nodes {
		hasListener := l == ControllerListener || !other.isController()
		if other != n && hasListener {
			matches = append(matches, fmt.Sprintf("output ip daddr %s tcp dport %d", other.host, other.portOf(l)))
		}
	}
	return n.drop(matches...)
}

// DropResponsesToClients drops what the node's broker sends to this program and its children. Their requests still arrive.
func (n *Node) DropResponsesToClients() error { return n.dropResponses(gateway) }

// DropResponsesToBrokers does the same for the other brokers.
func (n *Node) DropResponsesToBrokers() error { return n.dropResponses(nodeAddresses) }

func (n *Node) dropResponses(destination string) error {
	return n.drop(fmt.Sprintf("output oifname eth0 ip daddr %s tcp sport %d", destination, n.Port))
}

// DropNodes drops all packets between this node and the others.
func (n *Node) DropNodes() error {
	return n.drop("input iifname eth0 ip saddr "+nodeAddresses, "output oifname eth0 ip daddr "+nodeAddresses)
}

// DropControllers drops all packets of controller listeners between this node and the others.
func (n *Node) DropControllers() error {
	return errors.Join(n.DropIncoming(ControllerListener), n.DropOutgoing(ControllerListener))
}

// RejectNodes responds with a reset to all that other nodes send. They see the same as if this node's process had died.
func (n *Node) RejectNodes() error { return n.reject(nodeAddresses) }

// RejectNode is RejectNodes for the packets of one other node.
func (n *Node) RejectNode(other *Node) error { return n.reject(other.host) }

// reject lets resets pass, so that two nodes can reject each other.
func (n *Node) reject(source string) error {
	return addRules(n.ID, "reject with tcp reset", "input iifname eth0 ip saddr "+source+" tcp flags & rst == 0")
}

// ForgetConnections acts as a firewall that has lost its table: the open connections with other nodes go silent, and new ones work.
func (n *Node) ForgetConnections() error {
	open, err := runInside(n.ID, "", "ss", "--no-header", "--tcp", "--numeric", "state", "established", "dst", nodeAddresses)
	if err != nil {
		return err
	}
	var matches []string
	for line := range strings.Lines(open) {
		columns := strings.Fields(line) // the sizes of two queues, then the two addresses
		own, err := netip.ParseAddrPort(columns[2])
		if err != nil {
			return err
		}
		peer, err := netip.ParseAddrPort(columns[3])
		if err != nil {
			return err
		}
		if peer.Addr() != own.Addr() {
			matches = append(matches,
				fmt.Sprintf("input ip saddr %s tcp sport %d tcp dport %d", peer.Addr().Unmap(), peer.Port(), own.Port()),
				fmt.Sprintf("output ip daddr %s tcp sport %d tcp dport %d", peer.Addr().Unmap(), own.Port(), peer.Port()))
		}
	}
	if len(matches) == 0 {
		return fmt.Errorf("node %d has no connection with another node", n.ID)
	}
	return n.drop(matches...)
}

// ClearFirewall removes all rules of the node.
func (n *Node) ClearFirewall() error { return clearFirewall(n.ID) }

func clearFirewall(machine int32) error {
	_, err := runInside(machine, "", "nft", "flush", "ruleset")
	return err
}

func (n *Node) drop(matches ...string) error { return addRules(n.ID, "drop", matches...) }

// addRules adds a rule for each match to a machine, all at once. A match begins with its chain, which is "input" or "output".
func addRules(machine int32, verdict string, matches ...string) error {
	rules := `add table ip faults
		add chain ip faults input { type filter hook input priority 0; }
		add chain ip faults output { type filter hook output priority 0; }
	`
	for _, match := range matches {
		rules += "add rule ip faults " + match + " " + verdict + "\n"
	}
	_, err := runInside(machine, rules, "nft", "--file", "-")
	return err
}

// runInside runs a command in the network of a machine, and returns its output.
func runInside(machine int32, input string, command ...string) (string, error) {
	entered := append(enterMachine(machine), command...)
	cmd := exec.Command(entered[0], entered[1:]...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s on machine %d: %w: %s", strings.Join(command, " "), machine, err, out)
	}
	return string(out), nil
}
