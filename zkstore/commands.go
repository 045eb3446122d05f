package zkstore

import (
	"cmp"
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// decisionRunner is Store.runAsController, Store.runAndAwaitDelivery or Store.runOnAnyBroker.
type decisionRunner func(context.Context, decision) error

// runDecision passes the function decide to the runner, and returns the result of the decision or the error of the whole
// command.
func runDecision[T any](ctx context.Context, run decisionRunner,
	decide func(*controller.Controller, *metadata.Image) ([]metadata.Record, T, error)) (T, error) {
	var result T
	err := run(ctx, func(c *controller.Controller, m *metadata.Image, _ int64) (records []metadata.Record, err error) {
		records, result, err = decide(c, m)
		return records, err
	})
	if err != nil {
		var none T
		return none, err
	}
	return result, nil
}

// CreateTopics implements metadata.Store.
func (s *Store) CreateTopics(ctx context.Context, in metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	switch {
	case s.isController.Load():
	case isClosedCluster(s.Image()):
		return s.createTopicsOnController(ctx, in)
	case in.OnDemand:
		return s.createTopicsWithoutController(ctx, in)
	}
	return s.createTopicsAsController(ctx, in)
}

func (s *Store) createTopicsAsController(ctx context.Context, in metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	ctx, cancel := s.whileClientWaits(ctx) // awaitRemoval can wait for ZooKeeper too
	defer cancel()
	var names []string
	for _, t := range in.Topics {
		names = append(names, t.Name)
	}
	s.awaitRemoval(ctx, names)
	reject := func(r *metadata.CreateTopicResult, all rejections) {
		if err := all.ofTopic(r.Name); r.Err == nil && err != nil {
			*r = metadata.CreateTopicResult{Name: r.Name, Err: err}
		}
	}
	return runItems(ctx, s.runAndAwaitDelivery, reject, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.CreateTopicResult) {
		kept := metadata.CreateTopics{ValidateOnly: in.ValidateOnly}
		var rejected []metadata.CreateTopicResult
		for _, t := range in.Topics {
			if d := s.deletions[t.Name]; d != nil {
				rejected = append(rejected, metadata.CreateTopicResult{Name: t.Name, Err: d.rejectCreation(m)})
			} else {
				kept.Topics = append(kept.Topics, t)
			}
		}
		records, out := decidePlacement(s, m, func(r metadata.CreateTopicResult) error { return r.Err },
			func(m *metadata.Image) ([]metadata.Record, []metadata.CreateTopicResult) {
				return c.CreateTopics(m, kept)
			})
		return records, append(out, rejected...)
	})
}

// DeleteTopics implements metadata.Store.
func (s *Store) DeleteTopics(ctx context.Context, topics []metadata.TopicRef) ([]metadata.DeleteTopicResult, error) {
	reject := func(r *metadata.DeleteTopicResult, all rejections) { r.Err = cmp.Or(r.Err, all.ofTopic(r.Name)) }
	results, err := runItems(ctx, s.runAndAwaitDelivery, reject,
		func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.DeleteTopicResult) {
			return c.DeleteTopics(m, topics)
		})
	var names []string
	for _, r := range results {
		names = append(names, r.Name)
	}
	// The topics are deleted, so the response does not wait long for their znodes. CreateTopics waits for the rest.
	waiting, cancel := context.WithTimeout(ctx, deliveryTimeout)
	defer cancel()
	s.awaitRemoval(waiting, names)
	return results, err
}

// CreatePartitions implements metadata.Store.
func (s *Store) CreatePartitions(ctx context.Context, in metadata.CreatePartitions) ([]metadata.TopicResult, error) {
	reject := func(r *metadata.TopicResult, all rejections) { r.Err = cmp.Or(r.Err, all.ofTopic(r.Topic)) }
	return runItems(ctx, s.runAndAwaitDelivery, reject, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.TopicResult) {
		return decidePlacement(s, m, func(r metadata.TopicResult) error { return r.Err },
			func(m *metadata.Image) ([]metadata.Record, []metadata.TopicResult) { return c.CreatePartitions(m, in) })
	})
}

