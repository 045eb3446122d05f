package raftstore

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// logFencingChanges logs which other brokers a decision has fenced or unfenced, one line for each. The wording matters:
// alerts written for Apache Kafka's controller match "Fencing broker".
//
//nolint:sloglint // Apache Kafka's lines, which alerts and scripts match.
func (s *Store) logFencingChanges(before, after *metadata.Image) {
	for _, b := range after.Brokers() {
		was := before.Broker(b.ID)
		s.logDemotion(was, b)
		if was == nil || was.Fenced == b.Fenced || b.ID == s.opts.NodeID {
			continue
		}
		if !b.Fenced {
			s.opts.Logger.Info(fmt.Sprintf("Unfencing broker %d because it serves clients", b.ID), "partitionsWithoutLeader", countLeaderless(after))
			continue
		}
		moved, lost := leadershipsLost(before, after, b.ID)
		switch {
		case b.Epoch != was.Epoch:
			s.opts.Logger.Warn(fmt.Sprintf("Fencing broker %d because it exited without a shutdown and starts again", b.ID), "newLeaders", moved, "withoutLeader", lost)
		case b.InControlledShutdown: // its partitions have other leaders already
			s.opts.Logger.Info(fmt.Sprintf("Fencing broker %d because it shuts down", b.ID), "withoutLeader", lost)
		case b.Demotion != nil:
			s.opts.Logger.Warn(fmt.Sprintf("Fencing broker %d because its metadata stays behind", b.ID), "newLeaders", moved, "withoutLeader", lost)
		case s.controller.IsReportedGone(before, was):
			s.opts.Logger.Warn(fmt.Sprintf("Fencing broker %d because another broker has not reached it for a session timeout", b.ID),
				"newLeaders", moved, "withoutLeader", lost)
		case s.controller.IsFencedEarly(b.ID):
			s.opts.Logger.Warn(fmt.Sprintf("Fencing broker %d because it has closed its connections and refuses new ones", b.ID),
				"newLeaders", moved, "withoutLeader", lost)
		default:
			s.opts.Logger.Warn(fmt.Sprintf("Fencing broker %d because its session has timed out", b.ID),
				"lastHeard", s.controller.LastHeard(b.ID).UTC().Format(time.RFC3339), "newLeaders", moved, "withoutLeader", lost)
		}
	}
}

// logDemotion logs the beginning or the end of a demotion. was is nil for a new broker.
func (s *Store) logDemotion(was, b *metadata.Broker) {
	switch {
	case was == nil || was.Demotion == b.Demotion:
	case b.Demotion != nil:
		s.opts.Logger.Warn("demoting a broker that makes no progress", "broker", b.ID, "reason", b.Demotion.Describe(s.now()))
	case !b.Fenced:
		s.opts.Logger.Info("a demoted broker gets its roles back", "broker", b.ID)
	}
}

// leadershipsLost compares two images and counts the partitions whose leadership the broker lost between them. The result
// moved counts those that now have another leader, and the result lost those that now have none.
func leadershipsLost(before, after *metadata.Image, broker int32) (moved, lost int) {
	for t := range before.Topics() {
		now := after.TopicByID(t.ID)
		for i, p := range t.Partitions {
			switch {
			case p.Leader != broker || now == nil || i >= len(now.Partitions):
			case now.Partitions[i].Leader == metadata.NoLeader:
				lost++
			case now.Partitions[i].Leader != broker:
				moved++
			}
		}
	}
	return moved, lost
}

// countLeaderless counts the partitions without a leader.
func countLeaderless(m *metadata.Image) (n int) {
	for t := range m.Topics() {
		for _, p := range t.Partitions {
			if p.Leader == metadata.NoLeader {
				n++
			}
		}
	}
	return n
}
