package security

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// SeedScramUsers creates the SCRAM credentials that the configuration names, before clients can connect. Each of these
// seeds is used once in the life of the cluster, so a password that was changed stays changed, and a deleted user stays
// deleted. Every broker of a cluster calls it. It returns the audit event for what it has created, if anything.
//
// A seed is noted as used after its credential exists. In the other order, a crash between the two steps would leave a new
// cluster without a login.
func (m *Manager) SeedScramUsers(ctx context.Context, store metadata.Store) (*audit.Event, error) {
	c := m.config.Load()
	seeds, err := scramUsers(c)
	if err != nil || len(seeds) == 0 {
		return nil, err
	}
	if path, ok := c.Value(scramUsersFile); ok && path != "" {
		if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o077 != 0 {
			m.logger.Warn("the file of barnabas.scram.users.file holds secrets, but users other than its owner can read or change it", "mode", info.Mode().String())
		}
	}
	ctx, cancel := context.WithTimeout(ctx, scramUsersTimeout)
	defer cancel()
	if err := NoteUsedSeeds(ctx, store, metadata.UsedScramSeedsKey, initialUsedSeeds(store.Image(), seeds)); err != nil {
		return nil, err
	}
	image := store.Image()
	for _, u := range seeds {
		err := u.CheckPasswordLength(c.PasswordMinLength())
		if err != nil && image.ScramCredential(u.Name, metadata.ScramMechanism(u.Hash)) == nil &&
			!slices.Contains(UsedSeeds(image, metadata.UsedScramSeedsKey), seedID(u)) {
			return nil, fmt.Errorf("barnabas.scram.users: %w", err)
		}
	}
	var changes []audit.Change
	for _, u := range seeds {
		created, err := m.createSeedCredential(ctx, store, u)
		if err != nil {
			return nil, fmt.Errorf("make the SCRAM credential of user %q: %w", u.Name, err)
		}
		if created {
			changes = append(changes, audit.Change{Resource: "User:" + u.Name, What: "create " + u.Hash.Mechanism() + " from barnabas.scram.users"})
		}
	}
	if err := NoteUsedSeeds(ctx, store, metadata.UsedScramSeedsKey, seedIDs(seeds)); err != nil || len(changes) == 0 {
		return nil, err
	}
	return &audit.Event{Kind: audit.Administration, Outcome: audit.Succeeded, API: "AlterUserScramCredentials", Changes: changes}, nil
}

const scramUsersFile = "barnabas.scram.users.file"

// CheckScramUsers returns why the SCRAM users that a configuration names cannot be read, nil if they can.
func CheckScramUsers(c *config.Config) error {
	_, err := scramUsers(c)
	return err
}

// scramUsers reads the SCRAM users from barnabas.scram.users and from the file named by barnabas.scram.users.file.
func scramUsers(c *config.Config) (wanted []auth.ScramUser, err error) {
	add := func(key, text string) error {
		users, err := auth.ParseScramUsers(text)
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		wanted = append(wanted, users...)
		return nil
	}
	if text, ok := c.Value("barnabas.scram.users"); ok {
		if err := add("barnabas.scram.users", text); err != nil {
			return nil, err
		}
	}
	if path, ok := c.Value(scramUsersFile); ok && path != "" {
		text, err := auth.ReadFile(path, 16<<20)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", scramUsersFile, err)
		}
		if err := add(scramUsersFile, string(text)); err != nil {
			return nil, err
		}
	}
	if len(wanted) > MaxSeeds {
		return nil, fmt.Errorf("barnabas.scram.users and its file have %d entries, and the limit is %d; create the other users with barnabas user create",
			len(wanted), MaxSeeds)
	}
	return wanted, nil
}

// scramUsersTimeout limits how long a start waits until the store has created the users.
const scramUsersTimeout = time.Minute

// createSeedCredential creates the credential of a seed, unless the credential exists or the seed has been used. It reports whether it
// has sent the command.
func (m *Manager) createSeedCredential(ctx context.Context, store metadata.Store, u auth.ScramUser) (created bool, err error) {
	mechanism := metadata.ScramMechanism(u.Hash)
	err = retryCommand(ctx, func() error {
		image := store.Image()
		if image.ScramCredential(u.Name, mechanism) != nil {
			return nil
		}
		if slices.Contains(UsedSeeds(image, metadata.UsedScramSeedsKey), seedID(u)) {
			m.logger.Warn("a user of barnabas.scram.users is not created, because the entry counts as used; "+
				"remove the entry, or see 'Locked out' in docs/reference/security.md",
				"user", u.Name, "mechanism", u.Hash.Mechanism())
			return nil
		}
		created = true
		results, err := store.AlterUserScramCredentials(ctx, nil, []metadata.ScramUpsertion{{User: u.Name, Mechanism: mechanism,
			Iterations: u.Iterations, Salt: u.Salt, SaltedPassword: u.SaltedPassword()}})
		if err != nil {
			return err
		}
		return results[0].Err
	})
	if created && err == nil {
		m.logger.Info("created a SCRAM credential from the configuration", "user", u.Name, "mechanism", u.Hash.Mechanism())
	}
	return created, err
}

// retryCommand calls attempt again while the store has no controller or does not respond in time. Such an attempt may have
// taken effect, so each one first checks the image.
func retryCommand(ctx context.Context, attempt func() error) error {
	backoff := pace.Backoff{First: 20 * time.Millisecond, Max: time.Second}
	for failures := 1; ; failures++ {
		err := attempt()
		if !errors.Is(err, protocol.ErrNotController) && !errors.Is(err, protocol.ErrRequestTimedOut) && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if pace.Sleep(ctx, backoff.After(failures)) != nil {
			return err
		}
	}
}
