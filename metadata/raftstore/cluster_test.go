package raftstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/protocol"
)

// memoryNetwork joins nodes within the process.
type memoryNetwork struct {
	mu    sync.Mutex
	nodes map[string]*memoryNode
}

// memoryNode is the end of one node.
type memoryNode struct {
	network *memoryNetwork
	address string
	conns   chan net.Conn
	closed  chan struct{}
}

// node returns the end of the node at an address, in place of an earlier one.
func (n *memoryNetwork) node(address string) *memoryNode {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nodes == nil {
		n.nodes = map[string]*memoryNode{}
	}
	node := &memoryNode{network: n, address: address, conns: make(chan net.Conn), closed: make(chan struct{})}
	n.nodes[address] = node
	return node
}

func (n *memoryNode) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.network.mu.Lock()
	other := n.network.nodes[address]
	n.network.mu.Unlock()
	if other == nil {
		return nil, syscall.ECONNREFUSED
	}
	ours, theirs := net.Pipe()
	select {
	case other.conns <- theirs:
		return ours, nil
	case <-other.closed:
		return nil, syscall.ECONNREFUSED
	case <-n.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *memoryNode) Accept() (net.Conn, error) {
	select {
	case conn := <-n.conns:
		return conn, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *memoryNode) Close() { close(n.closed) }

// clusterOptions are those of nodes 1 to count, which are all voters.
func clusterOptions(tb testing.TB, network *memoryNetwork, count int32) []Options {
	var voters []Voter
	for id := range count {
		voters = append(voters, Voter{id + 1, fmt.Sprintf("node-%d:1", id+1)})
	}
	var opts []Options
	for id := range count {
		opts = append(opts, Options{Dir: tb.TempDir(), NodeID: id + 1, DirectoryID: protocol.UUID{1, 15: byte(id + 1)}, ClusterID: "aaaaaaaaaaaaaaaaaaaaaA",
			Address: voters[id].Address, Voters: voters, Votes: true, HeartbeatTimeout: 100 * time.Millisecond})
	}
	return opts
}

// openNode opens a store that talks through network. It is closed when the test is over.
func openNode(tb testing.TB, network *memoryNetwork, o Options) (*Store, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node := network.node(o.Address)
	o.Network = node
	s, err := Open(ctx, o)
	if err != nil {
		node.Close()
		return nil, err
	}
	tb.Cleanup(func() { stopNode(s) })
	return s, nil
}

func stopNode(s *Store) {
	node := s.opts.Network.(*memoryNode)
	select {
	case <-node.closed:
	default:
		node.Close()
	}
	s.Close()
}

// stopLeader stops the leader, and waits until the followers reach the next one. Before that, a command may be written to an idle
// connection of the old leader, and then times out because its outcome is unknown.
func stopLeader(t *testing.T, leader *Store, followers ...*Store) {
	t.Helper()
	stopNode(leader)
	for _, s := range followers {
		testkit.Eventually(t, "the next leader", func() bool { return s.CatchUp(t.Context()) == nil })
	}
}

// openAll opens stores at once.
func openAll(tb testing.TB, network *memoryNetwork, opts []Options) []*Store {
	tb.Helper()
	stores := make([]*Store, len(opts))
	errs := make([]error, len(opts))
	var wg sync.WaitGroup
	for i := range opts {
		wg.Go(func() { stores[i], errs[i] = openNode(tb, network, opts[i]) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		tb.Fatal(err)
	}
	return stores
}

// openCluster opens three voters that talk in memory.
func openCluster(tb testing.TB) []*Store {
	tb.Helper()
	network := &memoryNetwork{}
	return openAll(tb, network, clusterOptions(tb, network, 3))
}

// leaderOf returns the store that leads and the others.
func leaderOf(t *testing.T, stores []*Store) (leader *Store, others []*Store) {
	t.Helper()
	testkit.Eventually(t, "a leader", func() bool {
		leader, others = nil, nil
		for _, s := range stores {
			if s.IsLeader() {
				leader = s
			} else {
				others = append(others, s)
			}
		}
		return leader != nil
	})
	return leader, others
}

// registerAll registers one broker per store, by the store.
func registerAll(t *testing.T, stores []*Store) {
	t.Helper()
	for _, s := range stores {
		if _, err := s.RegisterBroker(t.Context(), metadata.BrokerRegistration{ID: s.opts.NodeID, Incarnation: protocol.NewUUID(), PreviousEpoch: -1}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCommandsWorkOnEveryNodeAndSurviveTheLeader(t *testing.T) {
	stores := openCluster(t)
	registerAll(t, stores)
	leader, rest := leaderOf(t, stores)
	for i, s := range stores {
		name := fmt.Sprintf("before-%d", i)
		create(t, s, name, 3)
		for _, other := range stores {
			if other.Image().Topic(name) == nil {
				t.Errorf("node %d does not serve %s, which has been acknowledged by node %d", other.opts.NodeID, name, s.opts.NodeID)
			}
		}
		out, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: 1, ReplicationFactor: 1}}})
		var rejected *protocol.Error
		if err != nil || !errors.As(out[0].Err, &rejected) || rejected.Code != protocol.ErrTopicAlreadyExists || rejected.Message == "" {
			t.Errorf("a second topic of that name: %+v, %v", out, err)
		}
	}
	reign := leader.Image().ControllerEpoch()
	stopLeader(t, leader, rest...)
	for i, s := range rest {
		create(t, s, fmt.Sprintf("after-%d", i), 1)
	}
	if m := rest[0].Image(); m.ControllerEpoch() <= reign || m.ControllerID() == leader.opts.NodeID || m.Topic("before-0") == nil {
		t.Errorf("controller %d in epoch %d after epoch %d", m.ControllerID(), m.ControllerEpoch(), reign)
	}
	for _, s := range rest {
		testkit.Eventually(t, "all topics on all nodes", func() bool { return s.Image().TopicCount() == 5 })
	}
}

// A single node becomes a cluster, a node loses its disk, and nodes that do not belong to the cluster are rejected.
func TestClusterGrowsAndReplacesADisk(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	alone := opts[0]
	alone.Voters, alone.Address = nil, ""
	s, err := Open(t.Context(), alone)
	if err != nil {
		t.Fatal(err)
	}
	register(t, s)
	create(t, s, "from-before", 2)
	s.Close()

	stores := openAll(t, network, opts)
	registerAll(t, stores[1:])
	for _, s := range stores {
		testkit.Eventually(t, "three voters", func() bool { return len(s.Quorum().Voters) == 3 })
		if s.Image().Topic("from-before") == nil {
			t.Fatal("the topic of the single node is gone")
		}
	}

	stopNode(stores[2])
	opts[2].Dir, opts[2].DirectoryID = t.TempDir(), protocol.NewUUID()
	if stores[2], err = openNode(t, network, opts[2]); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the new disk to have the vote of the old one", func() bool {
		voters := stores[2].Quorum().Voters
		for _, v := range voters {
			if v.NodeID == 3 && v.DirectoryID != opts[2].DirectoryID {
				return false
			}
		}
		return len(voters) == 3
	})
	create(t, stores[2], "from-the-new-disk", 1)

	twin := opts[2]
	twin.Dir, twin.DirectoryID, twin.Address = t.TempDir(), protocol.NewUUID(), "node-3-again:1"
	stranger := opts[2]
	stranger.Dir, stranger.DirectoryID, stranger.ClusterID, stranger.Address = t.TempDir(), protocol.NewUUID(), "bbbbbbbbbbbbbbbbbbbbbA", "stranger:1"
	for reason, o := range map[string]Options{"Node id 3 is taken by the node at node-3:1": twin, "belongs to cluster": stranger} {
		if s, err := openNode(t, network, o); err == nil {
			t.Errorf("node %d-%s was taken in", s.opts.NodeID, s.opts.DirectoryID)
		} else if !strings.Contains(err.Error(), reason) {
			t.Errorf("rejected with %v, not %q", err, reason)
		}
	}
}

