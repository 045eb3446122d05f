package raftstore

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/progress"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Raft's leader proves its quorum on connections that it opens, and sends its heartbeats also while its disk hangs. So Raft alone
// keeps a leader that can commit nothing, or that no broker can call. The voters therefore ping each other about once a second, and
// exchange their [metadata.Progress]. The pings serve four purposes:
//
//   - The leader diagnoses itself, and steps down if it has a fault; see step_down.go.
//   - The leader names the faults of the other voters in a checkup.
//   - A voter that another cannot reach parks connections there, and so stays a member; see parked_conns.go.
//   - A node that Raft no longer informs learns who leads, so that the heartbeats of its broker still arrive. For that, a node
//     without a vote pings too, while it knows no leader or its disk is slow to write.

// ping is a ping, and also its reply.
type ping struct {
	Progress metadata.Progress
	LeadsIn  uint64 // the term in which the sender leads, or 0
}

// voterTable has what this node knows of the voters from pings.
type voterTable struct {
	limits progress.Limits

	mu     sync.Mutex
	own    progress.History
	voters map[raft.ServerID]*voterState // the other voters
}

type voterState struct {
	address      raft.ServerAddress
	history      progress.History
	leadsIn      uint64
	isPinged     bool      // a ping is under way
	failingSince time.Time // the beginning of the first ping that has had no reply; zero after a reply
}

// ownProgress returns the report of this node: Options.Progress, with the writes of the store and the voters that do not reply.
func (s *Store) ownProgress() metadata.Progress {
	report := s.opts.Progress()
	s.addOwnStall(&report)
	t := &s.voters
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, v := range t.voters {
		if !v.failingSince.IsZero() {
			node, _ := parseServerID(id)
			report.Unreachable = append(report.Unreachable, metadata.FailingPeer{ID: node, For: time.Since(v.failingSince)})
		}
	}
	slices.SortFunc(report.Unreachable, func(a, b metadata.FailingPeer) int { return cmp.Compare(a.ID, b.ID) })
	return report
}

// addOwnStall adds the writes of the store to a report on the data directories.
func (s *Store) addOwnStall(report *metadata.Progress) {
	if age := s.writes.Oldest(); age > report.Stall && report.Stall < s.voters.limits.Overdue {
		report.Stall, report.StalledDir = age, s.opts.Dir
	}
}

func (s *Store) ownPing() ping {
	p := ping{Progress: s.ownProgress()}
	if s.IsLeader() && !s.isAbstaining() {
		p.LeadsIn = s.raft.CurrentTerm()
	}
	return p
}

// watchVoters pings the voters and checks this node's right to lead, until the store closes.
func (s *Store) watchVoters() {
	ticker := time.NewTicker(s.voters.limits.Suspect())
	defer ticker.Stop()
	var steps stepDowns
	for {
		select {
		case <-s.closing:
			return
		case <-ticker.C:
		}
		own := s.ownPing()
		others, votes := s.otherVoters()
		if !votes {
			ticker.Reset(pace.Coarse(s.voters.limits.Suspect()))
		}
		if !votes && s.leaderAddress() != "" && own.Progress.Stall < s.voters.limits.Suspect() {
			others = nil
		}
		for _, server := range s.voters.beginRound(own.Progress, others) {
			s.wg.Go(func() { s.pingVoter(server, own) })
		}
		s.checkLeadership(&steps)
	}
}

// otherVoters returns the voters except this node, and whether this node votes.
func (s *Store) otherVoters() (others []raft.Server, votes bool) {
	for _, server := range s.servers() {
		switch {
		case server.Suffrage != raft.Voter:
		case server.ID == s.serverID():
			votes = true
		default:
			others = append(others, server)
		}
	}
	return others, votes
}

// beginRound notes this node's own report, forgets all but the given voters, and returns those to which no ping is under way.
func (t *voterTable) beginRound(own metadata.Progress, voters []raft.Server) (idle []raft.Server) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.own.Note(t.limits, own, true, now)
	before := t.voters
	t.voters = make(map[raft.ServerID]*voterState, len(voters))
	for _, server := range voters {
		v := cmp.Or(before[server.ID], &voterState{})
		t.voters[server.ID], v.address = v, server.Address
		if v.isPinged {
			continue
		}
		v.isPinged, v.failingSince = true, cmp.Or(v.failingSince, now)
		idle = append(idle, server)
	}
	return idle
}

