package security

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// EnsureScramUsers creates the SCRAM users that the configuration names, before clients can connect. It does not change
// existing credentials, so a password that was changed later is kept. Every broker of a cluster calls it; only the first
// one has something to create.
func (m *Manager) EnsureScramUsers(ctx context.Context) error {
	c := m.config.Load()
	wanted, err := scramUsers(c)
	if err != nil {
		return err
	}
	if path, ok := c.Value(scramUsersFile); ok && path != "" {
		if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o077 != 0 {
			m.logger.Warn("the file of barnabas.scram.users.file holds secrets, but users other than its owner can read or change it", "mode", info.Mode().String())
		}
	}
	ctx, cancel := context.WithTimeout(ctx, scramUsersTimeout)
	defer cancel()
	for _, u := range wanted {
		if err := m.ensureScramUser(ctx, u); err != nil {
			return fmt.Errorf("make the SCRAM credential of user %q: %w", u.Name, err)
		}
	}
	return nil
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
	return wanted, nil
}

// scramUsersTimeout limits how long a start waits until the store has created the users.
const scramUsersTimeout = time.Minute

// ensureScramUser creates one credential unless it exists. It tries again if the store has no controller at the moment
// or does not answer in time. Before each attempt it checks whether an earlier one has taken effect after all.
func (m *Manager) ensureScramUser(ctx context.Context, u auth.ScramUser) error {
	mechanism := metadata.ScramMechanism(u.Hash)
	for wait := 20 * time.Millisecond; ; wait = min(2*wait, time.Second) {
		if m.opts.Store.Image().ScramCredential(u.Name, mechanism) != nil {
			return nil
		}
		results, err := m.opts.Store.AlterUserScramCredentials(ctx, nil, []metadata.ScramUpsertion{{User: u.Name, Mechanism: mechanism,
			Iterations: u.Iterations, Salt: u.Salt, SaltedPassword: u.SaltedPassword()}})
		if err == nil {
			err = results[0].Err
		}
		if err == nil {
			m.logger.Info("created a SCRAM credential from the configuration", "user", u.Name, "mechanism", u.Hash.Mechanism())
			return nil
		}
		if !errors.Is(err, protocol.ErrNotController) && !errors.Is(err, protocol.ErrRequestTimedOut) && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return err
		}
	}
}