// The others still take the old node for the leader, and send the new one to its own address.
func TestLeaderComesBackAtOnceWithAnotherDisk(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	for i := range opts {
		opts[i].HeartbeatTimeout = time.Second
	}
	stores := openAll(t, network, opts)
	registerAll(t, stores)
	leader := -1
	testkit.Eventually(t, "a leader", func() bool {
		leader = slices.IndexFunc(stores, (*Store).IsLeader)
		return leader >= 0
	})
	stores[leader].opts.Network.(*memoryNode).Close() // as if it were killed
	stores[leader].raft.Shutdown()
	stores[leader].links.close()
	opts[leader].Dir, opts[leader].DirectoryID = t.TempDir(), protocol.NewUUID()
	s, err := openNode(t, network, opts[leader])
	if err != nil {
		t.Fatal(err)
	}
	create(t, s, "from-the-new-disk", 1)
}

// If a node of a cluster is started without the addresses of the others, its error says so.
func TestANodeOfAClusterIsNotOpenedAlone(t *testing.T) {
	stores := openCluster(t)
	for _, s := range stores {
		stopNode(s)
	}
	o := stores[0].opts
	o.Network = nil
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if s, err := Open(ctx, o); err == nil {
		s.Close()
		t.Error("opened")
	} else if !strings.Contains(err.Error(), "belongs to a cluster with the nodes 2, 3") {
		t.Error(err)
	}
}

