package raftstore

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/stall"
)

// brokenStable fails all writes of numbers after some.
type brokenStable struct {
	raft.StableStore
	left int
}

func (s *brokenStable) SetUint64(key []byte, value uint64) error {
	s.left--
	if s.left < 0 {
		return errDisk
	}
	return s.StableStore.SetUint64(key, value)
}

// A term that cannot be written is reported, at a start and later, and does not end the process.
func TestFailedWriteOfTermIsReported(t *testing.T) {
	for left := range 3 {
		config := raft.DefaultConfig()
		config.LocalID, config.LogOutput = "1", io.Discard
		config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = 10*time.Millisecond, 10*time.Millisecond, 10*time.Millisecond
		logs, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		address, transport := raft.NewInmemTransport("local")
		voters := raft.Configuration{Servers: []raft.Server{{ID: "1", Address: address}}}
		if err := raft.BootstrapCluster(config, logs, logs, snapshots, transport, voters); err != nil {
			t.Fatal(err)
		}
		reported := make(chan error, 9)
		stable := &failureReportingStableStore{StableStore: &brokenStable{logs, left}, failed: func(err error) { reported <- err },
			writes: new(stall.Operations)}
		node, err := newRaft(config, nil, logs, stable, snapshots, transport)
		if left == 0 != errors.Is(err, errStorageFailed) {
			t.Fatalf("after %d writes: %v", left, err)
		}
		if err := <-reported; !errors.Is(err, errDisk) {
			t.Errorf("reported %v", err)
		}
		if node != nil {
			if err := node.Shutdown().Error(); err != nil {
				t.Error(err)
			}
		}
	}
}
