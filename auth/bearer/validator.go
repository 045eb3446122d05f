package bearer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/go-jose/go-jose/v4"
)

// Keys provides a Validator with the issuer's keys. [KeySource] implements it.
type Keys interface {
	// KeySet returns the keys, nil if there are none yet.
	KeySet() *KeySet
	// RequestRefresh is called when a token refers to a key that is not in the key set.
	RequestRefresh()
	// Problem returns why the key set may lack keys that the issuer has.
	Problem() error
}

// Options are the conditions that a valid token has to meet.
type Options struct {
	Keys Keys
	// Issuer is sasl.oauthbearer.expected.issuer. Apache Kafka accepts any issuer if it is not set; here AnyIssuer must be
	// set explicitly for that.
	Issuer    string
	AnyIssuer bool
	// Audience is sasl.oauthbearer.expected.audience: a token must be for one of these audiences. If the list is empty and
	// AnyAudience is set, tokens for any audience are accepted.
	Audience    []string
	AnyAudience bool
	// ClockSkew is sasl.oauthbearer.clock.skew.seconds; nil is 30 seconds.
	ClockSkew *time.Duration
	// ScopeClaim and SubClaim are the names of claims. The defaults are "scope" and "sub".
	ScopeClaim, SubClaim string
	// GroupClaims is barnabas.oauthbearer.groups.claims. Without it a token gives no groups.
	GroupClaims []GroupClaim
	// Now defaults to time.Now.
	Now func() time.Time
}

// Validator checks signed tokens.
type Validator struct {
	o        Options
	skew     time.Duration
	accepted []jose.SignatureAlgorithm
}

// New makes a validator. Options that leave a part of tokens unchecked must be set
// explicitly: without keys, issuer or audience New fails.
func New(o Options) (*Validator, error) {
	switch {
	case o.Keys == nil:
		return nil, errors.New("sasl.oauthbearer.jwks.endpoint.url is not set: nothing could verify a token")
	case o.Issuer == "" && !o.AnyIssuer:
		return nil, errors.New("sasl.oauthbearer.expected.issuer is not set")
	case len(o.Audience) == 0 && !o.AnyAudience:
		return nil, errors.New("sasl.oauthbearer.expected.audience is not set")
	}
	v := &Validator{o: o, skew: 30 * time.Second}
	for _, name := range Algorithms() {
		v.accepted = append(v.accepted, jose.SignatureAlgorithm(name))
	}
	if o.ClockSkew != nil {
		v.skew = *o.ClockSkew
	}
	if v.o.ScopeClaim == "" {
		v.o.ScopeClaim = "scope"
	}
	if v.o.SubClaim == "" {
		v.o.SubClaim = "sub"
	}
	if v.o.Now == nil {
		v.o.Now = time.Now
	}
	return v, nil
}

// ValidateBearer checks a token: first the signature, then the claims.
func (v *Validator) ValidateBearer(text string) (auth.BearerToken, error) {
	payload, err := v.VerifySignature(context.Background(), text)
	if err != nil {
		return auth.BearerToken{}, err
	}
	claims, err := parseClaims(payload)
	if err != nil {
		return auth.BearerToken{}, err
	}
	if err := v.checkIssuerAndAudience(claims); err != nil {
		return auth.BearerToken{}, err
	}
	token, err := checkTimeClaims(claims, v.o.SubClaim, v.o.ScopeClaim, v.o.Now(), v.skew, true)
	if err != nil {
		return auth.BearerToken{}, err
	}
	return addGroups(token, claims, v.o.GroupClaims, v.o.ScopeClaim)
}

// VerifySignature returns the payload of a token that is signed with one of the issuer's keys. It checks no claim. It
// never waits; the context is there for the interface KeySet of go-oidc.
func (v *Validator) VerifySignature(_ context.Context, text string) (payload []byte, err error) {
	t, err := parseToken(text, v.accepted)
	if err != nil {
		return nil, err
	}
	set := v.o.Keys.KeySet()
	if set == nil {
		v.o.Keys.RequestRefresh()
		return nil, outageFailure(cmp.Or(v.o.Keys.Problem(), errNoKeys)) // a fetch may have ended just now
	}
	if (t.keyID != "" || set.needsKeyID) && !set.hasKey(t.keyID) {
		// While the keys cannot be fetched, a key that the issuer has added looks like one that the client has made up. The
		// client must try again then, because its token may be valid.
		problem := v.o.Keys.Problem()
		v.o.Keys.RequestRefresh()
		if problem != nil {
			return nil, outageFailure(problem)
		}
		return nil, fmt.Errorf("the issuer has no key %.100q", t.keyID)
	}
	for _, k := range set.candidateKeys(t, algorithms[t.algorithm]) {
		if payload, err := t.verify(k.key); err == nil {
			return payload, nil
		}
	}
	return nil, errors.New("the signature matches none of the issuer's keys")
}

