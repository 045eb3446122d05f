package raftstore

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/stall"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata/raftstore/internal/storage"
	"github.com/hashicorp/raft"
)

// Raft logs most errors of its storage and goes on, and it panics when it cannot write the term or read a committed entry. The
// wrappers in this file make each of them a fatal error of the store. Where Raft would panic, they end the calling goroutine
// instead of returning, so the node takes no further part in the quorum, and exits with a message.

// IsDamage reports whether an error of [Open], [OpenStopped] or [Store.Failed] means that a file of the store is damaged, or
// that the disk cannot read it.
func IsDamage(err error) bool { return storage.IsDamage(err) || errors.Is(err, syscall.EIO) }

// withRepair adds the commands that repair a damaged store to its error. It returns other errors unchanged.
func (s *Store) withRepair(err error) error {
	if errors.Is(err, storage.ErrPartlyDiscarded) {
		return fmt.Errorf("%w. Run %s", err, undoCommand(s.opts.Dir))
	}
	if !IsDamage(err) {
		return err
	}
	dir := filepath.ToSlash(filepath.Dir(s.opts.Dir))
	if !s.knowsOtherVoters() {
		return fmt.Errorf("%w. Restore the node from a disk snapshot, or run %s to see how much of the metadata can be kept",
			err, suggest.Command("barnabas cluster recover %s", dir))
	}
	return fmt.Errorf("%w. If a majority of the controllers is healthy, run %s and start this node again: "+
		"it keeps its partitions, and gets the metadata from them", err, suggest.Command("barnabas cluster recover %s --rejoin --execute", dir))
}

// failWrite reports a failed write.
func (s *Store) failWrite(err error) {
	s.reportFatal(fmt.Errorf("the metadata log in %s cannot be written: %w", s.opts.Dir, err))
}

// failRead reports damage or a failed read.
func (s *Store) failRead(err error) { s.reportFatal(s.withRepair(err)) }

// failureReportingLog is a log store that reports its failures, and times its writes.
type failureReportingLog struct {
	*storage.Log
	failWrite, failRead func(error)
	writes              *stall.Operations
	count               func(entries int)
}

// GetLog implements raft.LogStore.
func (l failureReportingLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.Log.GetLog(index, entry)
	isExpected := errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, os.ErrClosed)
	if err != nil && !isExpected {
		l.failRead(err)
		runtime.Goexit()
	}
	return err
}

// StoreLog implements raft.LogStore.
func (l failureReportingLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l failureReportingLog) StoreLogs(entries []*raft.Log) error {
	end := l.writes.Begin()
	defer end()
	l.count(len(entries))
	return l.reportWrite(l.Log.StoreLogs(entries))
}

// DeleteRange implements raft.LogStore.
func (l failureReportingLog) DeleteRange(from, to uint64) error {
	end := l.writes.Begin()
	defer end()
	return l.reportWrite(l.Log.DeleteRange(from, to))
}

func (l failureReportingLog) reportWrite(err error) error {
	if err != nil && !errors.Is(err, os.ErrClosed) {
		l.failWrite(err)
	}
	return err
}

// failureReportingSnapshots is a snapshot store that reports damage. A leader that cannot send its snapshot must make way
// for one that can.
type failureReportingSnapshots struct {
	raft.SnapshotStore
	failed func(error)
}

// List implements raft.SnapshotStore.
func (s failureReportingSnapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.SnapshotStore.List()
	if IsDamage(err) {
		s.failed(err)
	}
	return list, err
}

// Open implements raft.SnapshotStore.
func (s failureReportingSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := s.SnapshotStore.Open(id)
	if IsDamage(err) {
		s.failed(err)
	}
	return meta, content, err
}

// failureReportingStableStore is a stable store that reports failed writes, and times all writes.
type failureReportingStableStore struct {
	raft.StableStore
	failed func(error)
	writes *stall.Operations
}

// Set implements raft.StableStore.
func (s failureReportingStableStore) Set(key, value []byte) error {
	end := s.writes.Begin()
	defer end()
	err := s.StableStore.Set(key, value)
	if err != nil {
		s.failed(err)
	}
	return err
}

// SetUint64 implements raft.StableStore.
func (s failureReportingStableStore) SetUint64(key []byte, value uint64) error {
	end := s.writes.Begin()
	defer end()
	err := s.StableStore.SetUint64(key, value)
	if err != nil {
		s.failed(err)
		if string(key) == string(currentTermKey) {
			runtime.Goexit()
		}
	}
	return err
}

// currentTermKey is Raft's key for the current term.
var currentTermKey = []byte("CurrentTerm")

// errStorageFailed is the error of newRaft if a wrapper has reported the cause, and has ended the goroutine.
var errStorageFailed = errors.New("start Raft: its storage has failed")

// newRaft is raft.NewRaft for the wrappers above.
func newRaft(config *raft.Config, machine raft.FSM, logs raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore,
	transport raft.Transport) (node *raft.Raft, err error) {
	err = errStorageFailed
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if p := recover(); p != nil { // the log does not continue the snapshot
				err = fmt.Errorf("start Raft: %v", p)
			}
		}()
		node, err = raft.NewRaft(config, machine, logs, stable, snapshots, transport)
	}()
	<-done
	return node, err
}
