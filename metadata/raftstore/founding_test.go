package raftstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/hashicorp/raft"
)

func TestDecideFounding(t *testing.T) {
	name := func(node int32) raft.ServerID { return raftServerID(node, protocol.UUID{1}) }
	voter := func(node int32, address string) probedPeer {
		return probedPeer{Voter: Voter{-1, address}, isInitial: true, isLocal: true, response: helloResponse{Name: string(name(node))}}
	}
	standalone := func(node int32) probedPeer {
		return probedPeer{response: helloResponse{Name: string(name(node)), IsStandalone: true}}
	}
	self, balanced := voter(2, "b"), voter(2, "all")
	balanced.isLocal = false
	member, foreign := probedPeer{response: helloResponse{InCluster: true}}, probedPeer{err: protocol.Errorf(protocol.ErrInconsistentClusterID, "other")}
	for title, c := range map[string]struct {
		peers        []probedPeer
		voters       int
		waits, fails bool
	}{
		"alone":                       {peers: []probedPeer{self}, voters: 1},
		"lowest id":                   {peers: []probedPeer{self, voter(3, "c")}, voters: 2},
		"higher id":                   {peers: []probedPeer{self, voter(1, "a")}},
		"not an initial voter":        {peers: []probedPeer{voter(3, "c")}},
		"two addresses of one node":   {peers: []probedPeer{self, self, voter(3, "c"), voter(3, "d")}, voters: 2},
		"an initial voter is down":    {peers: []probedPeer{self, voter(3, "c"), {isInitial: true, err: syscall.ECONNREFUSED}}, waits: true},
		"another peer is down":        {peers: []probedPeer{self, {err: syscall.ECONNREFUSED}}, voters: 1},
		"another peer is a member":    {peers: []probedPeer{self, member}},
		"a foreign peer":              {peers: []probedPeer{self, foreign}, fails: true},
		"a foreign peer and a member": {peers: []probedPeer{self, foreign, member}},
		"one name for two nodes":      {peers: []probedPeer{voter(2, "all"), voter(3, "all")}},
		"a load balancer":             {peers: []probedPeer{balanced}},
		"a lower standalone peer":     {peers: []probedPeer{self, standalone(1)}},
		"a higher standalone peer":    {peers: []probedPeer{self, standalone(3)}, waits: true},
	} {
		got, err := decideFounding(raft.Server{ID: name(2)}, self.response, c.peers)
		if len(got.voters) != c.voters || (got.missing != nil) != c.waits || (err != nil) != c.fails {
			t.Errorf("%s: %+v, %v", title, got, err)
		}
	}
}

func awaitVoters(t *testing.T, count int, stores ...*Store) {
	t.Helper()
	for _, s := range stores {
		testkit.Eventually(t, "all voters", func() bool { return len(s.voterIDs()) == count && s.isMember() })
	}
}

// grownCluster returns three voters. All their configurations name only the first.
func grownCluster(t *testing.T, network *memoryNetwork) ([]Options, []*Store) {
	opts := clusterOptions(t, network, 3)
	for i := range opts {
		opts[i].Voters = opts[i].Voters[:1]
	}
	stores := openAll(t, network, opts)
	awaitVoters(t, 3, stores...)
	return opts, stores
}

func TestEmptiedMemberJoinsThroughTheVoterThatCallsIt(t *testing.T) {
	network := &memoryNetwork{}
	opts, stores := grownCluster(t, network)
	if !stores[0].WouldFoundAgain() || stores[1].WouldFoundAgain() {
		t.Error("only the first node has a configuration that founds a cluster")
	}
	stopLeader(t, stores[0], stores[1:]...)
	empty := onEmptyDisks(t, opts[:1])
	empty[0].JoinOnly = true
	awaitVoters(t, 3, openAll(t, network, empty)...)
}

