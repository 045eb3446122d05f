package ops

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/fips"
)

// changePasswordKeepingOld sets a user's password for some mechanisms, and keeps the present one valid for the time keep.
// Only the derived keys are sent, with which a client cannot log in. It returns when the old password expires, or the zero
// time if none is valid.
func changePasswordKeepingOld(ctx context.Context, client Client, user string, mechanisms []kadm.ScramMechanism, password string,
	keep time.Duration) (time.Time, error) {
	what := "cannot change the password of user " + user
	salts, err := adminapi.PasswordSalts.Call(ctx, client, adminapi.User{Name: user})
	if err != nil {
		return time.Time{}, wrapCallError(err, what)
	}
	change := adminapi.PasswordChange{User: user, KeepOldMs: keep.Milliseconds()}
	for _, mechanism := range mechanisms {
		keys, err := derivePasswordKeys(salts, mechanism, password)
		if err != nil {
			return time.Time{}, reject(what, "%v", err)
		}
		change.Keys = append(change.Keys, keys)
	}
	old, err := adminapi.ChangePassword.Call(ctx, client, change)
	return expiryOfOldPassword(old), wrapCallError(err, what)
}

// ExpireOldPassword makes a user's old password expire after a time, which may be 0. It returns when that password
// expires, or the zero time if none is valid.
func (a *Admin) ExpireOldPassword(ctx context.Context, user string, after time.Duration) (time.Time, error) {
	old, err := adminapi.ExpireOldPassword.Call(ctx, a.target, adminapi.OldPasswordExpiry{User: user, AfterMs: after.Milliseconds()})
	return expiryOfOldPassword(old), wrapCallError(err, "cannot change the old password of user "+user)
}

func derivePasswordKeys(salts []adminapi.PasswordSalt, mechanism kadm.ScramMechanism, password string) (adminapi.PasswordKeys, error) {
	i := slices.IndexFunc(salts, func(s adminapi.PasswordSalt) bool { return kadm.ScramMechanism(s.Mechanism) == mechanism })
	if i < 0 {
		return adminapi.PasswordKeys{}, fmt.Errorf("it has no password for %v", mechanism)
	}
	salt := salts[i]
	if salt.Iterations < ScramMinIterations || salt.Iterations > ScramMaxIterations {
		return adminapi.PasswordKeys{}, fmt.Errorf("its credential has %d iterations, and a new password needs %d to %d",
			salt.Iterations, ScramMinIterations, ScramMaxIterations)
	}
	if err := fips.CheckSalt(salt.Salt); err != nil {
		return adminapi.PasswordKeys{}, err
	}
	derived := auth.DeriveScram(auth.ScramHash(mechanism), password, salt.Salt, salt.Iterations)
	return adminapi.PasswordKeys{PasswordSalt: salt, StoredKey: derived.StoredKey, ServerKey: derived.ServerKey}, nil
}

func expiryOfOldPassword(old adminapi.OldPassword) time.Time {
	if old.ExpiryMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(old.ExpiryMs).UTC()
}
