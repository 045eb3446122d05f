package raftstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// recentCommit is how long a commit proves that the controller makes progress. So checkups cause at most one write in that time.
const recentCommit = time.Second

// commitProof commits entries for checkups and linearizable reads.
type commitProof struct {
	last     atomic.Pointer[time.Time] // when this node last committed an entry as the leader
	barrier  singleflight.Group        // a barrier on a hanging disk blocks one goroutine, and not one for each checkup
	barriers atomic.Int64              // how many have begun
}

func (p *commitProof) note() { p.last.Store(new(time.Now())) }

// checkup is the input of checkupCommand.
type checkup struct {
	Version int64 // of the image of the node that asks
	// The leader fills these in.
	HasCommitted bool
	VoterFaults  []metadata.VoterFault
}

// completeOnLeader implements leaderInput.
func (c *checkup) completeOnLeader(ctx context.Context, s *Store) (done func()) {
	c.HasCommitted = s.proveCommit(ctx)
	c.VoterFaults = s.voters.faults(s.opts.NodeID)
	return func() {}
}

var checkupCommand = &command[checkup, metadata.Checkup]{number: 32,
	decide: func(c *decider, m *image, _ int64, in checkup) (records, metadata.Checkup, error) {
		if !in.HasCommitted {
			return nil, metadata.Checkup{}, protocol.ErrNotController // the caller tries again until its deadline
		}
		return nil, metadata.Checkup{VoterFaults: in.VoterFaults, Unapplied: c.Unapplied(m, in.Version), SlowBrokers: c.SlowBrokers(m)}, nil
	}}

// proveCommit reports whether this node has just committed an entry. If it has not, it commits one that changes nothing.
func (s *Store) proveCommit(ctx context.Context) bool {
	if last := s.proof.last.Load(); last != nil && time.Since(*last) < recentCommit {
		return true
	}
	return s.commitBarrier(ctx)
}

// commitBarrier reports whether this node has committed an entry that it has proposed after the call began.
func (s *Store) commitBarrier(ctx context.Context) bool {
	earlier := s.proof.barriers.Load()
	commit := func() (any, error) {
		number := s.proof.barriers.Add(1)
		err := s.await(s.raft.Barrier(0))
		if err == nil {
			s.proof.note()
		}
		return number, err
	}
	for {
		select {
		case <-ctx.Done():
			return false
		case result := <-s.proof.barrier.DoChan("", commit):
			if result.Val.(int64) > earlier {
				return result.Err == nil
			}
		}
	}
}

// Checkup implements metadata.CheckedStore. It is not supported without Options.Progress.
func (s *Store) Checkup(ctx context.Context) (metadata.Checkup, error) {
	if s.opts.Progress == nil {
		return metadata.Checkup{}, errors.ErrUnsupported
	}
	return checkupCommand.run(ctx, s, checkup{Version: s.Image().Version()})
}

// IsStale implements metadata.CheckedStore.
func (s *Store) IsStale() bool { return s.isStale.Load() }
