// Package cluster runs a cluster of broker processes for tests and benchmarks, and injects faults.
//
// Each [Node] of a [Cluster] is a process of Barnabas or of Apache Kafka. The metadata is in a quorum of brokers, in dedicated
// controllers of either kind, or in ZooKeeper. The nodes share the loopback interface, or each has a network namespace and
// file systems of its own (Options.Machines).
//
// Most tests call [Start]. One that orders the starts, or whose brokers want a login, calls [NewForTest] and then starts the
// nodes. A benchmark calls [New], [Cluster.StartAll] and [Cluster.Close]. By default a node has the settings of package peers,
// its roles and its listeners, and no administration port.
//
// The other methods are the single steps of faults; tests/faults decides which faults there are and how long they last.
package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/longlink"
)

// WaitTimeout is how long a wait for the cluster may take. It is not changed after Start.
var WaitTimeout = 3 * time.Minute

// Options say which nodes there are. Only Dir and Brokers are required.
type Options struct {
	Dir     string       // for data and logs; node 1 has the folder node-1
	Kinds   []peers.Kind // of the brokers in turn: with one kind, all are of it; Barnabas by default
	Brokers int
	Program string    // of Barnabas; by default it is built from this tree
	Earlier string    // program of peers.EarlierBarnabas
	Log     io.Writer // for progress; nil discards it

	Controllers     int               // nodes that only keep the metadata; 0: the brokers do it too
	ControllerKind  peers.Kind        // Barnabas by default
	ControllerID    int32             // of the first of the Controllers; by default it follows that of the last broker
	Voters          int               // without Controllers, so many of the first brokers keep the metadata; 0: all
	DynamicQuorum   bool              // the Controllers are named by controller.quorum.bootstrap.servers
	Standalone      bool              // the only broker gets no settings of a quorum
	ZooKeeper       bool              // it keeps the metadata
	ZooKeeperRoot   string            // such as /kafka
	ZooKeeperConfig map[string]string // of the server
	ZooKeeperJVM    []string          // more options of its JVM

	ZooKeeperServers int  // 1 by default
	Closed           bool // with ZooKeeper: StartAll and StartInOrder close the cluster to Apache Kafka, without a login
	// ZooKeeperMachines gives each server a network of its own, which the nodes reach directly; see [Server]. It needs Machines.
	ZooKeeperMachines bool
	ZooKeeperName     bool // one name stands for all servers, in their order; it needs ZooKeeperMachines

	Config     map[string]string // more settings of all nodes; it may be set after New, when the ports are known
	JVM        []string          // options of Apache Kafka's JVM instead of those of its start script
	FirstPort  int               // Node.Port of broker 1, for clients that cannot use a free port
	SparePorts int               // the length of Node.SparePorts
	// Configure, if not nil, has the last word on a node's options: at its first start, and when it is replaced. It runs on
	// the goroutine that starts the nodes, in their order.
	Configure func(*Node, *peers.BrokerOptions) error

	// TLS, if not nil, is for the connections of clients to the brokers, and of this package to ZooKeeper. It needs a ServerName.
	// The caller configures the servers for it.
	TLS *tls.Config
	// Paced has the loads pause between their transactions and commits; see [Cluster.Pace].
	Paced bool

	// Faults gives the nodes small segments, short timeouts and small JVMs, and enables the faults of ZooKeeper.
	Faults      bool
	Random      *rand.Rand    // of faults; used by one goroutine alone
	Disks       int           // log.dirs of each node; 1 by default
	Machines    bool          // each node has a network and file systems of its own; see [RanInNamespaces]
	RoundTrip   time.Duration // between two nodes; it needs Machines. Clients are beside each node.
	FarNode     int32         // if not 0, RoundTrip and Loss apply only between this node and the others
	Loss        float64       // the share of the packets between nodes that is lost; it needs Machines
	VoterNames  bool          // the voters are known by names, and not by addresses; it needs Machines
	FileSystems bool          // each disk has a file system of its own, as with Machines
	XFS         bool          // these file systems are XFS, and not ext4
	Encrypted   bool          // all topics are encrypted, and all records have the [Marker]
	// Tiering, if not 0, has all topics tiered but compacted ones. It is the interval of copies, and sets the other delays.
	Tiering time.Duration
	// Planned says that only an operator's steps happen: applications do not crash, and Cluster.Waits is kept.
	Planned bool
}

