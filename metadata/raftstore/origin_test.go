package raftstore

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// continuing returns the options of three voters with copies of one log. Node 2 has the newest, which ends at newestCopy.
func continuing(t *testing.T, network *memoryNetwork) []Options {
	opts := clusterOptions(t, network, 3)
	for i, at := range []Position{{Epoch: 40, End: 90_000}, newestCopy, {Epoch: 41, End: 69_999}} {
		opts[i].ContinuesLog, opts[i].Controller.SessionTimeout = true, time.Hour
		opts[i].Inherited = func() (*Inherited, error) {
			return &Inherited{Epoch: at.Epoch, End: at.End, Voters: []int32{1, 2, 3}}, nil
		}
		opts[i].Initial = func() ([]metadata.Record, error) {
			return []metadata.Record{&metadata.BrokerRecord{Broker: metadata.Broker{ID: 7, Epoch: 60_000}}}, nil
		}
	}
	return opts
}

var newestCopy = Position{Epoch: 41, End: 70_000}

// Nothing that a running broker holds goes back, and the origin outlives restarts and snapshots.
func TestClusterContinuesTheInheritedLog(t *testing.T) {
	network := &memoryNetwork{}
	opts := continuing(t, network)
	for round := range 2 {
		stores := openAll(t, network, opts)
		for _, s := range stores {
			if m := s.Image(); m.Version() < newestCopy.End || m.ControllerEpoch() < newestCopy.Epoch {
				t.Errorf("round %d: node %d has version %d and controller epoch %d", round, s.opts.NodeID, m.Version(), m.ControllerEpoch())
			}
			if origin := s.Origin(); origin == nil || *origin != newestCopy {
				t.Errorf("round %d: node %d has the origin %v", round, s.opts.NodeID, origin)
			}
		}
		testkit.Eventually(t, "a heartbeat with the old broker epoch to be accepted", func() bool {
			beat, err := stores[0].Heartbeat(t.Context(), metadata.BrokerHeartbeat{ID: 7, Epoch: 60_000, ImageVersion: newestCopy.End - 1})
			return err == nil && beat.IsCaughtUp && !beat.IsFenced
		})
		for _, s := range stores {
			testkit.Eventually(t, "the image to have more than the first snapshot", func() bool { return s.Image().Version() > newestCopy.End })
			if round == 0 {
				if err := s.Raft().Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, s := range stores {
			stopNode(s)
		}
	}
}

// A broker can distinguish a controller that waits for the others from one whose cluster exists, and asking does not make it a member.
func TestAskShowsWhetherTheClusterExists(t *testing.T) {
	network := &memoryNetwork{}
	opts := continuing(t, network)
	client := network.node("broker:1")
	defer client.Close()
	ask := func() (Peer, error) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return Ask(ctx, client, opts[0].Address, 7)
	}
	opened := make(chan error, 1)
	go func() {
		_, err := openNode(t, network, opts[0])
		opened <- err
	}()
	var peer Peer
	testkit.Eventually(t, "the first node to respond", func() bool {
		var err error
		peer, err = ask()
		return err == nil
	})
	if want := (Peer{ClusterID: opts[0].ClusterID, Importing: true}); peer != want {
		t.Errorf("alone it says %+v", peer)
	}
	others := openAll(t, network, opts[1:])
	if err := <-opened; err != nil {
		t.Fatal(err)
	}
	peer, err := ask()
	if err != nil || !peer.InCluster || peer.Importing || peer.Origin == nil || *peer.Origin != newestCopy {
		t.Errorf("in the cluster it says %+v, %v", peer, err)
	}
	if q := others[0].LocalQuorum(); len(q.Observers) > 0 {
		t.Errorf("observers: %v", q.Observers)
	}
}

// A broker gets the snapshot before the entry that makes it a member. If it stops in between, it must be able to start.
func TestBrokerStartsWithOnlyTheSnapshotOfASingleController(t *testing.T) {
	network := &memoryNetwork{}
	only := clusterOptions(t, network, 1)[0]
	only.ContinuesLog = true
	only.Inherited = func() (*Inherited, error) { return &Inherited{Epoch: 1, End: 100}, nil }
	s := openAll(t, network, []Options{only})[0]
	broker := &Store{raft: s.raft, links: s.links, opts: Options{NodeID: 7, DirectoryID: protocol.NewUUID()}}
	if err := broker.checkMembership(broker.serverID()); err != nil {
		t.Error(err)
	}
	broker.opts.DirectoryID = only.DirectoryID
	if broker.checkMembership(broker.serverID()) == nil {
		t.Error("a broker may use the store of another node")
	}
}
