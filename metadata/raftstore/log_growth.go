package raftstore

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// logGrowth counts the entries that were applied since the last snapshot of [Store.snapshotLoop].
//
// Raft limits its log by the number of entries, and reads many of them into memory at a start or for a follower. A client that
// adds and deletes large settings stays within the budget, but could make the log larger than the memory. So the log has a limit
// in bytes too.
type logGrowth struct {
	entries, bytes atomic.Int64
	grown          chan struct{} // has an element if the counts have grown since snapshotLoop last read them
}

func (g *logGrowth) add(logs []*raft.Log) {
	for _, log := range logs {
		g.bytes.Add(int64(len(log.Data)))
	}
	g.entries.Add(int64(len(logs)))
	select {
	case g.grown <- struct{}{}:
	default:
	}
}

// The growth of the log between two snapshots is an eighth of the budget, within these limits.
const (
	minSnapshotBytes = 1 << 20
	maxSnapshotBytes = 16 << 20
)

// snapshotLoop takes a snapshot whenever the log has grown by some bytes, until the store closes.
func (s *Store) snapshotLoop() {
	growth, limit := &s.machine.growth, int64(maxSnapshotBytes)
	if budget := int64(s.opts.Controller.Budget); budget > 0 {
		limit = min(max(budget/8, minSnapshotBytes), maxSnapshotBytes)
	}
	for {
		select {
		case <-s.closing:
			return
		case <-growth.grown:
		}
		entries, bytes := growth.entries.Load(), growth.bytes.Load()
		if bytes < limit {
			continue
		}
		err := s.snapshotAndKeep(uint64(entries))
		if err == nil {
			growth.entries.Add(-entries)
			growth.bytes.Add(-bytes)
			continue
		}
		select {
		case <-s.closing:
		case <-time.After(time.Second):
			s.opts.Logger.Warn("cannot write a snapshot of the metadata", "err", err)
		}
	}
}

// snapshotAndKeep takes a snapshot, and leaves at most the given number of entries in the log for followers that are behind.
func (s *Store) snapshotAndKeep(entries uint64) error {
	if err := s.setTrailingLogs(min(entries, s.trailingLogs())); err != nil {
		return err
	}
	failed := s.await(s.raft.Snapshot())
	if err := s.setTrailingLogs(s.trailingLogs()); err != nil {
		return err
	}
	if errors.Is(failed, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return failed
}

// trailingLogs returns how many small entries the log keeps after a snapshot.
func (s *Store) trailingLogs() uint64 {
	if s.isAlone() {
		return aloneTrailingLogs
	}
	return raft.DefaultConfig().TrailingLogs
}

func (s *Store) setTrailingLogs(entries uint64) error {
	reload := s.raft.ReloadableConfig()
	reload.TrailingLogs = entries
	return s.raft.ReloadConfig(reload)
}
