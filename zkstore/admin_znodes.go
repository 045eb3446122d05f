package zkstore

import (
	"slices"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Tools of Kafka 2.8 and older send requests to the controller by creating these znodes. The controller deletes a znode
// when its request is complete.
const (
	preferredElectionPath = "/admin/preferred_replica_election"
	reassignPath          = "/admin/reassign_partitions"
)

type partitionsNode struct {
	Version    int              `json:"version"`
	Partitions []partitionEntry `json:"partitions"`
}

type partitionEntry struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas,omitempty"` // only in reassignments
}

// readPartitions reads and watches one of the znodes above. stat is nil if the znode does not exist. A malformed znode is
// treated as listing no partitions.
func (s *Store) readPartitions(path string) (entries []partitionEntry, stat *zk.Stat, err error) {
	data, stat, err := s.session.getOrWatch(path)
	if err != nil || stat == nil {
		return nil, nil, err
	}
	var node partitionsNode
	if err := decode(path, data, &node); err != nil {
		s.logger.Error("the controller cannot parse a request that an admin tool wrote to ZooKeeper", "err", err)
		return nil, stat, nil
	}
	return node.Partitions, stat, nil
}

// deleteAsController deletes a znode unless another controller has taken over.
func (s *Store) deleteAsController(path string) error {
	err := (&transaction{store: s, steps: []step{deletionOf(path)}}).commit()
	if err == zk.ErrNoNode { //nolint:errorlint // only the bare error is a success
		return nil
	}
	return err
}

// runRequestedElections runs the preferred leader elections that a tool has requested in preferredElectionPath.
func (s *Store) runRequestedElections() error {
	for {
		entries, stat, err := s.readPartitions(preferredElectionPath)
		if err != nil || stat == nil {
			return err
		}
		in := metadata.ElectLeaders{Type: metadata.ElectPreferred}
		for _, e := range entries {
			in.Partitions = append(in.Partitions, protocol.TopicPartition{Topic: e.Topic, Partition: e.Partition})
		}
		err = s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
			records, results, err := c.ElectLeaders(m, in)
			for _, r := range results {
				if r.Err != nil && r.Err != protocol.ErrElectionNotNeeded { //nolint:errorlint // only the bare code is meant
					s.logger.Warn("a preferred leader cannot be elected", "partition", r.TopicPartition.String(), "err", r.Err)
				}
			}
			return records, err
		})
		if err != nil {
			return err
		}
		if err := s.deleteAsController(preferredElectionPath); err != nil {
			return err
		}
	}
}

// runRequestedReassignments starts the reassignments that a tool has requested in reassignPath. It removes completed ones from that
// znode, and deletes the znode when all are complete.
func (s *Store) runRequestedReassignments() error {
	for {
		entries, stat, err := s.readPartitions(reassignPath)
		if err != nil || stat == nil {
			s.reassignmentMzxid = 0
			return err
		}
		if s.reassignmentMzxid != stat.Mzxid {
			if err := s.beginReassignments(entries); err != nil {
				return err
			}
			s.reassignmentMzxid = stat.Mzxid
		}
		image := s.Image()
		left := slices.DeleteFunc(slices.Clone(entries), func(e partitionEntry) bool {
			p := image.Topic(e.Topic).Partition(e.Partition)
			return p == nil || !p.IsReassigning()
		})
		switch {
		case len(left) == len(entries) && len(left) > 0:
			return nil // Store.publish triggers another check when partitions change
		case len(left) == 0:
			err = s.deleteAsController(reassignPath)
		default: // drop completed reassignments, or the next controller would redo them and undo later changes
			err = s.rewriteReassignmentZnode(left, stat.Version)
		}
		if err != nil {
			return err
		}
	}
}

// rewriteReassignmentZnode rewrites the reassignment znode so that it lists only the given reassignments, which are still in progress.
func (s *Store) rewriteReassignmentZnode(left []partitionEntry, version int32) error {
	t := &transaction{store: s}
	t.set(reassignPath, encode(&partitionsNode{Version: 1, Partitions: left}), version)
	if err := t.commit(); err != nil {
		return err
	}
	_, stat, err := s.session.getOrWatch(reassignPath)
	if stat != nil {
		s.reassignmentMzxid = stat.Mzxid
	}
	return err
}

func (s *Store) beginReassignments(entries []partitionEntry) error {
	return s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
		var in metadata.AlterReassignments
		for _, e := range entries {
			p := m.Topic(e.Topic).Partition(e.Partition)
			if p != nil && !p.IsReassigning() && slices.Equal(p.Replicas, e.Replicas) {
				continue // done by an earlier controller
			}
			in.Reassignments = append(in.Reassignments, metadata.Reassignment{TopicPartition: protocol.TopicPartition{Topic: e.Topic, Partition: e.Partition},
				Replicas: append([]int32{}, e.Replicas...)}) // copied, because a nil list would cancel the reassignment
		}
		// The tool gets no error, and takes the removal of its entry for success. So a move to a broker that is down must begin too.
		records, results := c.ReassignWithAbsent(m, in, controller.AnyAbsentBroker)
		for _, r := range results {
			if r.Err != nil {
				s.logger.Warn("a partition reassignment that an admin tool requested cannot be started", "partition", r.TopicPartition.String(), "err", r.Err)
			}
		}
		return records, nil
	})
}

// electPreferredLeaders elects preferred leaders for brokers that lead too few of their preferred partitions. It also elects leaders for
// leaderless partitions in topics that allow unclean elections. The caller must hold mu.
func (s *Store) electPreferredLeaders() error {
	if !s.isController.Load() {
		return nil
	}
	err := s.electUnclean()
	if err != nil || s.opts.NoRebalance {
		return err
	}
	return s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
		partitions := imbalancedBrokers(m, s.opts.ImbalancePercentage)
		if len(partitions) == 0 {
			return nil, nil
		}
		records, _, err := c.ElectLeaders(m, metadata.ElectLeaders{Type: metadata.ElectPreferred, Partitions: partitions})
		return records, err
	})
}

// electUnclean elects leaders for leaderless partitions in topics that allow unclean elections.
func (s *Store) electUnclean() error {
	if err := s.catchUp(); err != nil {
		return err
	}
	for more := true; more; {
		err := s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) (records []metadata.Record, _ error) {
			records, more = c.ElectUnclean(m)
			return records, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// imbalancedBrokers finds the live brokers for which more than the given percentage of their preferred partitions are led by other
// brokers. It returns the partitions that these brokers can take back now.
func imbalancedBrokers(m *metadata.Image, percentage int) (all []protocol.TopicPartition) {
	// Both maps are keyed by preferred leader. The first counts its preferred partitions, and the second lists those of
	// them that it does not lead.
	preferred, led := map[int32]int{}, map[int32][]protocol.TopicPartition{}
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			first := p.Replicas[0]
			preferred[first]++
			if p.Leader != first {
				led[first] = append(led[first], protocol.TopicPartition{Topic: t.Name, Partition: int32(i)})
			}
		}
	}
	for broker, partitions := range led {
		if !m.IsAlive(broker) || len(partitions)*100 <= percentage*preferred[broker] {
			continue
		}
		for _, tp := range partitions {
			if p := m.Partition(tp); p.InISR(broker) && !p.IsReassigning() {
				all = append(all, tp)
			}
		}
	}
	return all
}

// firstBalance is how long after its election a controller balances leaders for the first time.
const firstBalance = 5 * time.Second