// AlterPartition implements metadata.Store.
func (s *Store) AlterPartition(ctx context.Context, in metadata.AlterPartition) ([]metadata.AlterPartitionResult, error) {
	in = replacePlaceholderTopicIDs(s.Image(), in)
	if !s.isController.Load() {
		return s.sendISRChanges(ctx, in)
	}
	return runDecision(ctx, s.runAsController, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.AlterPartitionResult, error) {
		return c.AlterPartition(m, in)
	})
}

// replacePlaceholderTopicIDs returns the request with the topic ids that the image uses. While a topic has no id, a placeholder derived
// from its name is used (metadata.IDOfName). A replica that was created during that time still sends the placeholder after
// the topic has been given a real id.
func replacePlaceholderTopicIDs(image *metadata.Image, in metadata.AlterPartition) metadata.AlterPartition {
	if !slices.ContainsFunc(in.Partitions, func(c metadata.ISRChange) bool {
		return metadata.IsIDOfName(c.TopicID) && image.TopicByID(c.TopicID) == nil
	}) {
		return in
	}
	ids := map[protocol.UUID]protocol.UUID{}
	for t := range image.Topics() {
		ids[metadata.IDOfName(t.Name)] = t.ID
	}
	in.Partitions = slices.Clone(in.Partitions)
	for i := range in.Partitions {
		if id, ok := ids[in.Partitions[i].TopicID]; ok {
			in.Partitions[i].TopicID = id
		}
	}
	return in
}

// ElectLeaders implements metadata.Store.
func (s *Store) ElectLeaders(ctx context.Context, in metadata.ElectLeaders) ([]metadata.PartitionResult, error) {
	return runDecision(ctx, s.runAndAwaitDelivery, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.PartitionResult, error) {
		return c.ElectLeaders(m, in)
	})
}

// AlterPartitionReassignments implements metadata.Store.
func (s *Store) AlterPartitionReassignments(ctx context.Context, in metadata.AlterReassignments) ([]metadata.PartitionResult, error) {
	reject := func(r *metadata.PartitionResult, all rejections) { r.Err = cmp.Or(r.Err, all.ofTopic(r.Topic)) }
	return runItems(ctx, s.runAndAwaitDelivery, reject, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.PartitionResult) {
		return c.ReassignWithAbsent(m, in, controller.AbsentReplicas)
	})
}

// ListPartitionReassignments implements metadata.Store.
func (s *Store) ListPartitionReassignments(ctx context.Context, partitions []protocol.TopicPartition) ([]metadata.ReassignmentState, error) {
	if !s.isController.Load() {
		return nil, protocol.ErrNotController
	}
	if ctx.Err() != nil {
		return nil, protocol.ErrRequestTimedOut
	}
	return controller.ListPartitionReassignments(s.Image(), partitions), nil
}

// AssignReplicasToDirs implements metadata.Store. ZooKeeper does not store the assignment, so it is lost when the process
// ends. The broker then looks for its replicas in all its directories.
func (s *Store) AssignReplicasToDirs(ctx context.Context, in metadata.AssignReplicasToDirs) ([]metadata.AssignDirResult, error) {
	return runDecision(ctx, s.runAsController, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.AssignDirResult, error) {
		return c.AssignReplicasToDirs(m, in)
	})
}

// IncrementalAlterConfigs implements metadata.Store.
func (s *Store) IncrementalAlterConfigs(ctx context.Context, in metadata.IncrementalAlterConfigs) ([]metadata.ConfigResult, error) {
	check := func(a *metadata.ConfigAlteration) (metadata.ConfigResource, error) {
		for _, c := range a.Changes {
			if c.Op != metadata.ConfigDelete {
				if err := s.checkPasswordStorable(a.Resource, c.Name); err != nil {
					return a.Resource, err
				}
			}
		}
		addsRules := func(c metadata.ConfigChange) bool {
			return c.Op != metadata.ConfigDelete && c.Op != metadata.ConfigSubtract && s.isNewTenantRules(a.Resource, c.Name, c.Value)
		}
		if slices.ContainsFunc(a.Changes, addsRules) {
			return a.Resource, s.checkTenantRulesHold()
		}
		return a.Resource, s.checkResourceStorable(a.Resource)
	}
	return alterConfigs(in.Alterations, check,
		func(kept []metadata.ConfigAlteration) ([]metadata.ConfigResult, error) {
			in.Alterations = kept
			return runItems(ctx, s.runOnAnyBroker, rejectConfig, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.ConfigResult) {
				records, results := s.forSettings(c).IncrementalAlterConfigs(m, in)
				return s.limitTopicSettings(m, records, results)
			})
		})
}

