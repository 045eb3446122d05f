package raftstore

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A follower does not know the progress of the others. With its view from before the election, tools would blame the healthy voters.
func TestQuorumIsDescribedByTheNextLeaderIfTheFirstHangs(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	for i := range opts {
		opts[i].RequestTimeout = time.Minute
	}
	leader, rest := leaderOf(t, openAll(t, network, opts))
	if err := rest[0].CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	hanging := network.node(leader.opts.Address) // accepts no connection
	leader.links.close()
	testkit.Eventually(t, "the idle connections to end", func() bool {
		rest[0].links.mu.Lock()
		defer rest[0].links.mu.Unlock()
		for _, c := range rest[0].links.poolLocked(callTarget{address: rest[0].leaderAddress()}).idle {
			if c.isReusable() {
				return false
			}
		}
		return true
	})
	described := make(chan metadata.Quorum)
	go func() { described <- rest[0].Quorum() }()
	if err := leader.raft.Shutdown().Error(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the next leader", func() bool {
		id := rest[0].LocalQuorum().LeaderID
		return id >= 0 && id != leader.opts.NodeID
	})
	hanging.Close()
	if q := <-described; q.LeaderID == leader.opts.NodeID {
		t.Errorf("the node that hangs is the leader in %+v", q)
	}
}
