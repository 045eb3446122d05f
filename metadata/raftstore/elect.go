package raftstore

import (
	"context"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ElectLeaders implements metadata.Store. It waits for the elections that need a hand-over.
func (s *Store) ElectLeaders(ctx context.Context, c metadata.ElectLeaders) ([]metadata.PartitionResult, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	results, err := electLeadersCommand.run(ctx, s, c)
	before, hasWaited := s.Image(), false
	for i := range results {
		if r := &results[i]; errors.Is(r.Err, controller.ErrHandingOver) {
			r.Err = s.awaitPreferredLeader(ctx, r.TopicPartition, before.Partition(r.TopicPartition))
			hasWaited = true
		}
	}
	if hasWaited {
		s.awaitOtherBrokers(ctx)
	}
	return results, err
}

// awaitPreferredLeader waits for the end of the leadership that is handed over, and returns the result of the election.
func (s *Store) awaitPreferredLeader(ctx context.Context, tp protocol.TopicPartition, before *metadata.Partition) error {
	for {
		m := s.Image()
		switch p := m.Partition(tp); {
		case p == nil || before == nil:
			return protocol.ErrUnknownTopicOrPartition
		case p.Leader == p.Replicas[0]:
			return nil
		case p.LeaderEpoch != before.LeaderEpoch || !p.InISR(p.Replicas[0]):
			return protocol.ErrPreferredLeaderNotAvailable
		}
		if err := s.machine.waitForVersion(ctx, m.Version()+1); err != nil {
			return err
		}
	}
}

// awaitOtherBrokers waits, for a limited time, until all live brokers have this node's image. See command.isClientChange.
func (s *Store) awaitOtherBrokers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for pace.Sleep(ctx, leaderRetryInterval) == nil {
		found, err := s.Checkup(ctx)
		if err != nil || !slices.ContainsFunc(found.Unapplied, s.Image().IsAlive) {
			return
		}
	}
}
