package raftstore

import (
	"errors"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A leader repeats a request whose response was late. A follower of hashicorp/raft 1.7.3 then looks for the previous entry only
// in its log. If that entry is in its snapshot, the follower rejects the request, and gets a snapshot that it does not need.
// Installing that takes its image back to an older version. So the requests of the leader pass the filter in this file.

// filteringTransport gives Raft the requests that have passed [Store.filterRequests].
type filteringTransport struct {
	*retryingTransport
	requests  chan raft.RPC
	isStalled func() bool
}

// errStalled rejects the requests of Raft while a write is overdue. Each would keep its connection and its goroutine until the disk
// returns, and the leader sends a new one after each timeout.
var errStalled = errors.New("this node's disk does not finish a write")

// isStalled reports whether a write of the store is overdue.
func (s *Store) isStalled() bool { return s.writes.Oldest() >= s.voters.limits.Overdue }

// SetHeartbeatHandler implements raft.Transport. Raft handles heartbeats outside its main goroutine, and stores a new term there.
func (t filteringTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if t.isStalled() {
			rpc.Respond(nil, errStalled)
			return
		}
		handle(rpc)
	})
}

// Consumer implements raft.Transport.
func (t filteringTransport) Consumer() <-chan raft.RPC { return t.requests }

// filterRequests passes the requests of other nodes on to Raft, until the store closes.
func (s *Store) filterRequests(t filteringTransport) {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.NetworkTransport.Consumer():
		case <-s.closing:
			return
		}
		switch request := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			skipCompactedEntries(request, s.log.CompactedIndex())
		case *raft.InstallSnapshotRequest:
			if s.log.Contains(request.LastLogIndex, request.LastLogTerm) {
				go s.skipSnapshot(rpc, request) // ends with its connection
				continue
			}
		}
		t.passOn(rpc, s.closing)
	}
}

// passOn waits until Raft takes a request, or rejects it once a write is overdue.
func (t filteringTransport) passOn(rpc raft.RPC, closing <-chan struct{}) {
	for !t.isStalled() {
		select {
		case t.requests <- rpc:
			return
		case <-closing:
			return
		case <-time.After(time.Second):
		}
	}
	rpc.Respond(nil, errStalled)
}

// skipCompactedEntries changes a request that begins at or below compacted, the last index that is only in the snapshot. Those
// entries are committed, so every leader has the same ones, and they need no check.
func skipCompactedEntries(request *raft.AppendEntriesRequest, compacted uint64) {
	if compacted == 0 || request.PrevLogEntry > compacted {
		return
	}
	request.Entries = slices.DeleteFunc(request.Entries, func(entry *raft.Log) bool { return entry.Index <= compacted })
	request.PrevLogEntry, request.PrevLogTerm = 0, 0
	// The request proves nothing about later entries of this node.
	request.LeaderCommitIndex = min(request.LeaderCommitIndex, compacted+uint64(len(request.Entries)))
}

// skipSnapshot acknowledges a snapshot whose entries this node has already.
func (s *Store) skipSnapshot(rpc raft.RPC, request *raft.InstallSnapshotRequest) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	term := s.raft.CurrentTerm()
	if err == nil && request.Term > term {
		err = errors.New("no heartbeat of this term has arrived yet")
	}
	header := raft.RPCHeader{ProtocolVersion: request.ProtocolVersion}
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: header, Term: term, Success: request.Term == term}, err)
}
