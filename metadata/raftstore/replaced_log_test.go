package raftstore

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Another node has sent a snapshot, and this one was killed before it had removed the log that ends earlier.
func TestAKillWhileASnapshotReplacesTheLog(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	s := open(t, opts)
	register(t, s)
	create(t, s, "old", 1)
	image, servers, term := s.Image(), s.servers(), s.raft.CurrentTerm()
	s.Close()

	stopped := openOffline(t, opts.Dir)
	_, transport := raft.NewInmemTransport("local")
	sink, err := stopped.snapshots.Create(raft.SnapshotVersionMax, 1000, term, raft.Configuration{Servers: servers}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	if err := (&snapshot{image: image}).Persist(sink); err != nil {
		t.Fatal(err)
	}
	stopped.Close()

	s = open(t, opts)
	register(t, s)
	create(t, s, "new", 1)
	if s.Image().Topic("old") == nil {
		t.Error("the topic of the snapshot is gone")
	}
}