// Cluster is the nodes and what all clients share.
type Cluster struct {
	Options
	Admin *kadm.Client // nil before Connect
	// Connections are those of clients that do not crash.
	Connections Connections
	Waits       Waits
	Store       *Store // nil without Tiering
	// Login, if not nil, returns more options for the client with a name.
	Login func(client string) []kgo.Opt

	cache     *peers.Cache
	nodes     []*Node // the brokers, numbered from 1, then the controllers
	client    *kgo.Client
	clientLog *os.File
	ensemble  *ensemble      // nil without ZooKeeper
	distance  *longlink.Link // nil unless HasDistance

	ctx      context.Context
	cancel   context.CancelFunc
	stalling sync.WaitGroup // the goroutines of stallRepeatedly

	mu  sync.Mutex
	err error
}

// New prepares the nodes, and starts ZooKeeper and the object store if they need these. It starts no node.
func New(options Options) (*Cluster, error) {
	c := &Cluster{Options: options}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.ControllerKind = cmp.Or(c.ControllerKind, peers.Barnabas)
	c.ControllerID = cmp.Or(c.ControllerID, int32(c.Brokers+1))
	c.Voters = cmp.Or(c.Voters, c.Brokers)
	c.Disks = cmp.Or(c.Disks, 1)
	if len(c.Kinds) == 0 {
		c.Kinds = []peers.Kind{peers.Barnabas}
	}
	if c.Random == nil {
		c.Random = rand.New(rand.NewSource(1))
	}
	if err := c.prepare(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) prepare() (err error) {
	if err := c.CheckDistance(); err != nil {
		return err
	}
	if c.Dir, err = filepath.Abs(c.Dir); err != nil {
		return err
	}
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return err
	}
	if c.clientLog, err = os.Create(filepath.Join(c.Dir, "clients.log")); err != nil {
		return err
	}
	if c.cache, err = peers.OpenCache(c.Log); err != nil {
		return err
	}
	if c.Program == "" {
		if c.Program, err = c.cache.Barnabas(); err != nil {
			return err
		}
	}
	if c.Machines {
		if err := openNetwork(); err != nil {
			return err
		}
	}
	if c.ZooKeeper {
		if c.ensemble, err = c.startEnsemble(); err != nil {
			return err
		}
	}
	if c.Encrypted {
		if _, err := keys.CreateFile(c.KeyFile()); err != nil {
			return err
		}
	}
	if c.Tiering > 0 {
		if err := c.startStore(); err != nil {
			return err
		}
	}
	for range c.Brokers + c.Controllers {
		if _, err := c.addNode(); err != nil {
			return err
		}
	}
	if c.VoterNames || c.ZooKeeperName {
		if err := c.replaceHostsFile(); err != nil {
			return err
		}
	}
	if c.HasDistance() {
		return c.openDistance()
	}
	return nil
}

// StartAll starts all nodes at once, since they need each other, and waits until they listen.
func (c *Cluster) StartAll() error {
	if err := c.StartNodes(c.nodes...); err != nil {
		return err
	}
	return c.closeToApache()
}

