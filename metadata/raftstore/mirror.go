package raftstore

import (
	"context"

	"github.com/barnabas-broker/barnabas/metadata"
)

var changeMirrorCommand = &command[metadata.MirrorChange, []error]{number: 30, isClientChange: true,
	decide: func(c *decider, m *image, version int64, in metadata.MirrorChange) (records, []error, error) {
		return c.ChangeMirror(m, in, version)
	}}

// ChangeMirror implements metadata.MirrorCommands.
func (s *Store) ChangeMirror(ctx context.Context, c metadata.MirrorChange) ([]error, error) {
	return changeMirrorCommand.run(ctx, s, c)
}
