package raftstore

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// A follower has joined by a snapshot. The leader then repeats the snapshot and the first append, as after late responses.
func TestFollowerAcceptsRepeatedRequestsAfterASnapshot(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 2)
	opts[0].Voters = opts[0].Voters[:1]
	opts[0].RequestTimeout = time.Minute
	opts[1].Votes = false
	leader, err := openNode(t, network, opts[0])
	check(t, err)
	register(t, leader)
	var content bytes.Buffer
	check(t, (&snapshot{image: leader.Image()}).write(&content))
	check(t, leader.snapshotAndKeep(0))
	index, term := leader.log.CompactedIndex(), leader.raft.CurrentTerm()
	follower, err := openNode(t, network, opts[1])
	check(t, err)
	create(t, leader, "later", 1)
	testkit.Eventually(t, "the follower to have the topic", func() bool { return follower.Image().Topic("later") != nil })

	id, address := follower.serverID(), follower.transport.LocalAddr()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.serverID()), Addr: []byte(leader.transport.LocalAddr())}
	first := &raft.Log{}
	check(t, leader.log.GetLog(index+1, first))
	var appended raft.AppendEntriesResponse
	check(t, leader.network.AppendEntries(id, address, &raft.AppendEntriesRequest{RPCHeader: header, Term: term,
		PrevLogEntry: index, PrevLogTerm: term, Entries: []*raft.Log{first}}, &appended))
	if !appended.Success {
		t.Error("the repeated append is rejected")
	}
	var installed raft.InstallSnapshotResponse
	check(t, leader.network.InstallSnapshot(id, address, &raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: raft.SnapshotVersionMax,
		Term: term, LastLogIndex: index, LastLogTerm: term, Size: int64(content.Len()),
		Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: leader.servers()})}, &installed, &content))
	if !installed.Success || follower.Image().Topic("later") == nil || !follower.log.Contains(index+1, term) {
		t.Errorf("the repeated snapshot is rejected, or has taken the follower back: %+v", installed)
	}
}
