package admin

import (
	"context"
	"net/netip"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TokensOfUser serves [adminapi.UserTokens]; see [metadata.Image.TokensOfUsers].
func (h *Handlers) TokensOfUser(_ context.Context, _ adminapi.Filter, in adminapi.User) (tokens []adminapi.Token, _ error) {
	nowMs := h.Clock.Now().UnixMilli()
	for _, t := range h.Image().TokensOfUsers(in.Name) {
		if !security.TokenExpired(t, nowMs) && !h.opts.Tokens.IsRevoked(t.ID) {
			tokens = append(tokens, adminapi.Token{ID: t.ID, Owner: t.Owner, ExpiryMs: t.ExpiryTimestampMs})
		}
	}
	return tokens, nil
}

// ExpireAnyToken serves [adminapi.ExpireToken], which the caller has authorized. It removes the token, so that its owner
// cannot renew it.
func (h *Handlers) ExpireAnyToken(ctx context.Context, r *network.Request, id string) error {
	if r.Session.TokenID != "" {
		return protocol.Errorf(protocol.ErrDelegationTokenRequestNotAllowed, "A client that has logged in with a token cannot expire tokens.")
	}
	if !h.opts.Tokens.Enabled() {
		return protocol.Errorf(protocol.ErrDelegationTokenAuthDisabled, "This broker has no delegation.token.secret.key.")
	}
	t := h.Image().DelegationToken(id)
	if t == nil {
		return protocol.Errorf(protocol.ErrDelegationTokenNotFound, "There is no such token.")
	}
	if err := h.removeTokenFor(ctx, r.Session.Host, r.ClientID, t); err != nil {
		return err
	}
	h.Logger.Info("removed a delegation token", "token", t.ID, "owner", t.Owner, "principal", r.Session.Principal.String())
	return nil
}

// RemoveToken removes a token that no client has asked to remove; see [security.Options].
func (h *Handlers) RemoveToken(ctx context.Context, t *metadata.DelegationToken) error {
	return h.removeTokenFor(ctx, netip.IPv6Loopback(), "barnabas", t)
}

// removeTokenFor removes a token from the store. Apache Kafka's controllers accept that only from the owner or a renewer, so
// they get the request in the owner's name, with the given host and client id.
func (h *Handlers) removeTokenFor(ctx context.Context, host netip.Addr, clientID string, t *metadata.DelegationToken) error {
	issuer, forwards := h.servingStore().(tokenIssuer)
	if !forwards {
		return h.Metadata.RemoveDelegationToken(ctx, t.ID)
	}
	owner := auth.ParsePrincipal(t.Owner)
	ctx = metadata.WithClient(ctx, metadata.Client{PrincipalType: owner.Type, PrincipalName: owner.Name, Host: host, ID: clientID})
	expired, err := forwardTokenRequest[*kmsg.ExpireDelegationTokenResponse](ctx, issuer,
		&kmsg.ExpireDelegationTokenRequest{HMAC: h.opts.Tokens.HMAC(t.ID), ExpiryPeriodMillis: -1})
	if err != nil {
		return err
	}
	isUnknown := protocol.ErrorCode(expired.ErrorCode) == protocol.ErrDelegationTokenNotFound
	if isUnknown && h.Image().DelegationToken(t.ID) != nil { // these controllers find a new token by its HMAC only after a delay
		return protocol.Errorf(protocol.ErrDelegationTokenNotFound, "The token is still valid, but the controller does not find it yet. Try again.")
	}
	return errorOfCode(expired.ErrorCode)
}
