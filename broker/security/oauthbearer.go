package security

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

const allowUnsecured = "For tests, barnabas.oauthbearer.unsecured.allowed=true allows it"

// newBearer creates the OAUTHBEARER mechanism. The result's check function loads the issuer's keys before the first client can
// connect.
func (m *Manager) newBearer(c *config.Config, listener, class string, file config.JAASFile) (preparedMechanism, error) {
	options, err := loginModuleOptions(c, listener, auth.MechanismOAuthBearer, bearerLoginModule, file)
	if err != nil {
		return preparedMechanism{}, err
	}
	names, _ := c.ListenerValue(listener, auth.MechanismOAuthBearer, config.GroupClaimsKey)
	groupClaims, err := bearer.ParseGroupClaims(config.SplitCSV(names))
	if err != nil {
		return preparedMechanism{}, fmt.Errorf("%s: %w", config.GroupClaimsKey, err)
	}
	const urlKey = "sasl.oauthbearer.jwks.endpoint.url"
	url, _ := c.ListenerValue(listener, auth.MechanismOAuthBearer, urlKey)
	isUnsecured := unsecuredBearerHandlers[class] || (class == "" && url == "")
	if options[requiredScopeOption] != "" && !isUnsecured {
		return preparedMechanism{}, errors.New("the option " + requiredScopeOption + " would have no effect on signed tokens: remove it to start without it")
	}
	if class == bearer.StrimziValidatorClass {
		return m.newStrimziBearer(c, listener, file, groupClaims)
	}
	if err := rejectStrimziRestrictions(c, listener, file); err != nil {
		return preparedMechanism{}, err
	}
	transport, err := bearer.Transport(options, tlsconf.HostRuleOf(c.IsStrict()))
	if err != nil {
		return preparedMechanism{}, err
	}
	text := func(key string) string {
		v, _ := c.ListenerValue(listener, auth.MechanismOAuthBearer, "sasl.oauthbearer."+key)
		return v
	}
	number := func(key string, unit time.Duration) time.Duration {
		n, _ := strconv.ParseInt(text(key), 10, 64) // already validated by package config
		return time.Duration(n) * unit
	}
	allowed := c.ListenerSwitch(listener, "barnabas.oauthbearer.unsecured.allowed")
	if unsecuredBearerHandlers[class] && !allowed {
		return preparedMechanism{},
			fmt.Errorf("sasl.server.callback.handler.class=%s accepts unsigned tokens, with which a client can be any user. "+allowUnsecured, class)
	}
	if isUnsecured && allowed {
		return m.unsecuredBearer(listener, options, groupClaims)
	}
	if url == "" {
		return preparedMechanism{}, errors.New(
			"sasl.oauthbearer.jwks.endpoint.url is not set: without it Kafka accepts unsigned tokens, with which a client can be any user. " + allowUnsecured)
	}
	if err := c.CheckIssuerURL(urlKey, url); err != nil {
		return preparedMechanism{}, err
	}
	o := bearer.Options{Issuer: text("expected.issuer"), Audience: config.SplitCSV(text("expected.audience")),
		ScopeClaim: text("scope.claim.name"), SubClaim: text("sub.claim.name"), GroupClaims: groupClaims, Now: m.opts.Clock.Now}
	unverified := func(claim string) bool { return strings.EqualFold(text("allow.unverified."+claim), "true") }
	o.AnyIssuer, o.AnyAudience = unverified("issuer"), unverified("audience")
	if len(o.Audience) == 0 && !o.AnyAudience {
		return preparedMechanism{}, noExpectedClaimError("audience")
	}
	if o.Issuer == "" && !o.AnyIssuer {
		return preparedMechanism{}, noExpectedClaimError("issuer")
	}
	skew := number("clock.skew.seconds", time.Second)
	o.ClockSkew = &skew
	keys, err := bearer.NewKeySource(bearer.SourceOptions{URL: url, AllowsHTTP: true, Refresh: number("jwks.endpoint.refresh.ms", time.Millisecond),
		RetryBackoff:    number("jwks.endpoint.retry.backoff.ms", time.Millisecond),
		RetryBackoffMax: number("jwks.endpoint.retry.backoff.max.ms", time.Millisecond),
		Transport:       transport,
		Logger:          m.logger.With("listener", listener)})
	if err != nil {
		return preparedMechanism{}, fmt.Errorf("%s: %w", urlKey, err)
	}
	o.Keys = keys
	v, err := bearer.New(o)
	if err != nil {
		return preparedMechanism{}, err
	}
	return preparedMechanism{Mechanism: auth.NewOAuthBearer(v), check: keys.Load, run: keys.Run, issuer: keys}, nil
}

// IssuerOutages returns why the keys of an issuer of access tokens cannot be fetched, by the name of the listener.
func (m *Manager) IssuerOutages() map[string]error {
	outages := map[string]error{}
	for _, l := range m.listeners {
		tokens := l.Bearer()
		if tokens == nil {
			continue
		}
		if keys := tokens.mechanism.(*liveMechanism).issuer.Load(); keys != nil {
			if err := keys.Problem(); err != nil {
				outages[l.config.Name] = err
			}
		}
	}
	return outages
}

// noExpectedClaimError returns the error for a listener that has no expected value for a claim. Kafka 4.4 also fails to start in
// this case; 4.3 only warned.
func noExpectedClaimError(claim string) error {
	return fmt.Errorf("sasl.oauthbearer.expected.%[1]s is not set. Set it, or accept tokens with any %[1]s by sasl.oauthbearer.allow.unverified.%[1]s=true", claim)
}

// unsecuredBearer makes OAUTHBEARER as Kafka does without any configuration: it accepts unsigned tokens. It is for tests
// and first steps only.
func (m *Manager) unsecuredBearer(listener string, options map[string]string, groupClaims []bearer.GroupClaim) (preparedMechanism, error) {
	const prefix = "unsecuredValidator"
	skewMs := int64(0)
	if text := options[prefix+"AllowableClockSkewMs"]; text != "" {
		var err error
		if skewMs, err = strconv.ParseInt(text, 10, 64); err != nil || skewMs < 0 {
			return preparedMechanism{}, fmt.Errorf("option %sAllowableClockSkewMs of the OAuthBearerLoginModule is not a number of milliseconds", prefix)
		}
	}
	v := bearer.Unsecured{PrincipalClaim: options[prefix+"PrincipalClaimName"], ScopeClaim: options[prefix+"ScopeClaimName"], GroupClaims: groupClaims,
		RequiredScope: strings.Fields(options[requiredScopeOption]), ClockSkew: time.Duration(skewMs) * time.Millisecond, Now: m.opts.Clock.Now}
	m.logger.Warn("unsigned OAUTHBEARER tokens are accepted, so a client can claim to be any user",
		"listener", listener, "key", "barnabas.oauthbearer.unsecured.allowed")
	return preparedMechanism{Mechanism: auth.NewOAuthBearer(v)}, nil
}
