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

// clampGroupOffsets asks all coordinators to move committed offsets that lie beyond the end of a restored log back to that end. Otherwise the
// groups would skip the new records that get these offsets.
//
// If the undelete failed afterwards, and a later one recovered more records, the groups would process those records twice. So
// clampGroupOffsets first checks that the controller would accept the command, and sends an empty request to see that all coordinators
// respond.
func (s *Service) clampGroupOffsets(ctx context.Context, command metadata.UndeleteTopic, ends adminapi.LogEnds) error {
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

// findUncovered checks that the leader of every partition of __consumer_offsets and __share_group_state has reported that it has lowered
// the groups of that partition. It returns the reason for the first partition without such a report, or "" if there is none.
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

// lowerGroups lowers the offsets of the groups that this broker coordinates. It fails if this broker's metadata does not show the deletion
// of the topic yet, because the broker would still accept commits that raise the offsets again.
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
