package security

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// newStrimziBearer creates the OAUTHBEARER mechanism from the options of Strimzi's OAuth.
func (m *Manager) newStrimziBearer(c *config.Config, listener string, file config.JAASFile, groups []bearer.GroupClaim) (preparedMechanism, error) {
	options, err := c.StrimziOptions(listener, file)
	if err != nil {
		return preparedMechanism{}, err
	}
	prefix := "listener.name." + strings.ToLower(listener) + "."
	for _, key := range []string{"sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.expected.audience"} {
		if c.IsSet(prefix+key) || c.IsSet(prefix+"oauthbearer."+key) {
			return preparedMechanism{}, fmt.Errorf("%s would have no effect with Strimzi's class: use oauth.valid.issuer.uri and oauth.check.audience", key)
		}
	}
	// The check of the profile does not read the JAAS file.
	if weaknesses := options.Weaknesses(); c.IsStrict() && len(weaknesses) > 0 {
		return preparedMechanism{}, fmt.Errorf("security.profile=strict: the listener %s", weaknesses[0])
	}
	if err := c.CheckIssuerURL("oauth.jwks.endpoint.uri", options["jwks.endpoint.uri"]); err != nil {
		return preparedMechanism{}, err
	}
	transport, err := options.Transport(tlsconf.HostRuleOf(c.IsStrict()))
	if err != nil {
		return preparedMechanism{}, err
	}
	source := bearer.SourceOptions{AllowsHTTP: true, Transport: transport, Logger: m.logger.With("listener", listener)}
	v, err := bearer.NewStrimziValidator(options, source, groups, m.opts.Clock.Now)
	if err != nil {
		return preparedMechanism{}, err
	}
	return preparedMechanism{Mechanism: auth.NewOAuthBearer(v), check: v.Start, diagnose: v.Keys.Load, run: v.Keys.Run, issuer: v.Keys}, nil
}

// rejectStrimziRestrictions returns an error if a listener without Strimzi's class has a restriction that only this class applies.
func rejectStrimziRestrictions(c *config.Config, listener string, file config.JAASFile) error {
	entries, err := c.JAASOf(listener, auth.MechanismOAuthBearer, file)
	if err != nil {
		return err
	}
	options := config.StrimziOptionsOfModules(entries)
	if !slices.ContainsFunc(c.Broker().Listeners, func(l config.Listener) bool { return c.UsesStrimziValidator(l.Name) }) {
		// Other variables, such as OAUTH_JWKS_ENDPOINT_URI, may be there for a config provider.
		for name, value := range c.StrimziOptionsOfProcess() {
			if strings.Contains(name, "check") {
				options[name] = value
			}
		}
	}
	return options.CheckNames(false)
}

// hasStrimziGroups reports whether a listener takes groups from oauth.groups.claim.
func hasStrimziGroups(c *config.Config, listener string) bool {
	if !c.UsesStrimziValidator(listener) {
		return false
	}
	file, _ := c.JAASFile(auth.ReadFile) // the check of the next start reports errors
	options, _ := c.StrimziOptions(listener, file)
	return options["groups.claim"] != ""
}
