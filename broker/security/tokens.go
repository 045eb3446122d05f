package security

import (
	"context"
	"crypto/rand"
	"crypto/sha512"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Tokens holds the state that this broker needs for delegation tokens (KIP-48) besides the tokens themselves, which are in the
// metadata: the secret key from which a token's HMAC is derived, the settings, and an index from HMAC to token id.
type Tokens struct {
	// Constant.
	MaxLifetime   time.Duration // delegation.token.max.lifetime.ms
	ExpiryTime    time.Duration // delegation.token.expiry.time.ms
	HideHMAC      bool          // barnabas.delegation.token.hide.hmac
	checkInterval time.Duration
	secrets       *auth.TokenSecrets // nil where delegation.token.secret.key is not set

	mu      sync.Mutex        // a leaf in the lock order
	byHMAC  map[string]string // token ids by HMAC. It may lag behind the metadata, so confirm each id in the image
	revoked map[string]bool   // the ids of the tokens whose user has been deleted, until they leave the metadata. They are not in byHMAC
}

func newTokens(c *config.Config) *Tokens {
	t := &Tokens{byHMAC: map[string]string{}, revoked: map[string]bool{}}
	o := c.Broker().DelegationTokens
	t.MaxLifetime = o.MaxLifetime
	t.ExpiryTime = o.ExpiryTime
	t.checkInterval = o.ExpiryCheckInterval
	t.HideHMAC = o.HideHMAC
	for _, key := range []string{"delegation.token.secret.key", "delegation.token.master.key"} {
		if v, ok := c.Value(key); ok && v != "" {
			t.secrets = auth.NewTokenSecrets(auth.NewSecret(v))
			break
		}
	}
	return t
}

// scramPepper returns the secret from which the fake salts for unknown SCRAM users are derived, on all listeners. Brokers
// with the same delegation.token.secret.key derive the same salts, even after a restart. Without that key, scramPepper
// returns its argument or, if that is empty, a random secret that lasts until the broker stops.
func (t *Tokens) scramPepper(own auth.Secret) auth.Secret {
	if t.secrets != nil {
		return auth.NewSecret(string(t.secrets.HMAC("salts of users that do not exist"))) // no token has such an id
	}
	if !own.IsEmpty() {
		return own
	}
	random := make([]byte, sha512.Size)
	rand.Read(random)
	return auth.NewSecret(string(random))
}

// Enabled reports whether delegation tokens are configured.
func (t *Tokens) Enabled() bool { return t.secrets != nil }

// Add makes a token findable by its HMAC, unless it is revoked.
func (t *Tokens) Add(id string) {
	mac := string(t.secrets.HMAC(id))
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.revoked[id] {
		t.byHMAC[mac] = id
	}
}

// Exists reports whether a token exists. Invariant: a removed token is deleted from the index before its connections are
// closed. So a concurrent login with the token either fails this check or has its connection closed.
func (t *Tokens) Exists(id string) bool {
	mac := t.secrets.HMAC(id)
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.byHMAC[string(mac)]
	return ok
}

// Remove undoes Add.
func (t *Tokens) Remove(id string) {
	mac := string(t.secrets.HMAC(id))
	defer t.secrets.Forget(id) // after mu is unlocked
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byHMAC, mac)
	delete(t.revoked, id)
}

// Find returns the token of an HMAC, nil if there is none.
func (t *Tokens) Find(image *metadata.Image, mac []byte) *metadata.DelegationToken {
	id, ok := t.idByHMAC(mac)
	if !ok || !t.secrets.Matches(id, mac) {
		return nil
	}
	return image.DelegationToken(id)
}

// idByHMAC returns the id of the token that has an HMAC.
func (t *Tokens) idByHMAC(mac []byte) (string, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	id, ok := t.byHMAC[string(mac)]
	return id, ok
}

// apply updates the index from the metadata, and returns the ids of the tokens that were removed.
func (t *Tokens) apply(d *metadata.Delta, image *metadata.Image) (removed []string) {
	for _, id := range d.DelegationTokens {
		if image.DelegationToken(id) != nil {
			t.Add(id)
			continue
		}
		t.Remove(id)
		removed = append(removed, id)
	}
	return removed
}

// findTokenForScram finds a token for a SCRAM exchange that names it as its user.
func (m *Manager) findTokenForScram(id string, h auth.ScramHash) (auth.DelegationTokenLogin, bool) {
	t := m.opts.Store.Image().DelegationToken(id)
	// Barnabas does not accept a token whose owner is an account of the directory. Such a token can still be in the metadata,
	// because a node that runs Apache Kafka can create a token for any owner.
	if t == nil || auth.ParsePrincipal(t.Owner).IsAccount() {
		return auth.DelegationTokenLogin{}, false
	}
	if m.tokens.IsRevoked(id) || m.checkTokenOwner(id) != nil {
		return auth.DelegationTokenLogin{}, false
	}
	return auth.DelegationTokenLogin{Owner: auth.ParsePrincipal(t.Owner), ExpiresAt: time.UnixMilli(min(t.ExpiryTimestampMs, t.MaxTimestampMs)),
		Credential: m.tokens.secrets.Credential(id, h)}, true
}

// HMAC returns the HMAC of a token. Clients use it as their password when they log in by the token.
func (t *Tokens) HMAC(id string) []byte { return t.secrets.HMAC(id) }

// TokenExpired reports whether a token has expired.
func TokenExpired(t *metadata.DelegationToken, nowMs int64) bool {
	return t.MaxTimestampMs < nowMs || t.ExpiryTimestampMs < nowMs
}

func (m *Manager) sweepTokens() {
	tick := time.NewTicker(m.tokens.checkInterval)
	defer tick.Stop()
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-tick.C:
			m.RemoveExpiredTokens(m.ctx, m.expiryTime())
		}
	}
}

// isExpiredTokenRemover reports whether this broker is responsible for removing expired tokens. That is the controller's job or, if
// the controller is not a broker, the job of the first live broker.
func (m *Manager) isExpiredTokenRemover(image *metadata.Image) bool {
	if image.Broker(image.ControllerID()) != nil {
		return image.ControllerID() == m.opts.NodeID
	}
	for _, b := range image.Brokers() {
		if !b.Fenced {
			return b.ID == m.opts.NodeID
		}
	}
	return false
}

func (m *Manager) expiryTime() time.Time {
	if m.opts.ExpiryTime != nil {
		return m.opts.ExpiryTime()
	}
	return m.opts.Clock.Now()
}

// RemoveExpiredTokens removes expired tokens from the metadata, if that is this broker's task.
func (m *Manager) RemoveExpiredTokens(ctx context.Context, now time.Time) {
	image := m.opts.Store.Image()
	if !m.isExpiredTokenRemover(image) {
		return
	}
	for t := range image.DelegationTokens() {
		if !TokenExpired(t, now.UnixMilli()) {
			continue
		}
		m.logger.Info("removing a delegation token that has expired", "token", t.ID, "owner", t.Owner)
		if err := m.opts.Store.RemoveDelegationToken(ctx, t.ID); err != nil {
			m.logger.Warn("cannot remove a delegation token", "token", t.ID, "err", err)
			if ctx.Err() != nil {
				return
			}
		} else {
			m.recordTokenRemoval(t, "remove after its expiry")
		}
	}
}