func TestMembersStartBesideASecondClusterWhichThenExits(t *testing.T) {
	for _, clusterID := range []string{"aaaaaaaaaaaaaaaaaaaaaA", "another"} {
		network := &memoryNetwork{}
		opts, stores := grownCluster(t, network)
		for _, s := range stores {
			stopNode(s)
		}
		empty := onEmptyDisks(t, opts[:1])
		empty[0].ClusterID = clusterID
		second := openAll(t, network, empty)[0]

		leader, _ := leaderOf(t, openAll(t, network, opts[1:]))
		testkit.Eventually(t, "the report", func() bool { return slices.Equal(leader.ForeignNodes(), []int32{1}) })
		testkit.Eventually(t, "the exit", func() bool { return len(second.Failed()) > 0 })
		stopNode(second)
		if _, err := openNode(t, network, empty[0]); err == nil || !strings.Contains(err.Error(), "has begun a second cluster") {
			t.Fatalf("the next start: %v", err)
		}

		// The advice works.
		awaitVoters(t, 3, openAll(t, network, onEmptyDisks(t, clusterOptions(t, network, 3)[:1]))...)
	}
}

func TestBrokerGivesUpOnlyIfAllControllersAreForeign(t *testing.T) {
	foreign := protocol.Errorf(protocol.ErrInconsistentClusterID, "other")
	for other, givesUp := range map[error]bool{foreign: true, syscall.ECONNREFUSED: false} {
		var failures joinFailures
		failures.add(other, false)
		failures.add(foreign, false)
		if err := failures.result(joiner{hasMetadata: true}); errors.Is(err, foreign) != givesUp {
			t.Errorf("beside %v: %v", other, err)
		}
	}
}

func TestKindOfARejectionDoesNotDependOnItsWords(t *testing.T) {
	reworded := protocol.Errorf(protocol.ErrInconsistentClusterID, "the words of another release")
	for _, c := range []struct {
		response helloResponse
		want     mismatch
	}{
		{helloResponse{Err: reworded, ClusterID: "ours/1", History: "h"}, otherRecovery},
		{helloResponse{Err: reworded, ClusterID: "ours/1", History: "other"}, otherHistory},
		{helloResponse{Err: reworded, ClusterID: "ours", History: "other"}, otherHistory},
		{helloResponse{Err: reworded, ClusterID: "theirs", History: "other"}, noMismatch},
		{helloResponse{Err: protocol.ErrUnsupportedVersion, ClusterID: "ours/1"}, noMismatch},
	} {
		err := rejectionOf(hello{ClusterID: "ours", History: "h"}, c.response)
		var failures joinFailures
		failures.add(err, false)
		if mismatchOf(err) != c.want || !errors.Is(err, c.response.Err) || (failures.recoveryErr != nil) != (c.want == otherRecovery) {
			t.Errorf("%+v: kind %d, %+v", c.response, mismatchOf(err), failures)
		}
	}
}

// behindOneName returns the options of three controllers whose only bootstrap server leads each to itself first.
func behindOneName(t *testing.T, network *memoryNetwork) []Options {
	opts := clusterOptions(t, network, 3)
	for i := range opts {
		opts[i].Voters = []Voter{{-1, "all:1"}}
		addresses := []string{opts[i].Address, opts[(i+1)%3].Address, opts[(i+2)%3].Address}
		opts[i].Resolve = func(context.Context, string) []string { return addresses }
	}
	return opts
}

func TestStandaloneNodesThatKnowEachOtherFoundOneCluster(t *testing.T) {
	network := &memoryNetwork{}
	opts := behindOneName(t, network)
	for i, o := range opts {
		opts[i].InitialVoters = []Voter{{o.NodeID, o.Address}}
	}
	awaitVoters(t, 3, openAll(t, network, opts)...)
}

func TestNodeWithoutPermissionFoundsNoCluster(t *testing.T) {
	network := &memoryNetwork{}
	joining := clusterOptions(t, network, 1)[0]
	joining.JoinOnly = true
	for _, o := range []Options{joining, behindOneName(t, network)[1]} {
		node := network.node(o.Address)
		defer node.Close()
		o.Network = node
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := Open(ctx, o); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("node %d: %v", o.NodeID, err)
		}
	}
	if _, err := Open(t.Context(), joining); err == nil || !strings.Contains(err.Error(), foundingAdvice) {
		t.Errorf("without a network: %v", err)
	}
}