func outageFailure(reason error) error {
	return &auth.Failure{Reason: reason, Retriable: true, IsOutage: true}
}

func (v *Validator) checkIssuerAndAudience(claims map[string]any) error {
	if issuer, _ := claims["iss"].(string); v.o.Issuer != "" && issuer != v.o.Issuer {
		return fmt.Errorf("the token has the unexpected issuer %.200q", issuer)
	}
	audience, err := parseStringList(claims["aud"])
	switch {
	case err != nil:
		return errors.New("the token's audience is malformed")
	case len(v.o.Audience) > 0 && !slices.ContainsFunc(audience, func(a string) bool { return slices.Contains(v.o.Audience, a) }):
		return fmt.Errorf("the token has the unexpected audience %.200q", audience)
	}
	return nil
}

// checkLifetime checks the claims exp, iat and nbf, and returns the first.
func checkLifetime(claims map[string]any, now time.Time, skew time.Duration, needIssuedAt bool) (time.Time, error) {
	expires, hasExpires, err := parseNumericDate(claims, "exp")
	if err != nil || !hasExpires {
		return time.Time{}, errors.New("the token's exp claim is missing or invalid")
	}
	issued, hasIssued, err := parseNumericDate(claims, "iat")
	if err != nil || (needIssuedAt && !hasIssued) {
		return time.Time{}, errors.New("the token's iat claim is invalid")
	}
	notBefore, hasNotBefore, err := parseNumericDate(claims, "nbf")
	switch {
	case err != nil:
		return time.Time{}, errors.New("the token's nbf claim is invalid")
	case !now.Add(-skew).Before(expires):
		return time.Time{}, fmt.Errorf("the token expired at %v", expires)
	case hasIssued && issued.After(expires), hasNotBefore && notBefore.After(expires):
		return time.Time{}, errors.New("the token's iat or nbf is later than its exp")
	case hasNotBefore && now.Add(skew).Before(notBefore):
		return time.Time{}, fmt.Errorf("the token is not valid before %v", notBefore)
	}
	return expires, nil
}

// checkTimeClaims checks the time claims (exp, iat, nbf) and returns the token with its subject and scope.
func checkTimeClaims(claims map[string]any, subClaim, scopeClaim string, now time.Time, skew time.Duration, needIssuedAt bool) (auth.BearerToken, error) {
	expires, err := checkLifetime(claims, now, skew, needIssuedAt)
	if err != nil {
		return auth.BearerToken{}, err
	}
	sub, ok := claims[subClaim].(string)
	sub = javaTrim(sub)
	if !ok || sub == "" || strings.ContainsFunc(sub, unicode.IsControl) {
		return auth.BearerToken{}, fmt.Errorf("the token's %s claim is missing or invalid", subClaim)
	}
	scope, err := parseStringList(claims[scopeClaim])
	if err != nil {
		return auth.BearerToken{}, fmt.Errorf("the token's %s claim is missing or invalid", scopeClaim)
	}
	var scopes []string
	for _, s := range scope {
		scopes = append(scopes, strings.Fields(s)...)
	}
	return auth.BearerToken{Principal: sub, ExpiresAt: expires, Scope: scopes}, nil
}

// javaTrim is Java's String.trim, which keeps non-ASCII white space.
func javaTrim(text string) string {
	return strings.TrimFunc(text, func(c rune) bool { return c <= ' ' })
}

// parseNumericDate reads a NumericDate: seconds since 1970, whose fraction is dropped as Kafka does.
func parseNumericDate(claims map[string]any, name string) (time.Time, bool, error) {
	value, ok := claims[name]
	if !ok {
		return time.Time{}, false, nil
	}
	number, _ := value.(json.Number)
	seconds, err := number.Float64()
	if err != nil {
		return time.Time{}, false, errors.New("not a number")
	}
	if seconds < 0 || seconds > 253_402_300_799 { // the year 9999
		return time.Time{}, false, errors.New("out of range")
	}
	return time.Unix(int64(seconds), 0), true, nil
}

// parseStringList reads a claim that is a string, a list of strings, or absent.
func parseStringList(value any) ([]string, error) {
	switch v := value.(type) {
	case nil:
		return nil, nil
	case string:
		return []string{v}, nil
	case []string:
		return v, nil
	case []any:
		var out []string
		for _, e := range v {
			s, ok := e.(string)
			if !ok {
				return nil, errors.New("not a string")
			}
			out = append(out, s)
		}
		return out, nil
	}
	return nil, errors.New("neither string nor list")
}
