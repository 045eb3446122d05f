package raftstore

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// mortalNode is the end of a node in a memoryNetwork. It can lose its connections.
type mortalNode struct {
	*memoryNode
	mu    sync.Mutex
	conns []net.Conn
}

func (n *mortalNode) keep(conn net.Conn, err error) (net.Conn, error) {
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns = append(n.conns, conn)
	}
	return conn, err
}

func (n *mortalNode) Dial(ctx context.Context, address string) (net.Conn, error) {
	select {
	case <-n.closed:
		return nil, net.ErrClosed
	default:
		return n.keep(n.memoryNode.Dial(ctx, address))
	}
}

func (n *mortalNode) Accept() (net.Conn, error) { return n.keep(n.memoryNode.Accept()) }

func (n *mortalNode) cutConnections() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, conn := range n.conns {
		conn.Close()
	}
}

// crashCluster is three voters whose sessions and elections take an hour, so that only the evidence of a crash changes anything.
type crashCluster struct {
	stores []*Store
	// refuses has a bit for each node that the test lets refuse the probes of one other node: 1 << (4*from + to).
	refuses atomic.Uint32
	probes  atomic.Int32
	// probeTime is how long a probe takes, in nanoseconds.
	probeTime atomic.Int64
}

func openCrashCluster(t *testing.T) *crashCluster {
	c, network := new(crashCluster), &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	c.stores = make([]*Store, len(opts))
	var wg sync.WaitGroup
	for i, o := range opts {
		node := &mortalNode{memoryNode: network.node(o.Address)}
		o.Network, o.Controller.SessionTimeout, o.RequestTimeout, o.HeartbeatTimeout = node, time.Hour, time.Minute, time.Second
		o.IsRefused = func(_ context.Context, address string) bool {
			defer c.probes.Add(1)
			time.Sleep(time.Duration(c.probeTime.Load()))
			to := slices.IndexFunc(opts, func(o Options) bool { return o.Address == address })
			return c.refuses.Load()&(1<<(4*i+to)) != 0
		}
		wg.Go(func() {
			s, err := Open(t.Context(), o)
			c.stores[i] = s
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	t.Cleanup(func() {
		for _, s := range c.stores {
			s.raft.Shutdown().Error() // only the first call waits, and the log must outlive Raft
			s.Close()
		}
	})
	registerAll(t, c.stores)
	for _, s := range c.stores {
		// While a log grows, each of two nodes can take the other for the better candidate.
		if err := s.CatchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		config := s.raft.ReloadableConfig()
		config.HeartbeatTimeout, config.ElectionTimeout = time.Hour, time.Hour
		if s.IsLeader() {
			continue // it sends heartbeats by this timeout
		}
		if err := s.raft.ReloadConfig(config); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func (c *crashCluster) refuseProbes(from, to *Store) {
	c.refuses.Or(1 << (4*(from.opts.NodeID-1) + to.opts.NodeID - 1))
}

func (c *crashCluster) kill(s *Store) {
	for _, other := range c.stores {
		c.refuseProbes(other, s)
	}
	node := s.opts.Network.(*mortalNode)
	node.Close()
	node.cutConnections()
}

func TestCrashedNodeIsFencedWithoutATimeout(t *testing.T) {
	for name, isLeader := range map[string]bool{"a follower": false, "the leader": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := openCrashCluster(t)
			c.probeTime.Store(int64(600 * time.Millisecond)) // as on a busy machine
			leader, others := leaderOf(t, c.stores)
			victim, survivor := others[0], others[1]
			if isLeader {
				victim = leader
			}
			c.kill(victim)
			testkit.Eventually(t, "the broker to be fenced", func() bool { return survivor.Image().Broker(victim.opts.NodeID).Fenced })
			create(t, survivor, "after", 1)
		})
	}
}

func TestNodeThatOnlyOneOtherCannotReachIsNotFenced(t *testing.T) {
	c := openCrashCluster(t)
	leader, others := leaderOf(t, c.stores)
	c.refuseProbes(leader, others[0])
	c.refuseProbes(others[0], leader)
	term := leader.raft.CurrentTerm()
	leader.checkForCrash(others[0].serverID())
	others[0].checkForCrash(leader.serverID())
	others[1].checkForCrash(leader.serverID()) // a connection was cut once
	if err := others[0].CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, b := range others[0].Image().Brokers() {
		if b.Fenced {
			t.Errorf("broker %d is fenced", b.ID)
		}
	}
	if now := others[0].raft.CurrentTerm(); now != term || c.probes.Load() < 5 {
		t.Errorf("term %d after %d, and %d probes", now, term, c.probes.Load())
	}
}

func TestOneVoterOfAMajorityCampaigns(t *testing.T) {
	servers := []raft.Server{{ID: "1"}, {ID: "2"}, {ID: "3"}, {ID: "4"}, {ID: "5"}, {ID: "6", Suffrage: raft.Nonvoter}}
	at := func(node string, index uint64) probeResult {
		return probeResult{Node: node, IsRefused: true, LastIndex: index}
	}
	for name, tt := range map[string]struct {
		own       probeResult
		witnesses []probeResult
		want      bool
	}{
		"the first of equal logs": {at("2", 7), []probeResult{at("3", 7), at("4", 7)}, true},
		"the second":              {at("3", 7), []probeResult{at("2", 7), at("4", 7)}, false},
		"the longest log":         {at("4", 8), []probeResult{at("2", 7), at("3", 7)}, true},
		"a shorter log":           {at("2", 7), []probeResult{at("3", 7), at("4", 8)}, false},
		"no majority":             {at("2", 7), []probeResult{at("3", 7)}, false},
		"no vote":                 {at("6", 9), []probeResult{at("2", 7), at("3", 7), at("4", 7)}, false},
	} {
		if got := mayCampaign(servers, tt.own, tt.witnesses); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
