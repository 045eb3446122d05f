package security

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The class names of Apache Kafka's JAAS login modules.
const (
	plainLoginModule = "org.apache.kafka.common.security.plain.PlainLoginModule"
	scramLoginModule = "org.apache.kafka.common.security.scram.ScramLoginModule"

	bearerLoginModule = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
)

// bearerHandlers are the Java classes that validate signed access tokens. Barnabas has that validation built in,
// so it accepts these names in sasl.server.callback.handler.class.
var bearerHandlers = map[string]bool{
	bearer.StrimziValidatorClass: true,
	"org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler":         true,
	"org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler": true,
}

// unsecuredBearerHandlers are the classes that accept unsigned tokens, with which a client can claim to be any user.
var unsecuredBearerHandlers = map[string]bool{
	"org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler": true,
}

// newMechanism makes one mechanism of a listener. It does not use the network.
func (m *Manager) newMechanism(c *config.Config, listener, name string, file config.JAASFile) (preparedMechanism, error) {
	class, _ := c.ListenerValue(listener, name, "sasl.server.callback.handler.class")
	if class != "" && (name != auth.MechanismOAuthBearer || (!bearerHandlers[class] && !unsecuredBearerHandlers[class])) {
		return preparedMechanism{}, fmt.Errorf("sasl.server.callback.handler.class=%s of mechanism %s is a Java class, which cannot run here: "+
			"replace it by SCRAM users (barnabas user create), users in sasl.jaas.config, or sasl.oauthbearer.jwks.endpoint.url", class, name)
	}
	if isLeftOutOfJAASFile(c, listener, name, file) {
		return m.newMechanismWithoutUsers(listener, name)
	}
	if err := m.checkModuleOptions(c, listener, name, file); err != nil {
		return preparedMechanism{}, err
	}
	switch name {
	case auth.MechanismPlain:
		return m.newPlain(c, listener, file)
	case auth.MechanismScramSHA256, auth.MechanismScramSHA512:
		if _, err := loginModuleOptions(c, listener, name, scramLoginModule, file); err != nil {
			return preparedMechanism{}, err
		}
		hash, number := auth.ScramSHA256, metadata.ScramSHA256
		if name == auth.MechanismScramSHA512 {
			hash, number = auth.ScramSHA512, metadata.ScramSHA512
		}
		o := auth.ScramOptions{Hash: hash, Pepper: m.scramPepper, Now: m.opts.Clock.Now,
			Iterations: func() int32 { return m.scramIterations.forMechanism(m.opts.Store.Image(), number) },
			IsUser:     func(user string) bool { return isScramUser(m.opts.Store.Image(), user) },
			Credential: func(user string) (auth.ScramCredential, bool) { return m.scramCredential(user, number) }}
		if m.tokens.Enabled() {
			o.Token = func(id string) (auth.DelegationTokenLogin, bool) { return m.findTokenForScram(id, hash) }
		}
		return preparedMechanism{Mechanism: auth.NewScram(o)}, nil
	case auth.MechanismOAuthBearer:
		return m.newBearer(c, listener, class, file)
	case auth.MechanismGSSAPI:
		return m.newKerberos(c, listener, file)
	}
	return preparedMechanism{},
		fmt.Errorf("sasl.enabled.mechanisms: this release has no mechanism %s; it has PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI", name)
}

// isLeftOutOfJAASFile reports whether PLAIN or SCRAM is enabled, but the JAAS file lists only login modules of other mechanisms.
// Apache Kafka starts with such a file, so Barnabas starts too, and the mechanism rejects every login.
//
// It returns false, so that the missing module is an error, if the file lists an unknown module, or if the nodes use this
// mechanism to log in to each other.
func isLeftOutOfJAASFile(c *config.Config, listener, name string, file config.JAASFile) bool {
	if !hasPasswords(name) || c.IsSet(strings.ToLower("listener.name."+listener+"."+name)+".sasl.jaas.config") {
		return false
	}
	if l := c.Broker().Listeners.Find(listener); l != nil && isBetweenNodes(*l) {
		key := "sasl.mechanism.inter.broker.protocol"
		if l.Controller {
			key = "sasl.mechanism.controller.protocol"
		}
		if ofNodes, _ := c.Value(key); ofNodes == name {
			return false
		}
	}
	others := []string{plainLoginModule, bearerLoginModule, kerberosLoginModule}
	if name == auth.MechanismPlain {
		others[0] = scramLoginModule
	}
	entries, err := c.JAASOf(listener, name, file)
	return err == nil && !slices.ContainsFunc(entries, func(e config.JAASEntry) bool { return !slices.Contains(others, e.Module) })
}

// newMechanismWithoutUsers makes a PLAIN or SCRAM mechanism that rejects every login.
func (m *Manager) newMechanismWithoutUsers(listener, name string) (preparedMechanism, error) {
	reason := fmt.Errorf("the JAAS file has no login module for %s", name)
	made := preparedMechanism{
		diagnose: func(context.Context) error { return reason },
		run: func(context.Context) {
			m.logger.Warn("a mechanism rejects all logins", "listener", listener, "err", reason)
		},
	}
	if name == auth.MechanismPlain {
		users, err := auth.ParsePlainUsers(nil, m.hashing)
		made.Mechanism = auth.NewPlain(users)
		return made, err
	}
	o := auth.ScramOptions{Hash: auth.ScramSHA256, Pepper: m.scramPepper, Now: m.opts.Clock.Now,
		Credential: func(string) (auth.ScramCredential, bool) { return auth.ScramCredential{}, false }}
	if name == auth.MechanismScramSHA512 {
		o.Hash = auth.ScramSHA512
	}
	made.Mechanism = auth.NewScram(o)
	return made, nil
}

// scramCredential returns a user's SCRAM credential from the current metadata. After a change of the password, the credential
// includes the keys of the old password only until that password expires.
func (m *Manager) scramCredential(user string, mechanism metadata.ScramMechanism) (auth.ScramCredential, bool) {
	now := m.opts.Clock.Now()
	c := m.opts.Store.Image().ScramCredential(user, mechanism)
	if c == nil {
		return auth.ScramCredential{}, false
	}
	credential := auth.ScramCredential{Salt: c.Salt, StoredKey: c.StoredKey, ServerKey: c.ServerKey, Iterations: c.Iterations}
	if old := c.ValidOld(now); old != nil {
		credential.OldStoredKey, credential.OldServerKey = old.StoredKey, old.ServerKey
	}
	return credential, true
}

// loginModuleOptions returns the options of a mechanism's login module.
func loginModuleOptions(c *config.Config, listener, mechanism, module string, file config.JAASFile) (map[string]string, error) {
	entries, err := c.JAASOf(listener, mechanism, file)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.Module != module {
			continue
		}
		options := map[string]string{}
		for _, o := range e.Options {
			options[o.Name] = o.Value
		}
		return options, nil
	}
	return nil, fmt.Errorf("the JAAS configuration of mechanism %s has no %s", mechanism, module)
}