// StartInOrder starts one node after the other, dedicated controllers first. On ZooKeeper, broker 1 so becomes the controller.
// A quorum of several voters needs StartAll.
func (c *Cluster) StartInOrder() error {
	for _, n := range slices.Concat(c.ControllerNodes(), c.Nodes()) {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return c.closeToApache()
}

// AddBroker starts one more broker, which is no controller.
func (c *Cluster) AddBroker() (*Node, error) {
	if c.Controllers > 0 || c.HasDistance() {
		return nil, errors.New("a cluster with dedicated controllers or with a distance cannot grow")
	}
	c.Brokers++
	n, err := c.addNode()
	if err != nil {
		return nil, err
	}
	return n, n.Start()
}

// Logf writes a line to Options.Log.
func (c *Cluster) Logf(format string, args ...any) {
	if c.Log != nil {
		fmt.Fprintln(c.Log, fmt.Sprintf(format, args...))
	}
}

// Connect creates the client Admin, and waits until all brokers are known.
func (c *Cluster) Connect() (err error) {
	if c.client, err = kgo.NewClient(c.ClientOptions("harness")...); err != nil {
		return err
	}
	c.Admin = kadm.NewClient(c.client)
	return c.WaitFor("all brokers", func(ctx context.Context) error {
		known, err := c.Admin.ListBrokers(ctx)
		if err == nil && len(known) != c.Brokers {
			err = fmt.Errorf("only %v are known", known.NodeIDs())
		}
		return err
	})
}

// Context returns a context that Close cancels. Loads end with it, so that those of a failed test do not disturb the next.
func (c *Cluster) Context() context.Context { return c.ctx }

// Close kills all processes, and ends all waits.
func (c *Cluster) Close() {
	c.Fail(errors.New("the cluster is closed"))
	c.cancel()
	c.stalling.Wait()
	if c.client != nil {
		c.client.Close()
	}
	for _, n := range c.nodes {
		n.close()
	}
	if c.ensemble != nil {
		c.ensemble.close()
	}
	if c.Store != nil {
		c.Store.close()
	}
	if c.distance != nil {
		c.distance.Close()
	}
	c.clientLog.Close()
}

// Nodes are the brokers.
func (c *Cluster) Nodes() []*Node { return c.nodes[:c.Brokers] }

// Other returns a random broker beside n.
func (c *Cluster) Other(n *Node) *Node {
	return c.nodes[(int(n.ID)+c.Random.Intn(c.Brokers-1))%c.Brokers]
}

// StartNodes starts nodes that do not run, at the same time, and waits until they listen.
func (c *Cluster) StartNodes(nodes ...*Node) error {
	errs := make([]error, len(nodes))
	var starting sync.WaitGroup
	for i, n := range nodes {
		start, err := n.prepareStart()
		if err != nil {
			errs[i] = err
			break
		}
		starting.Go(func() { errs[i] = n.untilStarted(start) })
	}
	starting.Wait()
	return errors.Join(errs...)
}

// StopNodes stops nodes cleanly, at the same time.
func (c *Cluster) StopNodes(nodes ...*Node) error {
	errs := make([]error, len(nodes))
	var stopping sync.WaitGroup
	for i, n := range nodes {
		stopping.Go(func() { errs[i] = n.Stop(WaitTimeout) })
	}
	stopping.Wait()
	return errors.Join(errs...)
}

// MayLearnTopicsLate reports whether brokers may respond to CreateTopics before their own metadata has the topic. Those of Apache Kafka do so
// with KRaft.
func (c *Cluster) MayLearnTopicsLate() bool {
	return !c.ZooKeeper && (c.ControllerKind.IsApache() || slices.ContainsFunc(c.Kinds, peers.Kind.IsApache))
}

// Addresses are those of the brokers.
func (c *Cluster) Addresses() (list []string) {
	for _, n := range c.Nodes() {
		list = append(list, n.addr)
	}
	return list
}

// ClientOptions are the options of every client, and more. Name is that of the client in the common log.
func (c *Cluster) ClientOptions(name string, more ...kgo.Opt) []kgo.Opt {
	if c.Encrypted {
		more = append([]kgo.Opt{kgo.WithHooks(marking{})}, more...)
	}
	if c.Login != nil {
		more = slices.Concat(c.Login(name), more)
	}
	return slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(c.Addresses()...), c.Dialer(&c.Connections), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithContext(c.ctx),
		// A client leaves a frozen broker soon.
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.MetadataMaxAge(2 * time.Second),
		kgo.RequestTimeoutOverhead(3 * time.Second), kgo.ProduceRequestTimeout(5 * time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		// A broker of Apache Kafka 3.9 on ZooKeeper does not know any topic just after its start.
		kgo.UnknownTopicRetries(-1),
		// Otherwise a connection that is cut at its first request counts as a missing login, which fails the records.
		kgo.AlwaysRetryEOF(),
	}, c.observe(name), more)
}

// CreateTopic creates a topic with as many replicas as there are brokers, at most three.
func (c *Cluster) CreateTopic(name string, partitions int32, config map[string]*string) error {
	return c.WaitFor("the topic "+name, func(ctx context.Context) error {
		listed, err := c.Admin.ListTopics(ctx, name) // an earlier attempt may have succeeded after its timeout
		if err == nil && listed.Has(name) && listed[name].Err == nil {
			return nil
		}
		_, err = c.Admin.CreateTopic(ctx, partitions, int16(c.replicas()), c.withTiering(config), name)
		return err
	})
}

func (c *Cluster) replicas() int { return min(3, c.Brokers) }

// Fail notes a broken promise. The first one ends every wait.
func (c *Cluster) Fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
	}
}

