package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/metadata"
)

const keepOldDetail = `
With --keep-old, both passwords are valid for that time, so clients can change one by one. Repeating the command changes
nothing. Running it with the old password makes that the new one again. A third password is rejected while two are valid.`

// addOldPasswordFlag declares a flag for the time for which an old password stays valid. It rejects 0, so that 0 means that the
// flag was not given.
func addOldPasswordFlag(f *cmdline.FlagSet, p *time.Duration, name, usage string) {
	f.Add(name, 0, "DURATION", usage, func(s string) (err error) {
		*p, err = time.ParseDuration(s)
		if err != nil || *p < time.Second || *p > metadata.MaxKeepOldPassword {
			return fmt.Errorf("%q is not a duration from 1s to %.0fh", s, metadata.MaxKeepOldPassword.Hours())
		}
		return nil
	})
}

// checkKeepOld rejects the flags that do not go with --keep-old.
func (s *scramFlags) checkKeepOld() error {
	if s.iterations != 0 {
		return cmdline.Usagef("--keep-old cannot be combined with --iterations: both passwords have the same salt and iterations")
	}
	if s.password.generate {
		return cmdline.Usagef("--keep-old cannot be combined with --generate, because an interrupted command could not be repeated: " +
			"write the new password to a file, and use --password-file")
	}
	return nil
}

func userExpireOldPasswordCommand() *command {
	var after time.Duration
	return &command{
		name: "expire-old-password", args: "USER", minArgs: 1, maxArgs: 1, summary: "Expire the old password that `user password --keep-old` has kept",
		detail: "\nWith --after, the old password can also stay valid for longer. A password that has expired stays expired.",
		flags: func(f *cmdline.FlagSet) {
			addOldPasswordFlag(f, &after, "after", "expire it this long from now (default: at once)")
		},
		run: func(e *env, args []string) error {
			return e.withRevokingAdmin(func(ctx context.Context, a *admin) error {
				expires, err := a.ExpireOldPassword(ctx, args[0], after)
				if err != nil {
					return err
				}
				return e.reportOldPassword(args[0], expires)
			})
		},
	}
}

// reportOldPassword prints the lines, and then when the old password expires. expires is zero if no old password is valid.
func (e *env) reportOldPassword(user string, expires time.Time, lines ...string) error {
	result := struct {
		User       string    `json:"user"`
		OldExpires time.Time `json:"oldExpires,omitzero"`
	}{user, expires}
	state := "user " + user + " has no old password"
	if !expires.IsZero() {
		state = "the old password of user " + user + " is valid until " + expires.Format(time.RFC3339)
	}
	return e.reportDone(result, append(lines, state)...)
}
