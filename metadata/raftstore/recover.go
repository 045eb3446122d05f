package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore/internal/storage"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/hashicorp/raft"
)

// ErrNotMember is the error of [OpenStopped] for a node that has not joined its cluster, or has left it.
var ErrNotMember = errors.New("cannot determine which node the directory belongs to: the stored metadata does not list it as a member of the quorum")

// Stopped is the store of a node that is not running. It is for recovering the metadata after most voters were lost.
type Stopped struct {
	NodeID int32
	Voters []int32 // according to this node's last Raft configuration
	// Term and Index identify the newest entry. Among several nodes, the one with the highest term, and then the highest
	// index, has the newest metadata.
	Term, Index uint64
	Newest      time.Time // when the newest entry was made; zero if that is not known
	Image       *metadata.Image
	// Damage is why the entries after Index cannot be read, or nil if the log ends there. LostEntries counts them.
	Damage      error
	LostEntries uint64

	self      raft.Server
	machine   *stateMachine
	log       *storage.Log
	snapshots *storage.Snapshots
}

// OpenStopped opens the store in dir, the directory called [DirName]. It fails while the node runs. If no part of the
// metadata can be read, [IsDamage] is true for the error.
func OpenStopped(dir string) (*Stopped, error) {
	if !Exists(log.OS{}, dir) {
		return nil, fmt.Errorf("there is no metadata in %s", dir)
	}
	entries, err := storage.Open(log.OS{}, dir, defaultSegmentBytes)
	if err != nil {
		return nil, err
	}
	s := &Stopped{log: entries, machine: newStoppedMachine()}
	s.snapshots, err = storage.OpenSnapshots(entries, newRaftLogger(slog.New(slog.DiscardHandler), new(atomic.Bool)))
	if err == nil {
		err = s.read()
	}
	if entries.Rejoins() && entries.IsEmpty() {
		err = fmt.Errorf("%w. Its metadata was discarded; %s brings it back", err, undoCommand(dir))
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close closes the store.
func (s *Stopped) Close() error { return s.log.Close() }

// newStoppedMachine returns a state machine without keys. Its errors are read from [stateMachine.err].
func newStoppedMachine() *stateMachine { return newMachine(metadata.EmptyImage(), func(error) {}) }

// read restores the newest snapshot, applies the log entries after it, and finds out which node the store belongs to.
func (s *Stopped) read() error {
	var servers []raft.Server
	list, err := s.snapshots.List()
	if err != nil {
		return err
	}
	if len(list) > 0 {
		meta, content, err := s.snapshots.Open(list[0].ID)
		if err != nil {
			return err
		}
		if err := s.machine.Restore(content); err != nil {
			return err
		}
		s.Term, s.Index, servers = meta.Term, meta.Index, meta.Configuration.Servers
	}
	s.Damage = s.log.Scan(s.Index+1, func(entry *raft.Log) {
		switch entry.Type {
		case raft.LogConfiguration:
			servers = raft.DecodeConfiguration(entry.Data).Servers
		case raft.LogCommand:
			s.machine.Apply(entry)
		}
		s.Term, s.Index, s.Newest = entry.Term, entry.Index, entry.AppendedAt
	})
	if err := s.machine.err(); err != nil {
		return err
	}
	s.Image = s.machine.image
	if s.Damage != nil {
		if !IsDamage(s.Damage) || s.Image.ClusterID() == "" {
			return s.Damage
		}
		last, err := s.log.LastIndex()
		if err != nil {
			return err
		}
		s.LostEntries = max(last, s.Index+1) - s.Index
	}
	s.NodeID = -1
	for _, server := range servers {
		node, directory := parseServerID(server.ID)
		if directory == s.log.DirectoryID() {
			s.NodeID, s.self = node, server
		}
		if server.Suffrage == raft.Voter {
			s.Voters = append(s.Voters, node)
		}
	}
	if s.NodeID < 0 {
		return cmp.Or(s.Damage, ErrNotMember)
	}
	return nil
}

// HasVote reports whether the node is a voter, which [Stopped.Recover] needs.
func (s *Stopped) HasVote() bool { return s.self.Suffrage == raft.Voter }

// Recover makes this node the only voter, with all the metadata that it has. The other nodes must join the cluster again. On
// any of them that still has its old metadata, [Discard] must be called first. If the log is damaged, its segments are kept
// in a directory whose path is returned.
func (s *Stopped) Recover() (saved string, err error) {
	if !s.HasVote() {
		return "", fmt.Errorf("node %d has no vote, so it cannot keep the metadata alone", s.NodeID)
	}
	machine := &recoveredMachine{s.machine, s.NodeID}
	recovered, err := machine.Snapshot()
	if err != nil {
		return "", err
	}
	_, transport := raft.NewInmemTransport(s.self.Address)
	voters := raft.Configuration{Servers: []raft.Server{s.self}}
	sink, err := s.snapshots.Create(raft.SnapshotVersionMax, s.Index, s.Term, voters, s.Index, transport)
	if err != nil {
		return "", err
	}
	if err := recovered.Persist(sink); err != nil {
		return "", err
	}
	if s.Damage != nil {
		return s.log.DiscardEntries()
	}
	return "", s.log.DeleteRange(1, s.Index)
}

// recoveredMachine wraps the state machine so that its snapshot contains the changes that a recovery requires.
type recoveredMachine struct {
	*stateMachine
	node int32 // the surviving node
}

// recoveryMargin is added to counters that must never go back. The lost nodes may have advanced them further than this copy
// shows: partition logs may contain the higher leader epochs, and producers may hold the higher ids.
const recoveryMargin = 1000

// Snapshot implements raft.FSM.
func (m *recoveredMachine) Snapshot() (raft.FSMSnapshot, error) {
	draft := metadata.NewDraft(metadata.EmptyImage())
	apply := func(r metadata.Record) error {
		switch r := r.(type) {
		case *metadata.BrokerRecord:
			r.Fenced = r.Fenced || r.ID != m.node
		case *metadata.KeepTopicRecord: // a lost entry may have undeleted the topic, and its logs may have new records
			r.LocalExpiryMs = max(r.LocalExpiryMs, time.Now().Add(keptAfterRecovery).UnixMilli())
			r.ExpiryMs = max(r.ExpiryMs, r.LocalExpiryMs)
		case *metadata.PartitionsRecord:
			r.Partitions = slices.Clone(r.Partitions)
			for i, p := range r.Partitions {
				r.Partitions[i] = m.recoveredPartition(p)
			}
		}
		return draft.Apply(r)
	}
	for r := range m.image.Records() {
		if err := apply(r); err != nil {
			return nil, err
		}
	}
	for _, r := range []metadata.Record{
		&metadata.RecoveryRecord{ID: protocol.NewUUID()},
		&metadata.ControllerRecord{ID: m.image.ControllerID(), Epoch: m.image.ControllerEpoch() + recoveryMargin},
		&metadata.ProducerIDsRecord{Broker: metadata.NoLeader, Epoch: -1, Next: m.image.NextProducerID() + recoveryMargin*metadata.ProducerIDBlockSize},
	} {
		if err := apply(r); err != nil {
			return nil, err
		}
	}
	m.image, _ = draft.Finish(m.image.Version())
	return m.stateMachine.Snapshot()
}

// keptAfterRecovery is for how long a recovered cluster keeps its deleted topics.
const keptAfterRecovery = 30 * 24 * time.Hour

// recoveredPartition returns the state of a partition after the recovery. If the remaining node was in sync, it leads and is alone in
// the ISR. If the lost nodes stayed in the ISR, this node would be removed from the ISR when it registers again, and the
// records that it holds would be lost. No replica stays eligible: the lost nodes may have committed records since.
func (m *recoveredMachine) recoveredPartition(p *metadata.Partition) *metadata.Partition {
	next := *p
	next.LeaderEpoch += recoveryMargin
	next.PartitionEpoch += recoveryMargin
	next.Leader = metadata.NoLeader
	next.Eligible = nil
	if p.InISR(m.node) {
		next.Leader, next.ISR = m.node, []int32{m.node}
	}
	return &next
}

// Discard gives up the metadata of a stopped node, also if it is damaged. At its next start the node joins its cluster as a
// new member, and gets the metadata from there. It votes only when it has caught up. Until then the old files stay in a
// subdirectory of dir, the directory called [DirName].
func Discard(dir string) error { return storage.Discard(log.OS{}, dir) }

// UndoDiscard brings back the metadata that [Discard] has given up, unless the node has received its cluster's since.
func UndoDiscard(dir string) error {
	if !Exists(log.OS{}, dir) {
		return fmt.Errorf("there is no metadata in %s", dir)
	}
	return storage.UndoDiscard(log.OS{}, dir)
}

// undoCommand returns the command that calls UndoDiscard for the store in dir.
func undoCommand(dir string) string {
	return suggest.Command("barnabas cluster recover %s --undo-rejoin --execute", filepath.ToSlash(filepath.Dir(dir))).String()
}
