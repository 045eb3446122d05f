package raftstore

import (
	"context"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// readBarrier is the input of readBarrierCommand.
type readBarrier struct {
	HasCommitted bool // the leader fills this in
}

// completeOnLeader implements leaderInput. Only a new entry proves that this node still leads: after a pause, Raft's VerifyLeader
// would count responses to heartbeats from before the pause.
func (b *readBarrier) completeOnLeader(ctx context.Context, s *Store) (done func()) {
	b.HasCommitted = s.isAlone() || s.commitBarrier(ctx)
	return func() {}
}

var readBarrierCommand = &command[readBarrier, noResult]{number: 36, isRepeatable: true,
	decide: func(_ *decider, _ *image, _ int64, in readBarrier) (records, noResult, error) {
		if !in.HasCommitted {
			return nil, noResult{}, protocol.ErrNotController // the caller tries again until its deadline
		}
		return nil, noResult{}, nil
	}}

// ReadLeaderEpochs implements metadata.LeaderEpochReader.
func (s *Store) ReadLeaderEpochs(ctx context.Context, partitions []metadata.Leadership) ([]int32, error) {
	if err := s.CatchUp(ctx); err != nil {
		return nil, err
	}
	return s.Image().LeaderEpochs(partitions), nil
}
