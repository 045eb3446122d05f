package bearer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/internal/claimpath"
)

// StrimziValidator checks signed tokens by the rules of [StrimziValidatorClass].
type StrimziValidator struct {
	// Keys has no keys until its Load or Run is called.
	Keys *KeySource

	base       *Validator // checks the signature, the issuer and the audience
	failsFast  bool
	checksType bool
	check      claimpath.Filter // may be nil
	names      []nameClaim      // the first that a token has gives the principal
}

// nameClaim is a claim that can name the user.
type nameClaim struct {
	name   string
	path   *claimpath.Path // nil for the top-level claim with that name
	prefix string
}

// NewStrimziValidator makes a validator. Of source it uses AllowsHTTP, Transport, Logger and Now. It does not use the network.
func NewStrimziValidator(o StrimziOptions, source SourceOptions, groups []GroupClaim, now func() time.Time) (*StrimziValidator, error) {
	r := &optionReader{options: o, err: o.CheckNames(true)}
	r.require(r.flag("access.token.is.jwt", true) && !r.flag("tokens.not.jwt", false), "access.token.is.jwt", "only tokens that are JWTs are supported")
	r.require(!o.has("check.access.token.type") || !o.has("validation.skip.type.check"), "validation.skip.type.check", "excludes oauth.check.access.token.type")
	v := &StrimziValidator{Keys: r.keySource(source), names: r.nameClaims(), failsFast: r.flag("fail.fast", true),
		checksType: r.flag("check.access.token.type", !r.flag("validation.skip.type.check", false))}
	base := Options{Keys: v.Keys, Issuer: o["valid.issuer.uri"], GroupClaims: groups, Now: now,
		AnyIssuer: !r.flag("check.issuer", true) && !o.has("valid.issuer.uri"), AnyAudience: !r.flag("check.audience", false)}
	r.require(base.AnyIssuer || base.Issuer != "", "valid.issuer.uri", "must be set, unless oauth.check.issuer is false")
	if !base.AnyAudience {
		r.require(o["client.id"] != "", "check.audience", "needs the audience in oauth.client.id")
		base.Audience = []string{o["client.id"]}
	}
	var err error
	if o.has("custom.claim.check") {
		v.check, err = claimpath.ParseFilter(o["custom.claim.check"])
		r.check("custom.claim.check", err)
	}
	if o.has("groups.claim") {
		path := r.path("groups.claim")
		base.GroupClaims = append(slices.Clip(groups), GroupClaim{name: path.Claim, path: path, delimiter: cmp.Or(o["groups.claim.delimiter"], ",")})
	}
	if r.err != nil {
		return nil, r.err
	}
	v.base, err = New(base)
	return v, err
}

func (r *optionReader) path(name string) *claimpath.Path {
	path, err := claimpath.Parse(r.options[name])
	r.check(name, err)
	return path
}

func (r *optionReader) nameClaims() (claims []nameClaim) {
	isAlwaysPath := r.flag("force.jsonpath.username.extraction", false)
	for i, option := range []string{"username", "fallback.username"} {
		claim := nameClaim{name: javaTrim(r.options[option+".claim"]), prefix: r.options[option+".prefix"]}
		if claim.name == "" {
			r.require(!r.options.has(option+".prefix"), option+".prefix", "needs oauth."+option+".claim")
			continue
		}
		r.require(len(claims) == i, option+".claim", "needs oauth.username.claim")
		if isAlwaysPath || claim.name[0] == '[' {
			claim.path = r.path(option + ".claim")
		}
		claims = append(claims, claim)
	}
	if len(claims) == 0 {
		return []nameClaim{{name: "sub"}}
	}
	return claims
}

func (r *optionReader) keySource(o SourceOptions) *KeySource {
	o.URL = r.options["jwks.endpoint.uri"]
	r.require(o.URL != "", "jwks.endpoint.uri", "must be set")
	o.Refresh = r.seconds("jwks.refresh.seconds", 5*time.Minute)
	o.maxAge = r.seconds("jwks.expiry.seconds", 6*time.Minute)
	r.require(o.Refresh > 0 && o.Refresh < o.maxAge, "jwks.refresh.seconds", "must be positive, and less than oauth.jwks.expiry.seconds")
	o.missingPause = max(r.seconds("jwks.refresh.min.pause.seconds", 0), time.Second)
	o.timeout = max(r.seconds("connect.timeout.seconds", time.Minute), r.seconds("read.timeout.seconds", time.Minute))
	ignoresUse, sendsAccept := r.flag("jwks.ignore.key.use", false), r.flag("include.accept.header", true)
	o.narrow = func(set *KeySet) (*KeySet, error) { return strimziKeys(set, ignoresUse) }
	o.setHeaders = func(header http.Header) error {
		if !sendsAccept {
			header.Del("Accept")
		}
		authorization, err := r.options.authorization()
		if authorization != "" {
			header.Set("Authorization", authorization)
		}
		return err
	}
	r.err = cmp.Or(r.err, o.setHeaders(http.Header{})) // a missing file is no outage of the issuer
	keys, err := NewKeySource(o)
	r.check("jwks.endpoint.uri", err)
	return keys
}

