package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
)

// UsesStrimziValidator reports whether a listener checks access tokens by the rules of Strimzi's OAuth.
func (c *Config) UsesStrimziValidator(listener string) bool {
	class, _ := c.ListenerValue(listener, auth.MechanismOAuthBearer, "sasl.server.callback.handler.class")
	return class == bearer.StrimziValidatorClass
}

// StrimziOptions returns a listener's options of Strimzi's OAuth. As in Strimzi, those of the process override the login module's.
func (c *Config) StrimziOptions(listener string, file JAASFile) (bearer.StrimziOptions, error) {
	entries, err := c.JAASOf(listener, auth.MechanismOAuthBearer, file)
	if err != nil {
		return nil, err
	}
	ofProcess := c.StrimziOptionsOfProcess()
	options := StrimziOptionsOfModules(entries)
	maps.Copy(options, ofProcess)
	key := bearerJAASKey(listener)
	if s, _ := c.lookup(key); s.Value == c.static[key].Value {
		return options, nil
	}
	// A client has set the line. It must not make the node send a file or a secret to a server of its choice.
	for _, name := range []string{"server.bearer.token.location", "access.token.location", "client.assertion.location", "token.endpoint.uri"} {
		if options[name] != "" {
			return nil, fmt.Errorf("%s cannot be set dynamically with oauth.%s", key, name)
		}
	}
	if ofProcess["client.secret"] != "" || ofProcess["server.bearer.token"] != "" {
		return nil, fmt.Errorf("%s cannot be set dynamically while the environment has a secret for the issuer", key)
	}
	return options, nil
}

func bearerJAASKey(listener string) string {
	return listenerPrefix + lower(listener) + ".oauthbearer.sasl.jaas.config"
}

// StrimziOptionsOfModules returns the options of Strimzi's OAuth in the login modules for OAUTHBEARER. The first module has precedence.
func StrimziOptionsOfModules(entries []JAASEntry) bearer.StrimziOptions {
	options := bearer.StrimziOptions{}
	for _, e := range slices.Backward(entries) {
		for _, o := range e.Options {
			if name, ok := strings.CutPrefix(o.Name, bearer.StrimziPrefix); ok && strings.HasSuffix(e.Module, ".OAuthBearerLoginModule") {
				options[name] = o.Value
			}
		}
	}
	return options
}

// StrimziOptionsOfProcess returns the options of Strimzi's OAuth from JVM properties, and else from variables such as OAUTH_CLIENT_ID.
func (c *Config) StrimziOptionsOfProcess() bearer.StrimziOptions {
	options := bearer.StrimziOptions{}
	for _, name := range bearer.StrimziOptionNames() {
		full := bearer.StrimziPrefix + name
		for _, variable := range []string{full, strings.ToUpper(strings.ReplaceAll(full, ".", "_"))} {
			if value, ok := lookupEnv(c.environ, variable); ok {
				options[name] = value
			}
		}
		if s, ok := c.jvm[full]; ok {
			options[name] = s.Value
		}
	}
	return options
}
