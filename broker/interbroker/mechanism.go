package interbroker

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/auth/scramclient"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// newSASLClientMechanism makes the client's side of the SASL mechanism by which nodes log in to each other. The credentials come from
// the JAAS configuration that the listener also uses for its clients.
func newSASLClientMechanism(c *config.Config, listener string) (sasl.Mechanism, error) {
	key := "sasl.mechanism.inter.broker.protocol"
	if l := c.Broker().Listeners.Find(listener); l == nil || l.Controller {
		key = "sasl.mechanism.controller.protocol"
	}
	name, _ := c.Value(key)
	file, err := c.JAASFile(auth.ReadFile)
	if err != nil {
		return nil, err
	}
	entries, err := c.JAASOf(listener, name, file)
	if err != nil {
		return nil, err
	}
	option := jaasOptionLookup(entries)
	switch name {
	case auth.MechanismPlain, auth.MechanismScramSHA256, auth.MechanismScramSHA512:
		user, password := option("username"), option("password")
		if user == "" || password == "" {
			return nil, fmt.Errorf("the JAAS configuration of mechanism %s has no username and password, which this node needs to log in to other nodes", name)
		}
		if name == auth.MechanismPlain {
			return plain.Auth{User: user, Pass: password}.AsMechanism(), nil
		}
		return scramclient.New(name, scramclient.Login{User: user, Password: password}), nil
	case auth.MechanismOAuthBearer:
		if class, _ := c.ListenerValue(listener, name, "sasl.login.callback.handler.class"); class == bearer.StrimziLoginClass {
			return newStrimziLogin(c, listener, file)
		}
		return newBearerLogin(c, listener, entries)
	case auth.MechanismGSSAPI:
		service, _ := c.ListenerValue(listener, name, "sasl.kerberos.service.name")
		return Kerberos(c, cmp.Or(service, option("serviceName"), "kafka"), entries)
	}
	return nil, fmt.Errorf("%s=%s: nodes log in to each other by PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI", key, name)
}

// newStrimziLogin makes the client's side of OAUTHBEARER from the options of Strimzi's OAuth.
func newStrimziLogin(c *config.Config, listener string, file config.JAASFile) (sasl.Mechanism, error) {
	options, err := c.StrimziOptions(listener, file)
	if err != nil {
		return nil, err
	}
	settings, module, err := options.ForLogin()
	if err != nil {
		return nil, err
	}
	if err := c.CheckIssuerURL("oauth.token.endpoint.uri", options["token.endpoint.uri"]); err != nil {
		return nil, err
	}
	return bearer.NewLogin(func(key string) string { return settings[key] }, module, tlsconf.HostRuleOf(c.IsStrict()))
}

// newBearerLogin makes the client's side of OAUTHBEARER.
func newBearerLogin(c *config.Config, listener string, entries []config.JAASEntry) (sasl.Mechanism, error) {
	setting := func(key string) string {
		v, _ := c.ListenerValue(listener, auth.MechanismOAuthBearer, key)
		return v
	}
	url := setting(config.TokenEndpointKey)
	if url == "" && !c.ListenerSwitch(listener, "barnabas.oauthbearer.unsecured.allowed") {
		return nil, errors.New(config.TokenEndpointKey + " is not set, and an unsigned token needs barnabas.oauthbearer.unsecured.allowed=true")
	}
	if err := c.CheckIssuerURL(config.TokenEndpointKey, url); err != nil {
		return nil, err
	}
	options := map[string]string{}
	for _, e := range entries {
		if strings.HasSuffix(e.Module, ".OAuthBearerLoginModule") {
			for _, o := range e.Options {
				options[o.Name] = o.Value
			}
			break
		}
	}
	return bearer.NewLogin(setting, options, tlsconf.HostRuleOf(c.IsStrict()))
}

// KeepToken makes a new Dialer use the access token or the Kerberos tickets of the one that it replaces, if their settings for
// these are the same. A change of other settings then does not depend on the issuer or the KDC. old may be nil.
func (d *Dialer) KeepToken(old *Dialer) {
	if old == nil {
		return
	}
	switch login := d.mechanism.(type) {
	case *bearer.Login:
		// A mirror replaces its dialer in order to read the files of the login again.
		if earlier, ok := old.mechanism.(*bearer.Login); ok && !d.foreign {
			login.KeepToken(earlier)
		}
	case *kerberos.Client:
		if earlier, ok := old.mechanism.(*kerberos.Client); ok && earlier.Options() == login.Options() {
			d.mechanism = earlier
		}
	}
}

// jaasOptionLookup returns a function that looks up an option in the entries of a JAAS section.
func jaasOptionLookup(entries []config.JAASEntry) func(name string) string {
	return func(name string) string {
		for _, e := range entries {
			if v, ok := e.Option(name); ok {
				return v
			}
		}
		return ""
	}
}

// Kerberos creates the client side of GSSAPI for a service, with the keytab and principal of a Krb5LoginModule.
func Kerberos(c *config.Config, service string, entries []config.JAASEntry) (sasl.Mechanism, error) {
	option := jaasOptionLookup(entries)
	o := kerberos.ClientOptions{
		Krb5Conf:    cmp.Or(c.JVMProperty("java.security.krb5.conf"), c.Environment("KRB5_CONFIG"), "/etc/krb5.conf"),
		ServiceName: service, Keytab: strings.TrimPrefix(option("keyTab"), "file:"), Principal: option("principal"),
	}
	if o.Keytab == "" || o.Principal == "" {
		return nil, errors.New("the Krb5LoginModule has no keyTab and principal, which this node needs to log in to other nodes")
	}
	return kerberos.NewClient(o)
}
