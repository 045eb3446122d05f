package raftstore

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

type (
	decider = controller.Controller
	image   = metadata.Image
	records = []metadata.Record
)

// command is a kind of change to the metadata. The leader decides on it. Any other node sends the input to the leader and
// gets the result back, see forward.go.
type command[In, Out any] struct {
	// number identifies the command in calls between nodes. It must never change.
	number procedureNumber
	// isClientChange is true for a command that a client asks for. A stale broker rejects it. Clients expect to see the change on any
	// broker right after the response, so that waits, for a limited time, until every live broker has applied it.
	isClientChange bool
	isHeartbeat    bool // see heartbeatLane
	// isRepeatable is true if a second run does no harm. The command then goes to the next leader as soon as there is one.
	isRepeatable bool
	decide       func(c *decider, m *image, version int64, in In) (records, Out, error)
	// isForStaleNode is set for a command that must work also on a node that gets no metadata. It is sent to the leader that the
	// voters name, if Raft knows none or an older one. The function reports whether a result is returned without its image.
	isForStaleNode func(Out) bool
	// isUrgent may be nil. It reports whether a result waits only briefly for its image, and is then returned with the error.
	isUrgent func(Out) bool
}

// noResult is the result of commands that return only an error.
type noResult struct{}

// Inputs of commands that take more than one value.
type (
	unregisterBroker struct{ ID int32 }
	allocateIDs      struct {
		Broker int32
		Epoch  int64
	}
	updateFeatures struct {
		Updates      []metadata.FeatureUpdate
		ValidateOnly bool
		Nodes        []metadata.NodeLevel // filled in by the leader
	}
	alterQuotas struct {
		Alterations  []metadata.QuotaAlteration
		ValidateOnly bool
	}
	alterScram struct {
		Deletions  []metadata.ScramDeletion
		Upsertions []metadata.ScramUpsertion
	}
	setTokenExpiry struct {
		ID                string
		ExpiryTimestampMs int64
	}
)

