package raftstore

import (
	"context"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	changeRemoteLogsCommand = &command[[]metadata.RemoteLogChange, []error]{number: 23, isClientChange: false,
		decide: func(c *decider, m *image, _ int64, in []metadata.RemoteLogChange) (records, []error, error) {
			r, out := c.ChangeRemoteLogs(m, in)
			return r, out, nil
		}}
	createObjectKeyCommand = &command[protocol.UUID, noResult]{number: 24, isClientChange: false,
		decide: func(c *decider, m *image, _ int64, in protocol.UUID) (records, noResult, error) {
			r, err := c.CreateObjectKey(m, in)
			return r, noResult{}, err
		}}
	changeBucketCommand = &command[metadata.BucketOwnership, noResult]{number: 25, isClientChange: false,
		decide: func(c *decider, m *image, _ int64, in metadata.BucketOwnership) (records, noResult, error) {
			r, err := c.ChangeBucketOwnership(m, in)
			return r, noResult{}, err
		}}
)

// ChangeRemoteLogs implements metadata.TieringCommands.
func (s *Store) ChangeRemoteLogs(ctx context.Context, changes []metadata.RemoteLogChange) ([]error, error) {
	return changeRemoteLogsCommand.run(ctx, s, changes)
}

// CreateObjectKey implements metadata.TieringCommands.
func (s *Store) CreateObjectKey(ctx context.Context, topic protocol.UUID) error {
	_, err := createObjectKeyCommand.run(ctx, s, topic)
	return err
}

// ChangeBucketOwnership implements metadata.TieringCommands.
func (s *Store) ChangeBucketOwnership(ctx context.Context, next metadata.BucketOwnership) error {
	_, err := changeBucketCommand.run(ctx, s, next)
	return err
}
