package cluster

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Node is one process of the cluster with its machine.
type Node struct {
	*peers.Broker // nil before the first start
	ID            int32
	Kind          peers.Kind
	Disks         []*Disk // one for each of log.dirs
	Dir           string  // with the configuration and the log

	// The ports are reserved until the cluster is closed. SparePorts are for the listeners that Options.Configure adds.
	Port, ControllerPort int
	SparePorts           []int

	cluster      *Cluster
	host, addr   string
	releasePorts func()
	link         *link // to ZooKeeper
	logged       int64 // size of the process's log when all replicas were last in sync
}

// addNode prepares the next node.
func (c *Cluster) addNode() (*Node, error) {
	ports, release, err := peers.HoldPorts(2 + c.SparePorts)
	if err != nil {
		return nil, err
	}
	i := len(c.nodes)
	n := &Node{ID: int32(i + 1), Kind: c.Kinds[i%len(c.Kinds)],
		Port: ports[0], ControllerPort: ports[1], SparePorts: ports[2:], cluster: c, host: "127.0.0.1", releasePorts: release}
	if n.isController() {
		n.Kind, n.Port = c.ControllerKind, n.ControllerPort
		n.ID = c.ControllerID + int32(i-c.Brokers)
	} else if i == 0 && c.FirstPort != 0 {
		n.Port = c.FirstPort
	}
	n.Dir = filepath.Join(c.Dir, fmt.Sprint("node-", n.ID))
	c.nodes = append(c.nodes, n)
	if err := os.MkdirAll(n.Dir, 0o755); err != nil {
		return nil, err
	}
	if c.Machines {
		if n.host, err = addMachine(n.ID); err != nil {
			return nil, err
		}
	}
	n.addr = n.Address(n.Port)
	if c.Machines && c.Store != nil {
		if err := c.Store.connectMachine(n.ID); err != nil {
			return nil, err
		}
	}
	for disk := range c.Disks {
		d, err := c.newDisk(n.Dir, disk)
		if err != nil {
			return nil, err
		}
		n.Disks = append(n.Disks, d)
	}
	if c.ZooKeeper && (c.Faults || c.Machines) && !c.ZooKeeperMachines {
		if n.link, err = c.ensemble.newLink(c.Machines); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// Address returns the address of a port on the node's host.
func (n *Node) Address(port int) string { return fmt.Sprint(n.host, ":", port) }

// SpareAddress returns the address of one of SparePorts.
func (n *Node) SpareAddress(i int) string { return n.Address(n.SparePorts[i]) }

// isController says whether the node only keeps the metadata.
func (n *Node) isController() bool { return int(n.ID) > n.cluster.Brokers }

// Start starts the process with the data that is there, and returns when it listens.
func (n *Node) Start() error {
	return n.cluster.StartNodes(n)
}

// prepareStart returns the function that starts the process. A restart keeps the node's configuration file.
func (n *Node) prepareStart() (start func() error, err error) {
	if n.Broker != nil {
		return n.Broker.Start, nil
	}
	options, err := n.brokerOptions()
	if err != nil {
		return nil, err
	}
	return func() (err error) {
		n.Broker, err = n.cluster.cache.StartBroker(n.Kind, options)
		return err
	}, nil
}

// untilStarted calls start once the node's earlier session with ZooKeeper is over, and again when a broker of Apache Kafka gives up: on a
// busy machine its new session can expire before it is ready.
func (n *Node) untilStarted(start func() error) error {
	if !n.cluster.Faults || !n.cluster.ZooKeeper || !n.Kind.IsApache() {
		return start()
	}
	for try := 1; ; try++ {
		if err := n.cluster.ensemble.waitForEnd(n.cluster, n.ID); err != nil {
			return err
		}
		if err := start(); err == nil || try == 5 {
			return err
		}
	}
}

// Replace has another kind of broker take the node's place, on its disks or on empty ones.
func (n *Node) Replace(kind peers.Kind, emptyDisks bool) error {
	err := n.Broker.Close()
	if emptyDisks {
		err = errors.Join(err, n.EmptyDisks())
	}
	if err != nil {
		return err
	}
	n.Kind, n.Broker = kind, nil
	return n.Start()
}

func (n *Node) close() {
	for _, d := range n.Disks {
		d.Thaw() // or the process could not be killed
	}
	if n.Broker != nil && n.Process != nil {
		n.Kill()
		n.Broker.Close()
	}
	for _, d := range n.Disks {
		d.Unmount()
	}
	if n.link != nil {
		n.link.close()
	}
	n.releasePorts()
}

// CutPower ends the process, and makes its disks lose what was not synced. It needs disks with file systems of their own.
func (n *Node) CutPower() (err error) {
	for _, d := range n.Disks {
		err = errors.Join(err, d.Cut())
	}
	n.Kill()
	return err
}

// RepairDisks brings the disks back after CutPower.
func (n *Node) RepairDisks() error {
	for _, d := range n.Disks {
		if err := d.Repair(); err != nil {
			return err
		}
	}
	return nil
}

// Signal sends a signal to the process.
func (n *Node) Signal(s syscall.Signal) error { return syscall.Kill(n.Pid, s) }

// EndsWithin says whether the process exits by itself within some time.
func (n *Node) EndsWithin(d time.Duration) bool {
	select {
	case <-n.Done():
		return true
	case <-time.After(d):
		return false
	}
}

// LimitDescriptors has every open fail for a lack of descriptors, or ends that.
func (n *Node) LimitDescriptors(lacking bool) error {
	limit := unix.Rlimit{Cur: 65536, Max: 65536}
	if lacking {
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Pid))
		if err != nil {
			return err
		}
		limit.Cur = uint64(len(open))
	}
	var old unix.Rlimit
	if err := unix.Prlimit(n.Pid, unix.RLIMIT_NOFILE, nil, &old); err != nil {
		return err
	}
	limit.Max = old.Max
	limit.Cur = min(limit.Cur, old.Max)
	return unix.Prlimit(n.Pid, unix.RLIMIT_NOFILE, &limit, nil)
}