// The commands. Each must also be listed in allCommands, so that other nodes can call it.
var (
	createTopicsCommand = &command[metadata.CreateTopics, []metadata.CreateTopicResult]{number: 1, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.CreateTopics) (records, []metadata.CreateTopicResult, error) {
			r, out := c.CreateTopics(m, in)
			return r, out, nil
		}}
	deleteTopicsCommand = &command[[]metadata.TopicRef, []metadata.DeleteTopicResult]{number: 2, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in []metadata.TopicRef) (records, []metadata.DeleteTopicResult, error) {
			r, out := c.DeleteTopics(m, in)
			return r, out, nil
		}}
	createPartitionsCommand = &command[metadata.CreatePartitions, []metadata.TopicResult]{number: 3, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.CreatePartitions) (records, []metadata.TopicResult, error) {
			r, out := c.CreatePartitions(m, in)
			return r, out, nil
		}}
	alterPartitionCommand = &command[metadata.AlterPartition, []metadata.AlterPartitionResult]{number: 4, isClientChange: false,
		decide: func(c *decider, m *image, _ int64, in metadata.AlterPartition) (records, []metadata.AlterPartitionResult, error) {
			return c.AlterPartition(m, in)
		}}
	electLeadersCommand = &command[metadata.ElectLeaders, []metadata.PartitionResult]{number: 5, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.ElectLeaders) (records, []metadata.PartitionResult, error) {
			return c.ElectLeaders(m, in)
		}}
	reassignCommand = &command[metadata.AlterReassignments, []metadata.PartitionResult]{number: 6, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.AlterReassignments) (records, []metadata.PartitionResult, error) {
			r, out := c.AlterPartitionReassignments(m, in)
			return r, out, nil
		}}
	assignDirsCommand = &command[metadata.AssignReplicasToDirs, []metadata.AssignDirResult]{number: 7, isClientChange: false,
		decide: func(c *decider, m *image, _ int64, in metadata.AssignReplicasToDirs) (records, []metadata.AssignDirResult, error) {
			return c.AssignReplicasToDirs(m, in)
		}}
	incrementalAlterConfigsCommand = &command[metadata.IncrementalAlterConfigs, []metadata.ConfigResult]{number: 8, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.IncrementalAlterConfigs) (records, []metadata.ConfigResult, error) {
			r, out := c.IncrementalAlterConfigs(m, in)
			return r, out, nil
		}}
	alterConfigsCommand = &command[metadata.AlterConfigs, []metadata.ConfigResult]{number: 9, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.AlterConfigs) (records, []metadata.ConfigResult, error) {
			r, out := c.AlterConfigs(m, in)
			return r, out, nil
		}}
	registerBrokerCommand = &command[metadata.BrokerRegistration, int64]{number: 10, isClientChange: false,
		decide: func(c *decider, m *image, version int64, in metadata.BrokerRegistration) (records, int64, error) {
			return c.RegisterBroker(m, in, version)
		}}
	heartbeatCommand = &command[metadata.BrokerHeartbeat, metadata.BrokerHeartbeatResult]{number: 11, isHeartbeat: true, isRepeatable: true,
		decide: func(c *decider, m *image, _ int64, in metadata.BrokerHeartbeat) (records, metadata.BrokerHeartbeatResult, error) {
			return c.Heartbeat(m, in)
		},
		isUrgent:       func(result metadata.BrokerHeartbeatResult) bool { return len(result.HandOvers) > 0 },
		isForStaleNode: func(result metadata.BrokerHeartbeatResult) bool { return result.IsStale }}
	unregisterBrokerCommand = &command[unregisterBroker, noResult]{number: 12, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in unregisterBroker) (records, noResult, error) {
			r, err := c.UnregisterBroker(m, in.ID)
			return r, noResult{}, err
		}}
	allocateProducerIDsCommand = &command[allocateIDs, metadata.ProducerIDBlock]{number: 13, isClientChange: false, isRepeatable: true,
		decide: func(c *decider, m *image, _ int64, in allocateIDs) (records, metadata.ProducerIDBlock, error) {
			return c.AllocateProducerIDs(m, in.Broker, in.Epoch)
		}}
	updateFeaturesCommand = &command[updateFeatures, []metadata.FeatureResult]{number: 14, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in updateFeatures) (records, []metadata.FeatureResult, error) {
			r, out := c.UpdateFeatures(m, in.Updates, in.Nodes, in.ValidateOnly)
			return r, out, nil
		}}
	alterQuotasCommand = &command[alterQuotas, []metadata.QuotaResult]{number: 15, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in alterQuotas) (records, []metadata.QuotaResult, error) {
			r, out := c.AlterClientQuotas(m, in.Alterations, in.ValidateOnly)
			return r, out, nil
		}}
	alterScramCommand = &command[alterScram, []metadata.UserResult]{number: 16, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in alterScram) (records, []metadata.UserResult, error) {
			r, out := c.AlterUserScramCredentials(m, in.Deletions, in.Upsertions)
			return c.WithPasswordTimes(r), out, nil
		}}
	createACLsCommand = &command[[]metadata.ACL, []error]{number: 17, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in []metadata.ACL) (records, []error, error) {
			r, out := c.CreateACLs(m, in)
			return r, out, nil
		}}
	deleteACLsCommand = &command[[]acl.Filter, []metadata.ACLDeletion]{number: 18, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in []acl.Filter) (records, []metadata.ACLDeletion, error) {
			r, out := c.DeleteACLs(m, in)
			return r, out, nil
		}}
	createTokenCommand = &command[metadata.DelegationToken, noResult]{number: 19, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.DelegationToken) (records, noResult, error) {
			r, err := c.CreateDelegationToken(m, in)
			return r, noResult{}, err
		}}
	setTokenExpiryCommand = &command[setTokenExpiry, noResult]{number: 20, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in setTokenExpiry) (records, noResult, error) {
			r, err := c.SetDelegationTokenExpiry(m, in.ID, in.ExpiryTimestampMs)
			return r, noResult{}, err
		}}
	removeTokenCommand = &command[string, noResult]{number: 21, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in string) (records, noResult, error) {
			return c.RemoveDelegationToken(m, in), noResult{}, nil
		}}
	rotateKeyCommand = &command[metadata.KeyRotation, noResult]{number: 22, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.KeyRotation) (records, noResult, error) {
			r, err := c.RotateKey(m, in)
			return r, noResult{}, err
		}}
	changePasswordCommand = &command[metadata.PasswordChange, int64]{number: 31, isClientChange: true,
		decide: func(c *decider, m *image, _ int64, in metadata.PasswordChange) (records, int64, error) {
			return c.ChangePassword(m, in)
		}}
)

// CreateTopics implements metadata.Store.
func (s *Store) CreateTopics(ctx context.Context, c metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	return createTopicsCommand.run(ctx, s, c)
}

// DeleteTopics implements metadata.Store.
func (s *Store) DeleteTopics(ctx context.Context, topics []metadata.TopicRef) ([]metadata.DeleteTopicResult, error) {
	return deleteTopicsCommand.run(ctx, s, topics)
}

// CreatePartitions implements metadata.Store.
func (s *Store) CreatePartitions(ctx context.Context, c metadata.CreatePartitions) ([]metadata.TopicResult, error) {
	return createPartitionsCommand.run(ctx, s, c)
}

// AlterPartition implements metadata.Store.
func (s *Store) AlterPartition(ctx context.Context, c metadata.AlterPartition) ([]metadata.AlterPartitionResult, error) {
	return alterPartitionCommand.run(ctx, s, c)
}

// AlterPartitionReassignments implements metadata.Store.
func (s *Store) AlterPartitionReassignments(ctx context.Context, c metadata.AlterReassignments) ([]metadata.PartitionResult, error) {
	return reassignCommand.run(ctx, s, c)
}

// ListPartitionReassignments implements metadata.Store.
func (s *Store) ListPartitionReassignments(ctx context.Context, partitions []protocol.TopicPartition) ([]metadata.ReassignmentState, error) {
	if ctx.Err() != nil {
		return nil, protocol.ErrRequestTimedOut
	}
	return controller.ListPartitionReassignments(s.Image(), partitions), nil
}