// Err returns the first broken promise.
func (c *Cluster) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// WaitFor calls reached until it returns no error. Time in which this program did not run does not count: what stops it
// stops the brokers too.
func (c *Cluster) WaitFor(what string, reached func(context.Context) error) error {
	waited, last := time.Duration(0), time.Now()
	return testkit.Poll(c.ctx, what, func() error {
		if err := c.Err(); err != nil {
			return testkit.Permanent(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		err := reached(ctx)
		waited += min(time.Since(last), 12*time.Second)
		last = time.Now()
		if err != nil && waited > WaitTimeout {
			return testkit.Permanent(fmt.Errorf("timeout after %v: %w", WaitTimeout, err))
		}
		return err
	}, testkit.Within(math.MaxInt64), testkit.Every(50*time.Millisecond))
}

// WaitForReplicas waits until every replica of every topic is in sync.
func (c *Cluster) WaitForReplicas() error {
	began := time.Now()
	return c.WaitFor("all replicas to be in sync", func(ctx context.Context) error {
		topics, err := c.Admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		if len(topics) == 0 {
			return errors.New("there are no topics")
		}
		for _, t := range topics {
			for _, p := range t.Partitions {
				if len(p.ISR) == len(p.Replicas) && p.Err == nil && p.Leader > 0 {
					continue
				}
				if n := c.lostByApache(p, time.Since(began)); n != nil {
					began = time.Now()
					c.Logf("   broker %d stays out of sync for a fault of Apache Kafka, and is started again", n.ID)
					if err := n.Stop(WaitTimeout); err != nil {
						return err
					}
					if err := n.Start(); err != nil {
						return err
					}
				}
				return fmt.Errorf("%s-%d: leader %d, ISR %v of %v, error %v", t.Topic, p.Partition, p.Leader, p.ISR, p.Replicas, p.Err)
			}
		}
		for _, n := range c.Nodes() {
			n.noteLog()
		}
		return nil
	})
}

// ReturnLeaderships elects the preferred leaders, as the controller does by itself within minutes, and waits until they lead.
func (c *Cluster) ReturnLeaderships() error {
	return c.WaitFor("the preferred leaders", func(ctx context.Context) error {
		topics, err := c.Admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		var wanted kadm.TopicsSet
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if p.Leader != p.Replicas[0] {
				wanted.Add(p.Topic, p.Partition)
			}
		})
		if len(wanted) == 0 {
			return nil
		}
		_, err = c.Admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, wanted)
		return errors.Join(fmt.Errorf("other brokers lead %v", wanted), err)
	})
}

// WaitForTransactions waits until no transaction is open: readers of committed records can read up to the ends.
func (c *Cluster) WaitForTransactions() error {
	return c.WaitFor("the end of all transactions", func(ctx context.Context) error {
		ends, err := c.Admin.ListEndOffsets(ctx)
		if err != nil {
			return err
		}
		stable, err := c.Admin.ListCommittedOffsets(ctx)
		if err != nil {
			return err
		}
		ends.Each(func(end kadm.ListedOffset) {
			if s, _ := stable.Lookup(end.Topic, end.Partition); s.Offset < end.Offset || s.Err != nil || end.Err != nil {
				err = errors.Join(s.Err, end.Err, fmt.Errorf("%s-%d ends at %d, and is stable up to %d", end.Topic, end.Partition, end.Offset, s.Offset))
			}
		})
		return err
	})
}

// CompareReplicas compares the replicas of topics, given with their numbers of partitions, on the disks of brokers that do not run.
func (c *Cluster) CompareReplicas(topics map[string]int) error {
	if c.Store != nil {
		return c.compareLocalParts(topics)
	}
	compared, size := 0, int64(0)
	for topic, partitions := range topics {
		for partition := range partitions {
			var first replica
			var holder *Node
			holders := 0
			for _, n := range c.Nodes() {
				r, err := n.readReplica(topic, partition)
				if err != nil {
					return err
				}
				if r.size == 0 {
					continue // with more brokers than replicas, some have none
				}
				holders++
				if holder == nil {
					first, holder = r, n
				}
				if r != first {
					return fmt.Errorf("%s-%d: the %d bytes of broker %d differ from the %d bytes of broker %d", topic, partition, r.size, n.ID, first.size, holder.ID)
				}
			}
			if holders < c.replicas() {
				return fmt.Errorf("%s-%d is on %d brokers, and has %d replicas", topic, partition, holders, c.replicas())
			}
			compared, size = compared+1, size+first.size
		}
	}
	c.Logf("   the replicas of %d partitions with %d bytes are equal", compared, size)
	return nil
}

// Controller returns the node that decides on the metadata.
func (c *Cluster) Controller() (node *Node, err error) {
	err = c.WaitFor("a controller", func(ctx context.Context) error {
		id := int32(-1)
		if c.ZooKeeper {
			cluster, err := c.Admin.BrokerMetadata(ctx)
			if err != nil {
				return err
			}
			id = cluster.Controller
		} else {
			r := kmsg.NewPtrDescribeQuorumRequest()
			r.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
			response, err := r.RequestWith(ctx, c.client)
			if err != nil {
				return err
			}
			if len(response.Topics) == 1 && len(response.Topics[0].Partitions) == 1 {
				id = response.Topics[0].Partitions[0].LeaderID
			}
		}
		if id < 1 || int(id) > len(c.nodes) {
			return fmt.Errorf("node %d leads the metadata", id)
		}
		node = c.nodes[id-1]
		return nil
	})
	return node, err
}