// Partitions returns the directories of replicas whose names match a pattern.
func (n *Node) Partitions(pattern string) (dirs []string) {
	for _, d := range n.Disks {
		found, _ := filepath.Glob(filepath.Join(d.Dir, pattern)) // the patterns are right
		dirs = append(dirs, found...)
	}
	return dirs
}

// EmptyDisks removes all data of a node that does not run.
func (n *Node) EmptyDisks() error {
	for _, d := range n.Disks {
		if err := d.empty(); err != nil {
			return err
		}
	}
	return nil
}

// replica is what a node has of a partition.
type replica struct {
	size   int64
	digest [sha256.Size]byte
}

// readReplica reads the segments of a partition.
func (n *Node) readReplica(topic string, partition int) (r replica, err error) {
	hash := sha256.New()
	r.size, err = n.copyReplica(hash, topic, partition)
	hash.Sum(r.digest[:0])
	return r, err
}

// copyReplica writes the segments of a partition to w.
func (n *Node) copyReplica(w io.Writer, topic string, partition int) (total int64, err error) {
	for _, dir := range n.Partitions(fmt.Sprintf("%s-%d", topic, partition)) {
		segments, err := segments(dir)
		if err != nil {
			return 0, err
		}
		for _, path := range segments {
			f, err := os.Open(path)
			if err != nil {
				return 0, err
			}
			size, err := io.Copy(w, f)
			if err := errors.Join(err, f.Close()); err != nil {
				return 0, err
			}
			total += size
		}
	}
	return total, nil
}

// segments returns the files with the records of a partition, the oldest first.
func segments(dir string) ([]string, error) { return filepath.Glob(filepath.Join(dir, "*.log")) }

// noteLog notes how much the process has logged.
func (n *Node) noteLog() {
	if info, err := os.Stat(n.LogPath); err == nil {
		n.logged = info.Size()
	}
}

// lostByApache returns a broker of Apache Kafka that has long been out of sync for a fault of Apache Kafka, or nil. A broker of 3.9.2 that was
// frozen while a topic was created can reject all that its controller says about what it follows, until it is started again. The leader
// is another broker of Apache Kafka, or the broker has rejected its controller.
func (c *Cluster) lostByApache(p kadm.PartitionDetail, waited time.Duration) *Node {
	if waited < WaitTimeout/2 || p.Leader < 1 {
		return nil
	}
	for _, n := range c.Nodes() {
		if n.Kind.IsApache() && slices.Contains(p.Replicas, n.ID) && !slices.Contains(p.ISR, n.ID) &&
			(c.nodes[p.Leader-1].Kind.IsApache() || n.rejectedController()) {
			return n
		}
	}
	return nil
}

// rejectedController says whether the broker has logged, since all replicas were last in sync, that it could not apply a LeaderAndIsr request.
func (n *Node) rejectedController() bool {
	log, err := os.ReadFile(n.LogPath)
	return err == nil && bytes.Contains(log[min(int64(len(log)), n.logged):], []byte("Unexpected error handling request RequestHeader(apiKey=LEADER_AND_ISR"))
}