func TestEntriesOfADeposedControllerAreVoid(t *testing.T) {
	s := open(t, testOptions(t, t.TempDir()))
	epoch := s.Image().ControllerEpoch()
	old := entry{controllerEpoch: epoch - 1, request: requestID{node: 9, incarnation: 9, sequence: 1},
		records: []metadata.Record{&metadata.FeatureRecord{Name: "x", Level: 1}}}
	future := s.raft.Apply(old.append(nil), 0)
	if err := future.Error(); err != nil {
		t.Fatal(err)
	}
	if err, _ := future.Response().(error); !errors.Is(err, protocol.ErrNotController) || s.Image().Feature("x") != 0 {
		t.Errorf("response %v, level %d", err, s.Image().Feature("x"))
	}
	current := old
	current.controllerEpoch = epoch
	for range 2 {
		if err := s.raft.Apply(current.append(nil), 0).Error(); err != nil {
			t.Fatal(err)
		}
		current.records = []metadata.Record{&metadata.FeatureRecord{Name: "x", Level: 2}}
	}
	if s.Image().Feature("x") != 1 {
		t.Error("a proposal that came twice was applied twice")
	}
}

func TestApacheDirectoryBecomesAStore(t *testing.T) {
	m, err := kraftimport.Read(os.DirFS("../kraftimport/testdata/3.9.2"))
	if err != nil {
		t.Fatal(err)
	}
	opts := testOptions(t, t.TempDir())
	opts.ClusterID = "MkU3OEVBNTcwNTJENDM2Qg"
	opts.Initial = func() ([]metadata.Record, error) { return m.Records, nil }
	opts.DirectoryID, err = protocol.ParseUUID("xQT49qIqFfMcnp38KWpo7w")
	if err != nil {
		t.Fatal(err)
	}
	s := open(t, opts)
	old := s.Image().Broker(1)
	epoch, err := s.RegisterBroker(context.Background(), metadata.BrokerRegistration{ID: 1, ClusterID: opts.ClusterID, Incarnation: protocol.NewUUID(),
		LogDirs: []protocol.UUID{opts.DirectoryID}, PreviousEpoch: -1})
	if err != nil || epoch <= old.Epoch {
		t.Fatalf("epoch %d after %d, %v", epoch, old.Epoch, err)
	}
	for topic := range s.Image().Topics() {
		for i, p := range topic.Partitions {
			if p.Leader != 1 || p.LeaderEpoch != 2 {
				t.Fatalf("%s-%d: %+v", topic.Name, i, p)
			}
		}
	}
	if h, err := s.Heartbeat(t.Context(), metadata.BrokerHeartbeat{ID: 1, Epoch: epoch, ImageVersion: s.Image().Version()}); err != nil || !h.IsCaughtUp {
		t.Errorf("heartbeat %+v, %v: a broker of a cluster would stay fenced", h, err)
	}
	block, err := s.AllocateProducerIDs(context.Background(), 1, epoch)
	if err != nil || block.First != 1000 {
		t.Errorf("producer ids %+v, %v", block, err)
	}
}

