package security

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A delegation token ends with its user, in three ways:
//
//   - If a controller of Barnabas deletes the last SCRAM credential of a user, it removes the user's tokens in the same command.
//   - Apache Kafka's controllers do not, and nor does a tool that writes to ZooKeeper. So each broker that sees such a deletion revokes
//     the tokens: it rejects them at once, and then removes them from the metadata.
//   - The deletion may have happened while no broker of Barnabas ran. So checkTokenOwner also rejects a token whose owner has no
//     way to log in.

// tokenRemovalTimeout limits one attempt to remove a revoked token.
const tokenRemovalTimeout = 30 * time.Second

var errOwnerDeleted = errors.New("the owner of the delegation token has no credential")

// revokeTokensOfDeletedUsers revokes the tokens of the users that have lost their last SCRAM credential, and returns their ids.
func (m *Manager) revokeTokensOfDeletedUsers(d *metadata.Delta, image *metadata.Image) (ids []string) {
	var users []string
	for _, c := range d.ScramCredentials {
		if !image.HasScramUser(c.User) {
			users = append(users, c.User)
		}
	}
	for _, t := range image.TokensOfUsers(users...) {
		m.tokens.revoke(t.ID)
		ids = append(ids, t.ID)
	}
	if len(ids) > 0 {
		select {
		case m.hasRevokedTokens <- struct{}{}:
		default:
		}
	}
	return ids
}

// revoke makes this broker reject a token that is still in the metadata.
func (t *Tokens) revoke(id string) {
	mac := string(t.secrets.HMAC(id))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.revoked[id] = true
	delete(t.byHMAC, mac)
}

// IsRevoked reports whether a token only waits for its removal, because its user has been deleted.
func (t *Tokens) IsRevoked(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.revoked[id]
}

func (t *Tokens) revokedIDs() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.revoked))
}

// removeRevokedTokens removes revoked tokens from the metadata, until the Manager is closed. Every broker does that for the tokens
// that it has revoked. If the task belonged to one broker, that broker could stop first, and the tokens would be valid again after the
// next restart of the others.
func (m *Manager) removeRevokedTokens() {
	backoff := pace.Backoff{First: time.Second, Max: time.Minute}
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-m.hasRevokedTokens:
		}
		for failures := 1; ; failures++ {
			err := m.tryToRemoveRevokedTokens()
			if err == nil {
				break
			}
			m.logger.Warn("cannot remove a delegation token of a deleted user yet; this broker rejects the token", "err", err)
			if pace.Sleep(m.ctx, backoff.After(failures)) != nil {
				return
			}
		}
	}
}

// tryToRemoveRevokedTokens tries each token once, and returns the last error.
func (m *Manager) tryToRemoveRevokedTokens() (failure error) {
	for _, id := range m.tokens.revokedIDs() {
		t := m.opts.Store.Image().DelegationToken(id)
		if t == nil || m.ctx.Err() != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(m.ctx, tokenRemovalTimeout)
		err := m.opts.RemoveToken(ctx, t)
		cancel()
		switch {
		case err == nil:
			m.logger.Info("removed a delegation token of a deleted user", "token", t.ID, "owner", t.Owner)
			m.recordTokenRemoval(t, "remove after the deletion of its user")
		case m.opts.Store.Image().DelegationToken(id) != nil: // otherwise another broker was faster
			failure = err
		}
	}
	return failure
}

func (m *Manager) recordTokenRemoval(t *metadata.DelegationToken, what string) {
	if m.opts.Record != nil {
		m.opts.Record(audit.OwnChange{API: "ExpireDelegationToken",
			Changes: []audit.Change{{Resource: "DelegationToken:" + t.ID, What: what + ", owner=" + t.Owner}}})
	}
}

// checkTokenOwner returns an error if the user who has created a token for itself cannot log in any more.
//
// A token does not say how its owner has logged in. The owner may never have had a SCRAM credential: it may use Kerberos, for
// example, or a scheduler may have created the token for it. Such a token must keep working, so the check fails only if no listener
// has another login for the owner.
func (m *Manager) checkTokenOwner(id string) error {
	image := m.opts.Store.Image()
	t := image.DelegationToken(id)
	if t == nil || t.Requester != t.Owner { // the removal of a token closes its connections
		return nil
	}
	owner := auth.ParsePrincipal(t.Owner).Name
	hasOtherLogin := func(l *Listener) bool { return l.mayLogInWithoutScram(owner) }
	if image.HasScramUser(owner) || len(m.closed) > 0 || slices.ContainsFunc(m.listeners, hasOtherLogin) {
		return nil
	}
	return errOwnerDeleted
}

// mayLogInWithoutScram reports whether the listener may accept a user that has no SCRAM credential. The names in certificates,
// Kerberos tickets and access tokens cannot be listed, so each name is possible there.
func (l *Listener) mayLogInWithoutScram(user string) bool {
	if l.mapper != nil {
		return true
	}
	return l.gate != nil && slices.ContainsFunc(l.gate.Mechanisms, func(m auth.Mechanism) bool {
		if !hasPasswords(m.Name()) {
			return true
		}
		password, _ := m.(*liveMechanism).credentials(user)
		return password != ""
	})
}
