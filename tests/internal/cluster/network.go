package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// gateway is the address of this program in the network of the machines.
const gateway = "10.77.0.254"

// nodeAddresses has the addresses of all machines. The gateway is not among them.
const nodeAddresses = "10.77.0.0/25"

// run runs a command and returns its output in the error.
func run(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return nil
}

// script runs commands, one in each line.
func script(lines string) error {
	for line := range strings.Lines(lines) {
		if words := strings.Fields(line); len(words) > 0 {
			if err := run(words[0], words[1:]...); err != nil {
				return err
			}
		}
	}
	return nil
}

func openNetwork() error {
	return script(`mkdir -p /run/netns
		mount -t tmpfs none /run/netns
		ip link set lo up
		ip link add faults type bridge
		ip addr add ` + gateway + `/24 dev faults
		ip link set faults up`)
}

// enterMachine returns the command that runs a program in the network of a machine. It is not "ip netns exec", which would keep the
// disks of other nodes mounted.
func enterMachine(id int32) []string {
	return []string{"nsenter", fmt.Sprint("--net=/run/netns/node", id)}
}

// addMachine adds the network of a node, and returns its address.
func addMachine(id int32) (address string, err error) {
	address = fmt.Sprint("10.77.0.", id)
	return address, script(strings.NewReplacer("N", fmt.Sprint(id), "ADDRESS", address).Replace(`ip netns add nodeN
		ip link add vethN type veth peer name eth0 netns nodeN
		ip link set vethN master faults up
		ip -n nodeN addr add ADDRESS/24 dev eth0
		ip -n nodeN link set eth0 up
		ip -n nodeN link set lo up`))
}

// name returns the name of the node in a cluster with Options.VoterNames.
func (n *Node) name() string { return fmt.Sprintf("node%d.test", n.ID) }

// replaceHostsFile puts a file of the cluster in the place of /etc/hosts, in the test's own mount namespace.
func (c *Cluster) replaceHostsFile() error {
	if err := c.publishNames(); err != nil {
		return err
	}
	return run("mount", "--bind", filepath.Join(c.Dir, "hosts"), "/etc/hosts")
}

// publishNames writes the present addresses of the nodes into that file.
func (c *Cluster) publishNames() error {
	hosts := "127.0.0.1 localhost\n"
	for _, n := range c.nodes {
		hosts += fmt.Sprintln(n.host, n.name())
	}
	if c.ZooKeeperName {
		for _, server := range c.Servers() {
			hosts += fmt.Sprintln(server.host(), ensembleName)
		}
	}
	return os.WriteFile(filepath.Join(c.Dir, "hosts"), []byte(hosts), 0o644)
}

// MoveToNewAddress kills the process of a dedicated controller, and gives its name another address. The old address goes silent, so no
// other node sees a connection end. It needs Options.VoterNames, and works once for each node.
func (n *Node) MoveToNewAddress() error {
	network, moved := fmt.Sprint("node", n.ID), fmt.Sprint("10.77.0.", 64+n.ID)
	if err := run("ip", "-n", network, "addr", "del", n.host+"/24", "dev", "eth0"); err != nil {
		return err
	}
	n.Kill()
	n.host = moved
	n.addr = n.Address(n.Port)
	n.Addr = n.addr // where a start waits for the listener
	if err := run("ip", "-n", network, "addr", "add", moved+"/24", "dev", "eth0"); err != nil {
		return err
	}
	return n.cluster.publishNames()
}

// Isolate takes the node off the network, or connects it again.
func (n *Node) Isolate(isolated bool) error {
	state := "up"
	if isolated {
		state = "down"
	}
	return run("ip", "link", "set", fmt.Sprint("veth", n.ID), state)
}

// Block has packets to other nodes be lost, or ends that. Those in the other direction arrive.
func (n *Node) Block(blocked bool, others ...*Node) error {
	action := "del"
	if blocked {
		action = "add"
	}
	for _, other := range others {
		if other == n {
			continue
		}
		if err := run("ip", "-n", fmt.Sprint("node", n.ID), "route", action, "blackhole", other.host+"/32"); err != nil {
			return err
		}
	}
	return nil
}

// SlowDown leaves 1 Mbit/s to the node, or ends that.
func (n *Node) SlowDown(slow bool) error {
	if !slow {
		return run("tc", "qdisc", "del", "dev", fmt.Sprint("veth", n.ID), "root")
	}
	return run("tc", "qdisc", "add", "dev", fmt.Sprint("veth", n.ID), "root", "tbf", "rate", "1mbit", "burst", "32kbit", "latency", "400ms")
}

// CutConnections shuts down each connection of the node's process, to other nodes and to clients. Its listeners stay.
func (n *Node) CutConnections() error {
	process, err := unix.PidfdOpen(n.Pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Pid))
	if err != nil {
		return err
	}
	for _, file := range files {
		number, _ := strconv.Atoi(file.Name())
		socket, err := unix.PidfdGetfd(process, number, 0)
		if errors.Is(err, unix.EBADF) {
			continue // it has been closed since
		} else if err != nil {
			return err
		}
		if _, err := unix.Getpeername(socket); err == nil {
			unix.Shutdown(socket, unix.SHUT_RDWR)
		}
		unix.Close(socket)
	}
	return nil
}
