package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// passwordSalts handles [adminapi.PasswordSalts]. The list is empty for a user that does not exist.
func (b *Broker) passwordSalts(_ context.Context, _ adminapi.Filter, in adminapi.User) (salts []adminapi.PasswordSalt, err error) {
	if err := b.opts.Store.Supports(metadata.OldPasswords); err != nil {
		return nil, err
	}
	image := b.opts.Store.Image()
	for _, mechanism := range []metadata.ScramMechanism{metadata.ScramSHA256, metadata.ScramSHA512} {
		if c := image.ScramCredential(in.Name, mechanism); c != nil {
			salts = append(salts, adminapi.PasswordSalt{Mechanism: mechanism, Salt: c.Salt, Iterations: c.Iterations})
		}
	}
	return salts, nil
}

// changePassword handles [adminapi.ChangePassword].
func (b *Broker) changePassword(ctx context.Context, _ adminapi.Filter, in adminapi.PasswordChange) (out adminapi.OldPassword, err error) {
	if len(in.Keys) == 0 {
		return out, protocol.Errorf(protocol.ErrInvalidRequest, "The request has no new password.")
	}
	change := metadata.PasswordChange{User: in.User, KeepOldMs: in.KeepOldMs}
	for _, k := range in.Keys {
		change.Keys = append(change.Keys, metadata.PasswordKeys{Mechanism: k.Mechanism, Salt: k.Salt, Iterations: k.Iterations,
			StoredKey: k.StoredKey, ServerKey: k.ServerKey})
	}
	out.ExpiryMs, err = b.opts.Store.ChangePassword(ctx, change)
	return out, err
}

// expireOldPassword handles [adminapi.ExpireOldPassword].
func (b *Broker) expireOldPassword(ctx context.Context, _ adminapi.Filter, in adminapi.OldPasswordExpiry) (out adminapi.OldPassword, err error) {
	out.ExpiryMs, err = b.opts.Store.ChangePassword(ctx, metadata.PasswordChange{User: in.User, KeepOldMs: in.AfterMs})
	return out, err
}
