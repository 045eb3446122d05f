package cluster

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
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

	cluster    *Cluster
	cache      *peers.Cache
	dir        string // with the configuration and the log
	host, addr string
	config     map[string]string
	link       *link // to ZooKeeper
	logged     int64 // size of the process's log when all replicas were last in sync
}

// addNodes prepares all nodes.
func (c *Cluster) addNodes(cache *peers.Cache) error {
	count := c.Brokers + c.Controllers
	ports, err := peers.FreePorts(2 * count)
	if err != nil {
		return err
	}
	var voters []string
	for i := range count {
		n := &Node{ID: int32(i + 1), cluster: c, cache: cache, Kind: c.Kinds[i%len(c.Kinds)], dir: filepath.Join(c.Dir, fmt.Sprint("node-", i+1)), host: "127.0.0.1"}
		if n.isController() {
			n.Kind = c.ControllerKind
		}
		c.nodes = append(c.nodes, n)
		if err := os.MkdirAll(n.dir, 0o755); err != nil {
			return err
		}
		if c.Machines {
			if n.host, err = addMachine(n.ID); err != nil {
				return err
			}
		}
		if c.Machines && c.Store != nil {
			if err := c.Store.connectMachine(n.ID); err != nil {
				return err
			}
		}
		for disk := range c.Disks {
			d, err := newDisk(n.dir, disk, c.Machines || c.FileSystems)
			if err != nil {
				return err
			}
			n.Disks = append(n.Disks, d)
		}
		if c.ZooKeeper {
			if n.link, err = c.ensemble.newLink(c.Machines); err != nil {
				return err
			}
		}
		n.addr = fmt.Sprintf("%s:%d", n.host, ports[i])
		if c.Controllers == 0 || i >= c.Brokers {
			voters = append(voters, fmt.Sprintf("%d@%s:%d", n.ID, n.host, ports[count+i]))
		}
	}
	for i, n := range c.nodes {
		n.config = n.configuration(ports[count+i], strings.Join(voters, ","))
	}
	return nil
}

// configuration makes maintenance frequent and segments small, so that faults meet rolls, snapshots, retention and compaction too.
func (n *Node) configuration(controllerPort int, voters string) map[string]string {
	c := n.cluster
	id, replicas, inSync := fmt.Sprint(n.ID), fmt.Sprint(c.replicas()), fmt.Sprint(min(2, c.Brokers))
	var dirs []string
	for _, d := range n.Disks {
		dirs = append(dirs, d.Dir)
	}
	config := map[string]string{
		"node.id": id, "log.dirs": strings.Join(dirs, ","),
		"default.replication.factor": replicas, "min.insync.replicas": inSync, "offsets.topic.replication.factor": replicas,
		"transaction.state.log.replication.factor": replicas, "transaction.state.log.min.isr": inSync,
		"share.coordinator.state.topic.replication.factor": replicas, "share.coordinator.state.topic.min.isr": inSync,
		"transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
		"log.segment.bytes": "1048576", "log.index.interval.bytes": "4096", // a segment of Apache Kafka 4 has a megabyte at least
		"log.retention.check.interval.ms": "500", "log.segment.delete.delay.ms": "500",
		"log.cleaner.backoff.ms": "500", "log.flush.offset.checkpoint.interval.ms": "500",
	}
	for _, protocol := range []string{"group.consumer.", "group.streams."} { // members that have crashed keep their partitions that long
		config[protocol+"min.session.timeout.ms"], config[protocol+"session.timeout.ms"] = "6000", "6000"
		config[protocol+"min.heartbeat.interval.ms"], config[protocol+"heartbeat.interval.ms"] = "1000", "1000"
	}
	controller := fmt.Sprintf("CONTROLLER://%s:%d", n.host, controllerPort)
	switch {
	case c.ZooKeeper:
		maps.Copy(config, map[string]string{
			"broker.id": id, "zookeeper.connect": n.link.Addr().String(), "zookeeper.session.timeout.ms": fmt.Sprint(SessionTimeout.Milliseconds()),
			"zookeeper.connection.timeout.ms": "60000", "replica.lag.time.max.ms": "2500",
		})
	case n.isController():
		n.addr = strings.TrimPrefix(controller, "CONTROLLER://")
		maps.Copy(config, map[string]string{"process.roles": "controller", "listeners": controller})
	case c.Controllers > 0:
		maps.Copy(config, map[string]string{"process.roles": "broker", "listeners": "PLAINTEXT://" + n.addr})
	default:
		maps.Copy(config, map[string]string{"process.roles": "broker,controller", "listeners": "PLAINTEXT://" + n.addr + "," + controller})
	}
	if !c.ZooKeeper {
		maps.Copy(config, map[string]string{
			"controller.quorum.voters": voters, "controller.listener.names": "CONTROLLER", "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
			"inter.broker.listener.name": "PLAINTEXT",
		})
	}
	if c.Encrypted { // durable records pass through the journal too
		maps.Copy(config, map[string]string{"barnabas.encryption": "true", "barnabas.encryption.key.file": c.KeyFile(), "barnabas.durable": "on"})
	}
	if c.Store != nil {
		maps.Copy(config, c.tieringConfig())
	}
	maps.Copy(config, c.Config)
	return config
}

// isController says whether the node only keeps the metadata.
func (n *Node) isController() bool { return int(n.ID) > n.cluster.Brokers }

// Start starts the process with the data that is there, and returns when it listens.
func (n *Node) Start() error {
	if n.Broker != nil {
		return n.untilStarted(n.Broker.Start)
	}
	config := maps.Clone(n.config)
	options := peers.BrokerOptions{Dir: n.dir, Host: n.host, Config: config,
		JVM: []string{"-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"}} // which start sooner
	fmt.Sscanf(n.addr[strings.LastIndexByte(n.addr, ':')+1:], "%d", &options.Port)
	if n.Kind == peers.EarlierBarnabas {
		options.Program = n.cluster.Earlier
	}
	if n.isController() {
		options.Unset = []string{"advertised.listeners"}
		delete(config, "inter.broker.listener.name")
	}
	n.describeQuorum(&options)
	if !n.Kind.IsApache() {
		config["barnabas.admin.listener"] = ""
	} else if !n.cluster.ZooKeeper {
		config["initial.broker.registration.timeout.ms"] = "600000" // on a busy machine the controllers can take minutes to start
		config["log.cleaner.dedupe.buffer.size"] = "16777216"       // of the heap; 128 MiB by default
	}
	if n.cluster.Machines {
		// Not "ip netns exec", which would keep the disks of other nodes mounted.
		options.Wrap = []string{"nsenter", fmt.Sprint("--net=/run/netns/node", n.ID)}
	}
	if n.cluster.Machines || (n.cluster.Planned && n.cluster.Brokers > 1) {
		if err := n.cache.ForLongRun(n.Kind, &options); err != nil {
			return err
		}
	}
	return n.untilStarted(func() (err error) {
		n.Broker, err = n.cache.StartBroker(n.Kind, options)
		return err
	})
}

// untilStarted calls start once the node's earlier session with ZooKeeper is over, and again when a broker of Apache Kafka gives up: on a
// busy machine its new session can expire before it is ready.
func (n *Node) untilStarted(start func() error) error {
	if !n.cluster.ZooKeeper || !n.Kind.IsApache() {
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
	if n.Broker != nil && n.Process != nil {
		n.Kill()
		n.Broker.Close()
	}
	for _, d := range n.Disks {
		d.Unmount()
	}
	if n.link != nil {
		n.link.Close()
	}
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