// strimziKeys returns the keys that Strimzi uses: those of the types RSA and EC that are marked for signatures, the last for each id.
func strimziKeys(set *KeySet, ignoresUse bool) (*KeySet, error) {
	kept := &KeySet{needsKeyID: true}
	for _, k := range slices.Backward(set.keys) {
		if k.kind != "OKP" && (k.hasUse || ignoresUse) && !kept.hasKey(k.id) {
			kept.keys = append(kept.keys, k)
		}
	}
	if len(kept.keys) == 0 {
		return kept, errors.New(`the key set has no RSA or EC key with "use": "sig"; oauth.jwks.ignore.key.use=true accepts keys without a use`)
	}
	return kept, nil
}

// Start fetches the keys before the first client connects. With oauth.fail.fast=false it ignores a failure, which
// [KeySource.Run] then logs.
func (v *StrimziValidator) Start(ctx context.Context) error {
	if v.failsFast {
		return v.Keys.Load(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	_ = v.Keys.Load(ctx)
	return nil
}

// ValidateBearer checks a token: first the signature, then the claims.
func (v *StrimziValidator) ValidateBearer(text string) (auth.BearerToken, error) {
	payload, err := v.base.VerifySignature(context.Background(), text)
	if err != nil {
		return auth.BearerToken{}, err
	}
	claims, err := parseClaims(payload)
	if err != nil {
		return auth.BearerToken{}, err
	}
	var token auth.BearerToken
	now := v.base.o.Now()
	if token.ExpiresAt, err = checkLifetime(claims, now, v.base.skew, false); err != nil {
		return auth.BearerToken{}, err
	}
	if now.After(token.ExpiresAt) { // Strimzi allows no skew here
		return auth.BearerToken{}, fmt.Errorf("the token expired at %v", token.ExpiresAt)
	}
	if err := v.checkClaims(claims); err != nil {
		return auth.BearerToken{}, err
	}
	if token.Principal, err = v.principal(claims); err != nil {
		return auth.BearerToken{}, err
	}
	return addGroups(token, claims, v.base.o.GroupClaims, v.base.o.ScopeClaim)
}

func (v *StrimziValidator) checkClaims(claims map[string]any) error {
	addressed := map[string]any{"iss": claims["iss"], "aud": claims["aud"]}
	if audiences, ok := claims["aud"].(string); ok {
		addressed["aud"] = strings.Split(audiences, " ")
	}
	if err := v.base.checkIssuerAndAudience(addressed); err != nil {
		return err
	}
	kind, ok := claims["typ"]
	if !ok {
		kind = claims["token_type"]
	}
	if v.checksType && kind != "Bearer" {
		return errors.New("the token's claim typ or token_type is not Bearer, which oauth.check.access.token.type requires")
	}
	if scope, _ := claims["scope"].(string); hasRepeatedScope(scope) {
		return errors.New("the token's scope claim repeats a scope")
	}
	if v.check == nil {
		return nil
	}
	matches, err := v.check(claims)
	if err != nil {
		return fmt.Errorf("the token fails oauth.custom.claim.check: %w", err)
	}
	if !matches {
		return errors.New("the token fails oauth.custom.claim.check")
	}
	return nil
}

// hasRepeatedScope splits like Java's String.split, which keeps empty parts except at the end.
func hasRepeatedScope(scope string) bool {
	parts := slices.Sorted(strings.SplitSeq(strings.TrimRight(scope, " "), " "))
	return len(slices.Compact(parts)) < len(parts)
}

func (v *StrimziValidator) principal(claims map[string]any) (string, error) {
	for _, claim := range v.names {
		value, isPresent := claims[claim.name]
		if claim.path != nil {
			var err error
			if value, err = claim.path.Value(claims); err != nil {
				return "", fmt.Errorf("%s: %w", claim.name, err)
			}
			if text, ok := value.(string); ok {
				value = javaTrim(text)
			}
			isPresent = value != nil
		}
		if !isPresent || value == "" {
			continue
		}
		name, ok := claimpath.Text(value)
		if !ok || strings.ContainsFunc(name, unicode.IsControl) {
			return "", fmt.Errorf("the token's %s claim is not a name", claim.name)
		}
		return claim.prefix + name, nil
	}
	return "", fmt.Errorf("the token's %s claim is missing", v.names[0].name)
}