// pingVoter sends one ping to a voter's own address.
func (s *Store) pingVoter(server raft.Server, own ping) {
	ctx, cancel := context.WithTimeout(s.links.ctx, s.opts.RequestTimeout)
	defer cancel()
	reply, err := s.links.callDirectly(ctx, callTarget{server.Address, heartbeatLane}, pingProcedure, appendValue(nil, reflect.ValueOf(&own).Elem()))
	var theirs ping
	if err == nil && reply.Err == nil && decodeValue(reply.Body, &theirs) == nil {
		s.voters.note(server.ID, theirs)
	}
	t := &s.voters
	t.mu.Lock()
	defer t.mu.Unlock()
	if v := t.voters[server.ID]; v != nil {
		v.isPinged = false
		if err == nil {
			v.failingSince = time.Time{}
		}
	}
}

// servePing notes the report of another node, and replies with that of this one.
func servePing(_ context.Context, s *Store, from string, body []byte) ([]byte, error) {
	if s.opts.Progress == nil {
		return nil, protocol.ErrUnsupportedVersion
	}
	var theirs ping
	if err := decodeValue(body, &theirs); err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	s.voters.note(raft.ServerID(from), theirs)
	own := s.ownPing()
	return appendValue(nil, reflect.ValueOf(&own).Elem()), nil
}

func (t *voterTable) note(from raft.ServerID, p ping) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if v := t.voters[from]; v != nil {
		v.history.Note(t.limits, p.Progress, true, time.Now())
		v.leadsIn = p.LeadsIn
	}
}

// observe returns the observations of this node, and of the other voters that have reported recently, ascending by id.
func (t *voterTable) observe(self int32) (own progress.Node, others []progress.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	own, _ = t.own.Node(t.limits, self, now)
	for id, v := range t.voters {
		number, _ := parseServerID(id)
		if node, ok := v.history.Node(t.limits, number, now); ok {
			others = append(others, node)
		}
	}
	slices.SortFunc(others, func(a, b progress.Node) int { return cmp.Compare(a.ID, b.ID) })
	return own, others
}

// faults diagnoses each voter that has reported recently, this node included.
func (t *voterTable) faults(self int32) (found []metadata.VoterFault) {
	own, others := t.observe(self)
	all := append(others, own)
	slices.SortFunc(all, func(a, b progress.Node) int { return cmp.Compare(a.ID, b.ID) })
	for i, node := range all {
		if fault := t.limits.Diagnose(node, slices.Concat(all[:i], all[i+1:]), time.Now()); fault != nil {
			found = append(found, metadata.VoterFault{ID: node.ID, Fault: *fault})
		}
	}
	return found
}

// isFailing reports whether a voter has not replied to this node's pings for a while.
func (t *voterTable) isFailing(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := t.voters[raft.ServerID(name)]
	return v != nil && !v.failingSince.IsZero() && time.Since(v.failingSince) >= t.limits.Suspect()
}

// unableToCall returns the addresses of the voters that run, and report that this node has not replied to them for a while.
func (t *voterTable) unableToCall(self int32) (addresses []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, v := range t.voters {
		if node, ok := v.history.Node(t.limits, 0, time.Now()); ok && node.FailingFor(self) >= t.limits.Suspect()/2 {
			_, hostPort := splitAddress(v.address)
			addresses = append(addresses, hostPort)
		}
	}
	return addresses
}

// reportedLeader returns the voter that has recently claimed to lead in the highest term, and that term. It is 0 if none has.
func (t *voterTable) reportedLeader() (address raft.ServerAddress, term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for v := range maps.Values(t.voters) {
		if _, isRecent := v.history.Node(t.limits, 0, time.Now()); isRecent && v.leadsIn > term {
			address, term = v.address, v.leadsIn
		}
	}
	return address, term
}
