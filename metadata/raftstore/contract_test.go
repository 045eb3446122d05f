package raftstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

func controllerOptions(o metadatatest.Options) controller.Options {
	return controller.Options{DefaultPartitions: o.DefaultPartitions, DefaultReplicationFactor: o.DefaultReplicationFactor,
		Schema: o.Schema, Features: o.Features}
}

func TestStoreKeepsItsContract(t *testing.T) {
	metadatatest.Run(t, func(t *testing.T, o metadatatest.Options) metadata.Store {
		s, err := raftstore.Open(context.Background(), raftstore.Options{Dir: t.TempDir(), NodeID: o.NodeID, DirectoryID: protocol.NewUUID(),
			Controller: controllerOptions(o)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return s
	})
}

// A node that does not lead keeps the same contract: it asks the one that does.
func TestFollowerKeepsTheContract(t *testing.T) {
	metadatatest.Run(t, func(t *testing.T, o metadatatest.Options) metadata.Store {
		return raftstore.OpenFollower(t, func(opts *raftstore.Options) {
			opts.Controller, opts.HeartbeatTimeout = controllerOptions(o), 500*time.Millisecond // less, and a busy machine loses its leader
		})
	})
}
