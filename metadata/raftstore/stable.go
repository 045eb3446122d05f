package raftstore

import (
	"fmt"
	"runtime"

	"github.com/hashicorp/raft"
)

// failureReportingStableStore is a stable store that reports failed writes. Raft panics when it cannot write the term. To prevent the
// panic, SetUint64 ends the calling goroutine instead of returning, and no further command is decided.
type failureReportingStableStore struct {
	raft.StableStore
	failed func(error)
	err    error // the error from writing the term
}

// Set implements raft.StableStore.
func (s *failureReportingStableStore) Set(key, value []byte) error {
	err := s.StableStore.Set(key, value)
	if err != nil {
		s.failed(err)
	}
	return err
}

// SetUint64 implements raft.StableStore.
func (s *failureReportingStableStore) SetUint64(key []byte, value uint64) error {
	err := s.StableStore.SetUint64(key, value)
	if err != nil {
		s.failed(err)
		if string(key) == string(currentTermKey) {
			s.err = err
			runtime.Goexit()
		}
	}
	return err
}

// currentTermKey is Raft's key for the current term.
var currentTermKey = []byte("CurrentTerm")

// newRaft is raft.NewRaft with a stable store that reports failures.
func newRaft(config *raft.Config, machine raft.FSM, logs raft.LogStore, stable *failureReportingStableStore, snapshots raft.SnapshotStore, transport raft.Transport) (*raft.Raft, error) {
	var (
		node *raft.Raft
		err  error
		done = make(chan struct{})
	)
	go func() { // in its own goroutine, because SetUint64 calls runtime.Goexit if the term cannot be written
		defer close(done)
		defer func() {
			if p := recover(); p != nil { // an entry of the log cannot be read
				err = fmt.Errorf("start Raft: %v", p)
			}
		}()
		node, err = raft.NewRaft(config, machine, logs, stable, snapshots, transport)
	}()
	<-done
	if node == nil && err == nil {
		err = stable.err
	}
	return node, err
}
