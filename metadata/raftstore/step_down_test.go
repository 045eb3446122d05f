package raftstore

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// openObservedCluster opens three voters that report the stall in stalls, by node id.
func openObservedCluster(t *testing.T) (stores []*Store, stalls *[4]atomic.Int64) {
	network, stalls := &memoryNetwork{}, new([4]atomic.Int64)
	opts := clusterOptions(t, network, 3)
	for i := range opts {
		opts[i].NoSync, opts[i].HeartbeatTimeout = true, 500*time.Millisecond
		opts[i].Progress = func() metadata.Progress {
			return metadata.Progress{Stall: time.Duration(stalls[i+1].Load()), StalledDir: "/data"}
		}
	}
	return openAll(t, network, opts), stalls
}

func TestLeaderWithAHangingDataDiskStepsDown(t *testing.T) {
	t.Parallel()
	stores, stalls := openObservedCluster(t)
	sick, others := leaderOf(t, stores)
	stalls[sick.opts.NodeID].Store(int64(time.Minute))
	testkit.Eventually(t, "another leader to name the fault", func() bool {
		checkup, err := others[0].Checkup(t.Context())
		isNamed := slices.ContainsFunc(checkup.VoterFaults, func(f metadata.VoterFault) bool {
			return f.ID == sick.opts.NodeID && f.Cause == metadata.CauseStalledDisk
		})
		return err == nil && isNamed && len(checkup.VoterFaults) == 1 && others[0].Image().ControllerID() != sick.opts.NodeID
	})
}

func TestLeaderStaysIfAllDisksHang(t *testing.T) {
	t.Parallel()
	stores, stalls := openObservedCluster(t)
	leader, _ := leaderOf(t, stores)
	for i := range stalls {
		stalls[i].Store(int64(time.Minute))
	}
	testkit.Eventually(t, "the reports of all voters", func() bool {
		_, others := leader.voters.observe(leader.opts.NodeID)
		return len(others) == 2
	})
	leader.checkLeadership(&stepDowns{})
	if leader.isAbstaining() {
		t.Error("the leader steps down, although no voter does better")
	}
}

func TestStaleNodeForwardsNoChangeOfAClient(t *testing.T) {
	t.Parallel()
	stores, _ := openObservedCluster(t)
	_, others := leaderOf(t, stores)
	others[0].isStale.Store(true)
	if _, err := others[0].CreateACLs(t.Context(), nil); !errors.Is(err, protocol.ErrNotController) {
		t.Errorf("CreateACLs has returned %v", err)
	}
}

// A leader that is cut off keeps its role for a moment, in which a successor may commit.
func TestCatchUpDoesNotBelieveALeaderWithoutAMajority(t *testing.T) {
	leader, others := leaderOf(t, openCluster(t))
	if err := leader.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, s := range others {
		stopNode(s)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if leader.CatchUp(ctx) == nil {
		t.Error("the leader takes its metadata for the newest")
	}
}

func TestCheckupFailsWithoutAMajority(t *testing.T) {
	t.Parallel()
	stores, _ := openObservedCluster(t)
	leader, others := leaderOf(t, stores)
	for _, s := range others {
		stopNode(s)
	}
	leader.proof.last.Store(nil)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := leader.Checkup(ctx); err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("the checkup has returned %v", err)
	}
}

// slowNetwork finishes a handshake after some time. The other node then accepts every hello.
type slowNetwork struct {
	Network
	handshake time.Duration
	attempts  atomic.Int32
}

func (n *slowNetwork) Dial(ctx context.Context, _ string) (net.Conn, error) {
	n.attempts.Add(1)
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(n.handshake):
	}
	ours, theirs := net.Pipe()
	go func() {
		if readMessage(theirs, maxHelloBytes, new(hello)) == nil {
			writeMessage(theirs, &helloResponse{Name: "other"})
		}
	}()
	return ours, nil
}

func TestStarvedNodeFinishesItsHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &slowNetwork{handshake: 7 * time.Second}
		l := newLinks(network)
		l.dialTimeout, l.greeting = 2*time.Second, func() helloResponse { return helloResponse{} }
		defer l.close()
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			conn, err := l.takeConn(ctx, callTarget{address: "other:1"})
			cancel()
			if err != nil {
				continue
			}
			conn.Close()
			if attempts := network.attempts.Load(); attempts != 3 {
				t.Errorf("%d attempts, want those of 2, 4 and 8 s", attempts)
			}
			return
		}
		t.Error("no connection for callers that each wait for a second")
	})
}
