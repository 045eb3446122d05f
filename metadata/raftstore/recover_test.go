package raftstore

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore/internal/storage"
	"github.com/barnabas-broker/barnabas/protocol"
)

// openOffline opens the store of a node that does not run.
func openOffline(t *testing.T, dir string) *Stopped {
	t.Helper()
	s, err := OpenStopped(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Two of three nodes are lost: the third goes on with what it has, and the others come back without
// their old metadata.
func TestRecoverFromOneNode(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	stores := openAll(t, network, opts)
	registerAll(t, stores)
	created, err := stores[0].CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "before", Partitions: 1, ReplicationFactor: 3}}})
	if err != nil || created[0].Err != nil {
		t.Fatal(err, created)
	}
	if _, err := OpenStopped(opts[2].Dir); err == nil || !strings.Contains(err.Error(), "another process") {
		t.Errorf("the store of a running node was opened: %v", err)
	}
	for _, s := range stores {
		stopNode(s)
	}

	s := openOffline(t, opts[2].Dir)
	if s.NodeID != 3 || len(s.Voters) != 3 || s.Image.Topic("before") == nil || s.Newest.IsZero() {
		t.Errorf("node %d, voters %v, %v, newest %v", s.NodeID, s.Voters, s.Image.Topic("before"), s.Newest)
	}
	index := s.Index
	if _, err := s.Recover(); err != nil {
		t.Fatal(err)
	}
	s.Close()
	s = openOffline(t, opts[2].Dir)
	if s.Index != index || len(s.Voters) != 1 || s.Image.Topic("before") == nil || s.Image.Recovery().IsZero() {
		t.Errorf("after the recovery: entry %d of %d, voters %v, recovery %v", s.Index, index, s.Voters, s.Image.Recovery())
	}
	if p := s.Image.Topic("before").Partition(0); p.LeaderEpoch < recoveryMargin || p.Leader != 3 || len(p.ISR) != 1 || p.ISR[0] != 3 {
		t.Errorf("the partition is %+v: this node does not lead it, or in an epoch that the lost nodes may have used", p)
	}
	if s.Image.IsAlive(1) || s.Image.IsAlive(2) || !s.Image.IsAlive(3) {
		t.Errorf("lost brokers are taken for alive: %v", s.Image.Brokers())
	}
	s.Close()

	third, err := openNode(t, network, opts[2])
	if err != nil {
		t.Fatal(err)
	}
	create(t, third, "after", 1)

	// The first has its old metadata.
	if s, err := openNode(t, network, opts[0]); err == nil {
		t.Errorf("node %d was taken in with its old metadata", s.opts.NodeID)
	} else if !strings.Contains(err.Error(), "recovered on another node") || !strings.Contains(err.Error(), "--rejoin") {
		t.Error(err)
	}
	if err := Discard(opts[0].Dir); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(opts[0].Dir, "*.log")); len(left) > 0 || !Exists(env.OS{}, opts[0].Dir) {
		t.Errorf("left: %v", left)
	}
	first, err := openNode(t, network, opts[0])
	if err != nil {
		t.Fatal(err)
	}
	// The second has a new disk.
	opts[1].Dir, opts[1].DirectoryID = t.TempDir(), protocol.NewUUID()
	second, err := openNode(t, network, opts[1])
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*Store{first, second, third} {
		testkit.Eventually(t, "three voters", func() bool { return len(s.Quorum().Voters) == 3 })
		if s.Image().Topic("before") == nil || s.Image().Topic("after") == nil {
			t.Errorf("node %d does not have all topics", s.opts.NodeID)
		}
	}

	// All of them start again as one cluster.
	for _, s := range []*Store{first, second, third} {
		stopNode(s)
	}
	for _, s := range openAll(t, network, opts) {
		testkit.Eventually(t, "the cluster to have all topics", func() bool { return s.Image().Topic("after") != nil })
	}
}

// A node stops while it rejoins a recovered cluster: when it has only the term, or only the snapshot of the single voter.
func TestInterruptedRejoinContinues(t *testing.T) {
	for _, received := range []string{"term", "snapshot"} {
		t.Run(received, func(t *testing.T) {
			network := &memoryNetwork{}
			opts := clusterOptions(t, network, 2)
			for _, s := range openAll(t, network, opts) {
				stopNode(s)
			}
			recovered := openOffline(t, opts[0].Dir)
			_, err := recovered.Recover()
			check(t, err)
			history, err := recovered.log.Get(historyKey)
			check(t, err)
			check(t, recovered.Close())

			check(t, Discard(opts[1].Dir))
			files, err := storage.Open(log.OS{}, opts[1].Dir, defaultSegmentBytes)
			check(t, err)
			check(t, files.Set(historyKey, history)) // it comes with the connection
			check(t, files.SetUint64(currentTermKey, recovered.Term))
			if received == "snapshot" {
				snapshots, err := storage.OpenSnapshots(files, hclog.NewNullLogger())
				check(t, err)
				_, transport := raft.NewInmemTransport("")
				voters := raft.Configuration{Servers: []raft.Server{recovered.self}}
				sink, err := snapshots.Create(raft.SnapshotVersionMax, recovered.Index, recovered.Term, voters, 1, transport)
				check(t, err)
				check(t, (&snapshot{image: recovered.machine.image}).Persist(sink))
			}
			check(t, files.Close())
			for _, s := range openAll(t, network, opts) {
				testkit.Eventually(t, "two voters", func() bool { return len(s.Quorum().Voters) == 2 })
			}
		})
	}
}
