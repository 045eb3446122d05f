package zkstore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// failedDirsPath is the znode under which a broker reports to the controller that a data directory or a single log has
// failed. The controller then resends LeaderAndIsr, and the broker's response lists the replicas that it cannot serve.
const failedDirsPath = "/log_dir_event_notification"

type failedDirNode struct {
	Version int   `json:"version"`
	Broker  int32 `json:"broker"`
	Event   int   `json:"event"`
}

// reportLogFailures notifies the controller if this broker has failed directories or replicas that were not reported yet, or if
// replicas are back in service. The latter matters because an Apache Kafka controller does not elect a replica that was
// offline when the controller last checked.
func (s *Store) reportLogFailures(ctx context.Context, h *metadata.BrokerHeartbeat) error {
	count, reported := int32(len(h.OfflineDirs)), s.reportedFailedReplicas.Load()
	isNew := func(tp protocol.TopicPartition) bool { return reported == nil || !slices.Contains(*reported, tp) }
	if count <= s.reportedFailedDirs.Load() && !slices.ContainsFunc(h.FailedReplicas, isNew) && h.RecoveredReplicas <= s.reportedRecoveries.Load() {
		s.reportedFailedReplicas.Store(&h.FailedReplicas) // forget recovered replicas, so that a second failure is reported
		return nil
	}
	report := s.creation(failedDirsPath+"/log_dir_event_", encode(&failedDirNode{Version: 1, Broker: s.opts.NodeID, Event: 1}))
	report.Flags = zk.FlagSequence
	err := s.retryOnConnectionLoss(ctx, func(session *session) error {
		_, err := session.multi(report)
		return err
	})
	if err == nil {
		s.reportedFailedDirs.Store(max(count, s.reportedFailedDirs.Load()))
		s.reportedFailedReplicas.Store(&h.FailedReplicas)
		s.reportedRecoveries.Store(h.RecoveredReplicas)
	}
	return err
}

// handleFailedDirReports runs on the controller and handles the brokers' reports under failedDirsPath. The caller must hold mu.
func (s *Store) handleFailedDirReports() error {
	names, err := s.session.children(failedDirsPath)
	for _, name := range names {
		path := failedDirsPath + "/" + name
		data, _, failed := s.session.get(path)
		var node failedDirNode
		if failed == nil && json.Unmarshal(data, &node) == nil {
			if d := s.updaters[node.Broker]; d != nil {
				d.cancel()
				delete(s.updaters, node.Broker) // reconcileUpdaters starts a new updater, which resends the full state
			} else if node.Broker == s.opts.NodeID {
				failed = s.leaveISRsOfFailedLogs()
			}
		}
		if failed == nil {
			failed = s.deleteAsController(path)
		}
		err = errors.Join(err, failed)
	}
	s.reconcileUpdaters()
	return err
}

// leaveISRsOfFailedLogs removes this broker from the ISRs of partitions whose logs it cannot serve.
func (s *Store) leaveISRsOfFailedLogs() error {
	if s.applyReplicaCommands == nil {
		return nil
	}
	if err := s.catchUp(); err != nil {
		return err
	}
	image := s.Image()
	commands := metadata.Diff(metadata.EmptyImage(), image).ReplicaCommands(s.opts.NodeID)
	var failed []protocol.TopicPartition
	for i, err := range s.applyReplicaCommands(image, commands) {
		if errors.Is(err, protocol.ErrKafkaStorageError) {
			failed = append(failed, commands[i].TopicPartition)
		}
	}
	return s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
		return c.LeaveISRs(m, s.opts.NodeID, failed), nil
	})
}