// A node that is no controller follows over connections that it has opened itself.
func TestNodeWithoutInboundConnectionsFollows(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 4)
	for i := range opts {
		opts[i].Voters = opts[i].Voters[:3]
	}
	observer := opts[3]
	observer.Votes = false
	stores := openAll(t, network, opts[:3])
	observer.Address = ""
	s, err := openNode(t, network, observer)
	if err != nil {
		t.Fatal(err)
	}
	network.mu.Lock()
	delete(network.nodes, "") // so that no node can connect to it
	network.mu.Unlock()
	registerAll(t, append(stores, s))
	create(t, s, "from-outside", 1)
	create(t, stores[0], "from-inside", 1)
	if s.Image().Topic("from-inside") == nil {
		t.Error("the follower does not serve an acknowledged change")
	}
	testkit.Eventually(t, "all nodes to have the whole log", func() bool {
		q := s.Quorum()
		return len(q.Voters) == 3 && len(q.Observers) == 1 && !slices.ContainsFunc(append(q.Voters, q.Observers...), func(r metadata.QuorumReplica) bool {
			return r.LogEndOffset < q.HighWatermark || r.LastFetch <= 0 || r.LastCaughtUp <= 0
		})
	})
	leader, rest := leaderOf(t, stores)
	stopLeader(t, leader, s)
	create(t, s, "after", 1)
	if rest[0].Image().Topic("after") == nil {
		t.Error("the topic is not everywhere")
	}
	if err := s.UnregisterBroker(t.Context(), leader.opts.NodeID); err != nil {
		t.Fatal(err)
	}
	if q := s.Quorum(); len(q.Voters) != 2 {
		t.Errorf("after one has left: %+v", q)
	}
}

// An attempt to connect to a machine that has lost its power hangs for minutes.
func TestNodeJoinsThoughAVoterIsSilent(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	stores := openAll(t, network, opts)
	registerAll(t, stores)
	stopNode(stores[0])
	network.node(opts[0].Address) // a listener that accepts no connections
	leaderOf(t, stores[1:])
	fourth := opts[0]
	fourth.Dir, fourth.DirectoryID, fourth.NodeID, fourth.Address, fourth.Votes = t.TempDir(), protocol.NewUUID(), 4, "node-4:1", false
	if _, err := openNode(t, network, fourth); err != nil {
		t.Error(err)
	}
}

// The node that leads has been sending entries to the old address since the node went away.
func TestFollowerComesBackAtAnotherAddress(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	stores := openAll(t, network, opts)
	registerAll(t, stores)
	leader, others := leaderOf(t, stores)
	stopNode(others[0])
	create(t, leader, "during-outage", 1)
	moved := opts[others[0].opts.NodeID-1]
	moved.Address = "elsewhere:1"
	back, err := openNode(t, network, moved)
	if err != nil {
		t.Fatal(err)
	}
	create(t, leader, "afterwards", 1)
	testkit.Eventually(t, "the node to follow at its new address", func() bool { return back.Image().Topic("afterwards") != nil })
}

// By its own log it still belongs to the cluster.
func TestRemovedNodeRejoinsThoughThereIsNoLeaderAtFirst(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	stores := openAll(t, network, opts)
	registerAll(t, stores)
	stopNode(stores[2])
	leader, _ := leaderOf(t, stores[:2])
	if err := leader.RemoveVoter(t.Context(), 3, opts[2].DirectoryID); err != nil {
		t.Fatal(err)
	}
	stopNode(stores[0])
	stopNode(stores[1])
	opened := make(chan error)
	go func() {
		_, err := openNode(t, network, opts[2])
		opened <- err
	}()
	time.Sleep(3 * joinInterval) // until it has asked
	openAll(t, network, opts[:2])
	if err := <-opened; err != nil {
		t.Fatal(err)
	}
}

// The metadata has the old addresses, and without a leader it cannot be changed.
func TestControllersMeetAfterAllHaveMoved(t *testing.T) {
	for _, withIDs := range []bool{true, false} {
		t.Run(fmt.Sprint("ids=", withIDs), func(t *testing.T) {
			network := &memoryNetwork{}
			opts := clusterOptions(t, network, 3)
			stores := openAll(t, network, opts)
			registerAll(t, stores)
			create(t, stores[0], "from-before", 1)
			for _, s := range stores {
				stopNode(s)
			}
			var voters []Voter
			for _, v := range opts[0].Voters {
				v.Address = "moved-" + v.Address
				if !withIDs {
					v.NodeID = -1
				}
				voters = append(voters, v)
			}
			for i := range opts {
				opts[i].Address, opts[i].Voters = voters[i].Address, voters
			}
			// The file of one node is out of date, and where it looks for another there is a third.
			opts[2].Voters = slices.Clone(voters)
			opts[2].Voters[0].Address = voters[1].Address
			for _, s := range openAll(t, network, opts) {
				testkit.Eventually(t, "the metadata to have the new addresses", func() bool {
					return !slices.ContainsFunc(s.servers(), func(server raft.Server) bool { return !strings.Contains(string(server.Address), "@moved-") })
				})
				if s.Image().Topic("from-before") == nil {
					t.Error("the topic is gone")
				}
			}
		})
	}
}
