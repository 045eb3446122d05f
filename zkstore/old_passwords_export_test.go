package zkstore

import (
	"cmp"
	"context"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
)

// ChangePasswordAround is ChangePassword, and calls f between the decision and its write.
func (s *Store) ChangePasswordAround(ctx context.Context, change metadata.PasswordChange, f func()) error {
	rejections, err := s.changeSecurity(ctx, func(c *controller.Controller, m *metadata.Image) []metadata.Record {
		records, _, _ := c.ChangePassword(m, change)
		f()
		return records
	})
	return cmp.Or(err, rejections[userPath(change.User)])
}
