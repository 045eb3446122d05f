package bearer

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/go-jose/go-jose/v4"
)

// Unsecured accepts unsigned tokens (algorithm "none"), as Kafka does if nothing else is
// configured. Every client can claim to be any user, so only an explicit setting may enable it.
type Unsecured struct {
	// These are the options of the OAuthBearerLoginModule. The defaults are "sub", "scope", no scopes, and 0.
	PrincipalClaim string
	ScopeClaim     string
	RequiredScope  []string
	ClockSkew      time.Duration
	// GroupClaims is like [Options.GroupClaims].
	GroupClaims []GroupClaim
	// Now defaults to time.Now.
	Now func() time.Time
}

// ValidateBearer reads a token.
func (u Unsecured) ValidateBearer(text string) (auth.BearerToken, error) {
	t, err := parseToken(text, []jose.SignatureAlgorithm{"none"})
	if _, signed := errors.AsType[algorithmError](err); signed || (err == nil && len(t.jws.Signatures[0].Signature) > 0) {
		return auth.BearerToken{}, errors.New("the token is signed, but no key is configured to verify it")
	}
	if err != nil {
		return auth.BearerToken{}, err
	}
	claims, err := parseClaims(t.jws.UnsafePayloadWithoutVerification())
	if err != nil {
		return auth.BearerToken{}, err
	}
	if u.PrincipalClaim == "" {
		u.PrincipalClaim = "sub"
	}
	if u.ScopeClaim == "" {
		u.ScopeClaim = "scope"
	}
	if u.Now == nil {
		u.Now = time.Now
	}
	now := u.Now()
	if issued, ok, err := parseNumericDate(claims, "iat"); err != nil || (ok && issued.After(now.Add(u.ClockSkew))) {
		return auth.BearerToken{}, errors.New("the token is from the future")
	}
	token, err := checkTimeClaims(claims, u.PrincipalClaim, u.ScopeClaim, now, u.ClockSkew, false)
	if err != nil {
		return auth.BearerToken{}, err
	}
	for _, scope := range u.RequiredScope {
		if !slices.Contains(token.Scope, scope) {
			return auth.BearerToken{}, &auth.BearerError{
				Status: "insufficient_scope", Scope: strings.Join(u.RequiredScope, " "), Reason: errors.New("a required scope is missing"),
			}
		}
	}
	return addGroups(token, claims, u.GroupClaims, u.ScopeClaim)
}
