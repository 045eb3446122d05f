package metadata

import (
	"context"
	"slices"
	"time"
)

// MaxKeepOldPassword is the longest time for which one [PasswordChange] keeps an old password valid.
const MaxKeepOldPassword = 90 * 24 * time.Hour

// OldPassword is a password that is accepted beside the user's present one until it expires. It has the salt and the
// iteration count of its [ScramCredential].
type OldPassword struct {
	StoredKey []byte
	ServerKey []byte
	ExpiryMs  int64 // in milliseconds since 1970
}

// ValidOld returns the old password, or nil if there is none or it has expired.
func (c *ScramCredential) ValidOld(now time.Time) *OldPassword {
	if c.Old == nil || now.UnixMilli() >= c.Old.ExpiryMs {
		return nil
	}
	return c.Old
}

func (p *OldPassword) equal(o *OldPassword) bool {
	if p == nil || o == nil {
		return p == o
	}
	return slices.Equal(p.StoredKey, o.StoredKey) && slices.Equal(p.ServerKey, o.ServerKey) && p.ExpiryMs == o.ExpiryMs
}

// PasswordCommands need the capability [OldPasswords].
type PasswordCommands interface {
	// ChangePassword changes all the credentials that it names, or none. It returns when the user's old password expires,
	// in milliseconds since 1970, or 0 if no old password is valid.
	ChangePassword(ctx context.Context, c PasswordChange) (oldExpiryMs int64, err error)
}

// PasswordChange gives a user a new password, and keeps the present one as the old password:
//
//   - If the new password is the present one, nothing changes. So the command can be repeated.
//   - If it is the valid old password, the two change places.
//   - Any other password is rejected while an old one is valid, because clients may still use that one.
//
// Without Keys, it only sets the expiry of the user's old password.
type PasswordChange struct {
	User      string
	Keys      []PasswordKeys
	KeepOldMs int64 // from now until the old password expires
}

// PasswordKeys are the keys of a new password for one mechanism. A client cannot log in with them.
type PasswordKeys struct {
	Mechanism ScramMechanism
	// Salt and Iterations are what the keys were derived with. They must be those of the user's credential.
	Salt       []byte
	Iterations int32
	StoredKey  []byte
	ServerKey  []byte
}