// AssignReplicasToDirs implements metadata.Store.
func (s *Store) AssignReplicasToDirs(ctx context.Context, c metadata.AssignReplicasToDirs) ([]metadata.AssignDirResult, error) {
	return assignDirsCommand.run(ctx, s, c)
}

// IncrementalAlterConfigs implements metadata.Store.
func (s *Store) IncrementalAlterConfigs(ctx context.Context, c metadata.IncrementalAlterConfigs) ([]metadata.ConfigResult, error) {
	return incrementalAlterConfigsCommand.run(ctx, s, c)
}

// AlterConfigs implements metadata.Store.
func (s *Store) AlterConfigs(ctx context.Context, c metadata.AlterConfigs) ([]metadata.ConfigResult, error) {
	return alterConfigsCommand.run(ctx, s, c)
}

// Budget returns the budget of this node; see [metadata.BudgetOf].
func (s *Store) Budget() metadata.Budget { return s.opts.Controller.Budget }

// RegisterBroker implements metadata.Store.
func (s *Store) RegisterBroker(ctx context.Context, r metadata.BrokerRegistration) (int64, error) {
	r.Budget = s.opts.Controller.Budget
	return registerBrokerCommand.run(ctx, s, r)
}

// Heartbeat implements metadata.Store.
func (s *Store) Heartbeat(ctx context.Context, h metadata.BrokerHeartbeat) (metadata.BrokerHeartbeatResult, error) {
	if h.Progress != nil {
		s.addOwnStall(h.Progress)
	}
	result, err := heartbeatCommand.run(ctx, s, h)
	if err == nil {
		s.isStale.Store(result.IsStale)
	}
	return result, err
}

// UnregisterBroker implements metadata.Store.
func (s *Store) UnregisterBroker(ctx context.Context, id int32) error {
	if _, err := unregisterBrokerCommand.run(ctx, s, unregisterBroker{id}); err != nil || s.links == nil {
		return err
	}
	err := s.removeNode(ctx, removeNodeRequest{Node: id})
	if errors.Is(err, protocol.ErrVoterNotFound) || errors.Is(err, protocol.ErrInvalidRequest) {
		return nil // the node is not a Raft member, or it is still running and so stays one
	}
	return err
}

// AllocateProducerIDs implements metadata.Store.
func (s *Store) AllocateProducerIDs(ctx context.Context, broker int32, epoch int64) (metadata.ProducerIDBlock, error) {
	return allocateProducerIDsCommand.run(ctx, s, allocateIDs{broker, epoch})
}

// UpdateFeatures implements metadata.Store.
func (s *Store) UpdateFeatures(ctx context.Context, updates []metadata.FeatureUpdate, validateOnly bool) ([]metadata.FeatureResult, error) {
	return updateFeaturesCommand.run(ctx, s, updateFeatures{Updates: updates, ValidateOnly: validateOnly})
}

// AlterClientQuotas implements metadata.Store.
func (s *Store) AlterClientQuotas(ctx context.Context, alterations []metadata.QuotaAlteration, validateOnly bool) ([]metadata.QuotaResult, error) {
	return alterQuotasCommand.run(ctx, s, alterQuotas{alterations, validateOnly})
}

// AlterUserScramCredentials implements metadata.Store.
func (s *Store) AlterUserScramCredentials(ctx context.Context, deletions []metadata.ScramDeletion,
	upsertions []metadata.ScramUpsertion) ([]metadata.UserResult, error) {
	return alterScramCommand.run(ctx, s, alterScram{deletions, upsertions})
}

// ChangePassword implements metadata.Store.
func (s *Store) ChangePassword(ctx context.Context, c metadata.PasswordChange) (int64, error) {
	return changePasswordCommand.run(ctx, s, c)
}

// CreateACLs implements metadata.Store.
func (s *Store) CreateACLs(ctx context.Context, acls []metadata.ACL) ([]error, error) {
	return createACLsCommand.run(ctx, s, acls)
}

// DeleteACLs implements metadata.Store.
func (s *Store) DeleteACLs(ctx context.Context, filters []acl.Filter) ([]metadata.ACLDeletion, error) {
	return deleteACLsCommand.run(ctx, s, filters)
}

// CreateDelegationToken implements metadata.Store.
func (s *Store) CreateDelegationToken(ctx context.Context, t metadata.DelegationToken) error {
	_, err := createTokenCommand.run(ctx, s, t)
	return err
}

// SetDelegationTokenExpiry implements metadata.Store.
func (s *Store) SetDelegationTokenExpiry(ctx context.Context, id string, expiryTimestampMs int64) error {
	_, err := setTokenExpiryCommand.run(ctx, s, setTokenExpiry{id, expiryTimestampMs})
	return err
}

// RemoveDelegationToken implements metadata.Store.
func (s *Store) RemoveDelegationToken(ctx context.Context, id string) error {
	_, err := removeTokenCommand.run(ctx, s, id)
	return err
}
