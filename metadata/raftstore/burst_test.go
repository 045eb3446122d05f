package raftstore

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// countingNetwork counts the connections that a node opens. Each takes a while, as with TLS.
type countingNetwork struct {
	*memoryNode
	dials, underWay, mostAtOnce atomic.Int32
}

func (n *countingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.dials.Add(1)
	n.mostAtOnce.Store(max(n.mostAtOnce.Load(), n.underWay.Add(1)))
	defer n.underWay.Add(-1)
	time.Sleep(time.Millisecond)
	return n.memoryNode.Dial(ctx, address)
}

// holdDecisions blocks the deciding goroutine, as the creation of many logs does, until the returned function is called.
func holdDecisions(s *Store) (release func()) {
	gate := make(chan struct{})
	go s.run(context.Background(), false, func(*decider, *image, int64) (records, error) {
		<-gate
		return nil, nil
	})
	synctest.Wait()
	return func() { close(gate) }
}

func TestBurstOfChangesOpensFewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stores []*Store
		t.Cleanup(func() { // Raft leaves timers and idle connections behind, and the bubble waits for them
			time.Sleep(time.Minute)
			for _, s := range stores {
				s.network.CloseStreams()
			}
		})
		stores = openCluster(t)
		registerAll(t, stores)
		leader, rest := leaderOf(t, stores)
		follower := rest[0]
		heartbeat := metadata.BrokerHeartbeat{ID: follower.opts.NodeID, Epoch: leader.Image().Broker(follower.opts.NodeID).Epoch}
		if _, err := follower.Heartbeat(t.Context(), heartbeat); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		network := &countingNetwork{memoryNode: follower.opts.Network.(*memoryNode)}
		follower.links.network = network

		const changes = 300
		release := holdDecisions(leader)
		var burst sync.WaitGroup
		for i := range changes {
			burst.Go(func() { create(t, follower, fmt.Sprint("topic-", i), 1) })
		}
		time.Sleep(time.Second)
		before := network.dials.Load()
		burst.Go(func() {
			if _, err := follower.Heartbeat(t.Context(), heartbeat); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		if network.dials.Load() > before {
			t.Error("the changes have taken the connection of the heartbeats")
		}
		release()
		burst.Wait()
		if dials, atOnce := network.dials.Load(), network.mostAtOnce.Load(); dials > 20 || atOnce > 1 {
			t.Errorf("%d changes have opened %d connections, up to %d at once", changes, dials, atOnce)
		}
	})
}

func TestCommandsOfNodesGoBeforeChangesOfClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // the timers of the closed store
		s := open(t, testOptions(t, t.TempDir()))
		release := holdDecisions(s)
		var order []bool // only the deciding goroutine appends
		var waiting sync.WaitGroup
		for _, isClientChange := range append(slices.Repeat([]bool{true}, 1000), false) {
			waiting.Go(func() {
				s.run(t.Context(), isClientChange, func(*decider, *image, int64) (records, error) {
					order = append(order, isClientChange)
					return nil, nil
				})
			})
			synctest.Wait()
		}
		release()
		waiting.Wait()
		if place := slices.Index(order, false); place != 0 {
			t.Errorf("the node's command has waited for %d changes", place)
		}
	})
}
