package raftstore

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/progress"
)

// A leader with a fault steps down by abstaining: for a while it sends no heartbeats and no entries, and asks for no votes. The
// others then elect a leader as after a crash. A transfer of the leadership would be faster, but it needs Raft's main goroutine,
// which may be the one that waits for the disk. To Raft, abstaining is a network that loses messages, so it is always safe.

var errAbstaining = errors.New("this node leaves the leadership to others")

// stepDowns has the recent attempts to step down. If no other voter can take over, this node is elected again, and then keeps
// the role for a time that doubles with each attempt.
type stepDowns struct {
	attempts  int
	notBefore time.Time
}

// isAbstaining reports whether this node must send no requests of Raft.
func (s *Store) isAbstaining() bool {
	until := s.abstainUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// checkLeadership makes a leader with a fault step down. It goes on abstaining while it cannot write its own log.
func (s *Store) checkLeadership(steps *stepDowns) {
	limits, now := s.voters.limits, time.Now()
	own, others := s.voters.observe(s.opts.NodeID)
	fault := limits.Diagnose(own, others, now)
	// The verdict on a broker also knows its load, and whether the cluster can spare it.
	self := s.Image().Broker(s.opts.NodeID)
	isExcused := fault.IsSlow() && self != nil && self.Demotion == nil
	if fault == nil || isExcused {
		steps.attempts = 0
		return
	}
	cannotCommit := s.writes.Oldest() >= limits.Overdue
	isDue := !now.Before(steps.notBefore) && hasSuccessor(limits, fault, others, len(s.voterIDs()))
	if !s.IsLeader() || (!cannotCommit && !isDue) {
		return
	}
	wasAbstaining := s.isAbstaining()
	until := now.Add(max(limits.Overdue, 4*s.opts.HeartbeatTimeout))
	s.abstainUntil.Store(&until)
	steps.attempts++
	steps.notBefore = until.Add(pace.Backoff{First: limits.Overdue, Max: 64 * limits.Overdue}.After(steps.attempts))
	if !wasAbstaining {
		s.opts.Logger.Warn("this node steps down as the active controller", "reason", fault.Describe(now))
	}
}

// hasSuccessor reports whether the voters can elect another leader. A node whose disk hangs may be unable to store its vote.
func hasSuccessor(limits progress.Limits, fault *metadata.Fault, others []progress.Node, voters int) bool {
	votes := len(slices.DeleteFunc(slices.Clone(others), func(n progress.Node) bool { return !limits.IsWorking(n) }))
	if fault.Cause != metadata.CauseStalledDisk {
		votes++
	}
	return votes > voters/2
}

// isOutOfReach reports whether most of the other voters that run cannot call this node. The silence of brokers then says nothing
// about them.
func (s *Store) isOutOfReach() bool {
	_, others := s.voters.observe(s.opts.NodeID)
	return 2*len(s.voters.unableToCall(s.opts.NodeID)) > len(others)
}

// RequestVote implements raft.Transport.
func (t *retryingTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.isAbstaining() {
		return errAbstaining
	}
	return t.NetworkTransport.RequestVote(id, target, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t *retryingTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress,
	args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.isAbstaining() {
		return errAbstaining
	}
	return t.NetworkTransport.RequestPreVote(id, target, args, resp)
}
