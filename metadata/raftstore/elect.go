package raftstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ElectLeaders implements metadata.Store. It waits for the elections that need a hand-over, or the ends of logs.
func (s *Store) ElectLeaders(ctx context.Context, c metadata.ElectLeaders) ([]metadata.PartitionResult, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	results, err := electLeadersCommand.run(ctx, s, c)
	s.repeatUncleanElections(ctx, results)
	before, hasWaited := s.Image(), false
	for i := range results {
		if r := &results[i]; c.Type == metadata.ElectPreferred && errors.Is(r.Err, controller.ErrHandingOver) {
			r.Err = s.awaitPreferredLeader(ctx, r.TopicPartition, before.Partition(r.TopicPartition))
			hasWaited = true
		}
	}
	if hasWaited {
		s.awaitOtherBrokers(ctx)
	}
	return results, err
}

// uncleanRetryInterval is short beside the interval of the heartbeats that an unclean election waits for.
const uncleanRetryInterval = 200 * time.Millisecond

// repeatUncleanElections repeats the elections that wait for the ends of logs, until each one has another result.
func (s *Store) repeatUncleanElections(ctx context.Context, results []metadata.PartitionResult) {
	for {
		var waiting []*metadata.PartitionResult
		c := metadata.ElectLeaders{Type: metadata.ElectUnclean}
		for i := range results {
			if r := &results[i]; errors.Is(r.Err, controller.ErrAwaitingLogEnds) {
				waiting, c.Partitions = append(waiting, r), append(c.Partitions, r.TopicPartition)
			}
		}
		if len(waiting) == 0 {
			return
		}
		var again []metadata.PartitionResult
		var err error = protocol.ErrRequestTimedOut
		if pace.Sleep(ctx, uncleanRetryInterval) == nil {
			again, err = electLeadersCommand.run(ctx, s, c)
		}
		for i, r := range waiting {
			r.Err = err
			if err == nil {
				r.Err = again[i].Err
			}
		}
	}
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