// AlterConfigs implements metadata.Store.
func (s *Store) AlterConfigs(ctx context.Context, in metadata.AlterConfigs) ([]metadata.ConfigResult, error) {
	check := func(r *metadata.ConfigReplacement) (metadata.ConfigResource, error) {
		for _, c := range r.Entries {
			if err := s.checkPasswordStorable(r.Resource, c.Name); err != nil {
				return r.Resource, err
			}
		}
		if slices.ContainsFunc(r.Entries, func(c metadata.ConfigEntry) bool { return s.isNewTenantRules(r.Resource, c.Name, c.Value) }) {
			return r.Resource, s.checkTenantRulesHold()
		}
		return r.Resource, s.checkResourceStorable(r.Resource)
	}
	return alterConfigs(in.Replacements, check,
		func(kept []metadata.ConfigReplacement) ([]metadata.ConfigResult, error) {
			in.Replacements = kept
			return runItems(ctx, s.runOnAnyBroker, rejectConfig, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.ConfigResult) {
				records, results := s.forSettings(c).AlterConfigs(m, in)
				return s.limitTopicSettings(m, records, results)
			})
		})
}

func rejectConfig(r *metadata.ConfigResult, all rejections) { r.Err = cmp.Or(r.Err, all[r.Resource]) }

// alterConfigs rejects the items for which the check function returns an error, and passes the remaining items to the
// alter function.
func alterConfigs[T any](all []T, check func(*T) (metadata.ConfigResource, error),
	alter func([]T) ([]metadata.ConfigResult, error)) ([]metadata.ConfigResult, error) {
	kept, rejected := make([]T, 0, len(all)), make([]metadata.ConfigResult, len(all))
	for i := range all {
		rejected[i].Resource, rejected[i].Err = check(&all[i])
		if rejected[i].Err == nil {
			kept = append(kept, all[i])
		}
	}
	altered, err := alter(kept)
	if err != nil || len(kept) == len(all) {
		return altered, err
	}
	for i := range rejected {
		if rejected[i].Err == nil {
			rejected[i], altered = altered[0], altered[1:]
		}
	}
	return rejected, nil
}

// Heartbeat implements metadata.Store.
func (s *Store) Heartbeat(ctx context.Context, h metadata.BrokerHeartbeat) (metadata.BrokerHeartbeatResult, error) {
	h.Progress = nil // the znodes have no place for a demotion
	if err := s.reportLogFailures(ctx, &h); err != nil {
		return metadata.BrokerHeartbeatResult{}, err
	}
	if !s.isController.Load() { // no heartbeat is sent: the ZooKeeper session shows that the broker is alive
		if h.WantShutDown {
			return s.requestControlledShutdown(ctx)
		}
		if h.AsksToStop {
			return s.askToStop(ctx)
		}
		return metadata.BrokerHeartbeatResult{IsCaughtUp: true}, nil
	}
	run := s.runAsController
	if isRoutine := !h.WantShutDown && len(h.OfflineDirs)+len(h.FailedReplicas) == 0; isRoutine {
		// It moves no leadership. With the barrier, an idle cluster would keep writing to ZooKeeper's log.
		run = func(ctx context.Context, decide decision) error {
			return s.withLock(ctx, func() error { return s.changeAsController(decide) })
		}
	}
	return runDecision(ctx, run, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, metadata.BrokerHeartbeatResult, error) {
		return c.Heartbeat(m, h)
	})
}

// AllocateProducerIDs implements metadata.Store.
func (s *Store) AllocateProducerIDs(ctx context.Context, broker int32, epoch int64) (metadata.ProducerIDBlock, error) {
	if !s.isController.Load() {
		return s.askProducerIDs(ctx)
	}
	return runDecision(ctx, s.runAsController, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, metadata.ProducerIDBlock, error) {
		return c.AllocateProducerIDs(m, broker, epoch)
	})
}
