package undelete

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// lowerTries is how often an undelete asks the coordinators. They may be loading, or still be moving the offsets of the deleted topic.
const lowerTries = 3

// lowerAllGroups has all coordinators lower their groups. It first checks that the controller would agree and that all of them respond,
// because a lowered group repeats work if the lost records come back after all.
func (s *Service) lowerAllGroups(ctx context.Context, command metadata.UndeleteTopic, ends adminapi.LogEnds) error {
	command.ValidateOnly = true
	if err := s.Store.UndeleteTopic(ctx, command); err != nil {
		return err
	}
	if err := s.askCoordinators(ctx, adminapi.KeptEnds{}); err != nil {
		return err
	}
	return s.askCoordinators(ctx, adminapi.KeptEnds{Ends: ends, DeletedMs: command.DeletedMs})
}

func (s *Service) askCoordinators(ctx context.Context, question adminapi.KeptEnds) error {
	for try := 1; ; try++ {
		reports := askBrokers(ctx, s, adminapi.LowerKeptPositions, s.lowerGroups, question)
		problem := findUncovered(s.Store.Image(), reports)
		if problem == "" {
			return nil
		}
		if try == lowerTries || pace.Sleep(ctx, checkInterval) != nil {
			return protocol.Errorf(protocol.ErrInvalidRequest,
				"The topic stays deleted, because groups beyond its end would skip new records. Run the command again when this has ended: %s", problem)
		}
	}
}

// findUncovered says why the groups of a partition of the internal topics have not been lowered by its leader, or returns "".
func findUncovered(image *metadata.Image, reports map[int32]adminapi.Coverage) string {
	for _, t := range []*metadata.Topic{image.Topic(metadata.OffsetsTopic), image.Topic(metadata.ShareStateTopic)} {
		if t == nil {
			continue
		}
		for n, p := range t.Partitions {
			report := reports[p.Leader]
			covered := report.Offsets
			if t.Name == metadata.ShareStateTopic {
				covered = report.ShareStates
			}
			if !slices.Contains(covered, int32(n)) {
				return cmp.Or(report.Problem, fmt.Sprintf("%s-%d has no active coordinator, or its broker has an older version.", t.Name, n))
			}
		}
	}
	return ""
}

// lowerGroups fails while this broker has not applied the deletion, because it would still take commits.
func (s *Service) lowerGroups(ctx context.Context, _ adminapi.Filter, in adminapi.KeptEnds) (adminapi.Coverage, error) {
	isCurrent := func(id protocol.UUID) bool {
		d := s.Positions.Image().DeletedTopic(id)
		return d != nil && d.DeletedMs == in.DeletedMs
	}
	for text := range in.Ends {
		if id, err := parseID(text); err != nil || !isCurrent(id) {
			return adminapi.Coverage{}, protocol.Errorf(protocol.ErrUnknownTopicID, "No deleted topic has this id.")
		}
	}
	_, covered, err := s.Positions.Lower(ctx, in.Ends, isCurrent)
	if err != nil {
		covered.Problem = fmt.Sprintf("broker %d reports %v", s.NodeID, err)
	}
	return covered, nil
}
