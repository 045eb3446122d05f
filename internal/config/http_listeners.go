package config

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// httpListeners reads barnabas.http.listeners.
func (c *Config) httpListeners(fail func(key, format string, args ...any)) (list Listeners) {
	const key = httpListenersKey
	entries, err := parseEndpoints(strings.Join(c.list(key), ","))
	if err != nil {
		fail(key, "%v", err)
		return nil
	}
	for _, e := range entries {
		l := Listener{Name: e.name, Host: e.host, Port: e.port}
		switch e.name {
		case "HTTP":
		case "HTTPS":
			l.Protocol = SSL
		default:
			fail(key, "%s is neither HTTP nor HTTPS", e.name)
			return nil
		}
		list = append(list, l)
	}
	return list
}

const (
	httpListenersKey   = "barnabas.http.listeners"
	consoleListenerKey = "barnabas.console.listener"
	metricsListenerKey = "barnabas.metrics.listener"
	loginListenerKey   = "barnabas.http.login.listener"
)

// Names of the listeners of the console and of the metrics, for their settings under listener.name.console and listener.name.metrics.
const (
	ConsoleListener = "CONSOLE"
	MetricsListener = "METRICS"
)

// httpListener reads a key with the address of one HTTP listener. It returns nil if the key is empty or wrong.
func (c *Config) httpListener(key, name string, fail func(key, format string, args ...any)) *Listener {
	entries, err := parseEndpoints(c.text(key))
	switch {
	case err != nil:
		fail(key, "%v", err)
		return nil
	case len(entries) == 0:
		return nil
	case len(entries) > 1 || (entries[0].name != "HTTP" && entries[0].name != "HTTPS"):
		fail(key, "want one address, HTTP://host:port or HTTPS://host:port")
		return nil
	}
	if slices.ContainsFunc(SplitCSV(c.text("listeners")), func(s string) bool { return strings.HasPrefix(strings.ToUpper(s), name+"://") }) {
		fail(key, "there is a listener %s in listeners, which would have the same settings: give it another name", name)
		return nil
	}
	l := &Listener{Name: name, Host: entries[0].host, Port: entries[0].port}
	if entries[0].name == "HTTPS" {
		l.Protocol = SSL
	}
	return l
}

// HTTPAnonymous reports whether an HTTP listener serves clients that have not logged in. That is the case if all of the
// broker's Kafka listeners, except controller listeners, are PLAINTEXT, or if barnabas.sasl.anonymous.enable is set for the
// HTTP listener.
func (c *Config) HTTPAnonymous(listener string) bool {
	return c.ListenerSwitch(listener, "barnabas.sasl.anonymous.enable") ||
		!slices.ContainsFunc(c.broker.Listeners, func(l Listener) bool { return !l.Controller && l.Protocol != Plaintext })
}

// HTTPPasswordListener returns the name of the Kafka listener whose PLAIN and SCRAM users may log in at an HTTP listener,
// or "" if there is none.
func (c *Config) HTTPPasswordListener(http Listener) string {
	return c.loginListener(http, c.servesPasswordMechanism)
}

// HTTPTokenListener returns the name of the Kafka listener whose mechanism OAUTHBEARER checks access tokens for an HTTP
// listener, or "" if there is none.
func (c *Config) HTTPTokenListener(http Listener) string {
	return c.loginListener(http, c.servesOAuthBearer)
}

// KeyStoreListener returns the name of the listener whose key store a listener uses. That is its own name, except for an HTTPS
// listener without a key store. It takes that of a Kafka listener with TLS: the one whose logins it accepts, or else the first
// for clients, or else the one between brokers.
func (c *Config) KeyStoreListener(l Listener) string {
	isSet := func(key string) bool {
		value, _ := c.ListenerValue(l.Name, "", "ssl.keystore."+key)
		return value != ""
	}
	isKafka := l.Controller || c.broker.Listeners.Find(l.Name) != nil
	if isKafka || slices.ContainsFunc([]string{"location", "key", "certificate.chain"}, isSet) {
		return l.Name
	}
	for _, fits := range []func(Listener) bool{
		func(k Listener) bool { return k.Name == c.HTTPPasswordListener(l) },
		func(k Listener) bool { return k.Name == c.HTTPTokenListener(l) },
		func(k Listener) bool { return !k.Controller && !k.InterBroker },
		func(k Listener) bool { return k.InterBroker },
	} {
		for _, k := range c.broker.Listeners {
			if k.Protocol.TLS() && fits(k) {
				return k.Name
			}
		}
	}
	return l.Name
}

func (c *Config) loginListener(http Listener, hasMechanism func(Listener) bool) string {
	named := strings.ToUpper(c.text(loginListenerKey))
	for _, l := range c.broker.Listeners {
		if hasMechanism(l) && (l.Name == named || (named == "" && !c.isStricterThanHTTP(l, http))) {
			return l.Name
		}
	}
	return ""
}

// isStricterThanHTTP reports whether a Kafka listener keeps out clients that an HTTP listener would let in with the same
// credentials. Such credentials open HTTP only if barnabas.http.login.listener names their listener.
func (c *Config) isStricterThanHTTP(kafka, http Listener) bool {
	hasOther := slices.ContainsFunc(c.broker.Listeners, func(l Listener) bool { return !l.Controller && !l.InterBroker })
	isForBrokers := kafka.InterBroker && hasOther
	// Behind a proxy, the address and the certificate that the HTTP listener asks for restrict only the proxy.
	isProxied := len(c.broker.TrustedProxies) > 0
	isLocal := isLoopback(kafka.Host) && (isProxied || !isLoopback(http.Host))
	needsCertificate := c.RequiresCertificate(kafka) && (isProxied || !c.RequiresCertificate(http))
	return isForBrokers || isLocal || needsCertificate
}

// RequiresCertificate reports whether TLS clients of a listener must send a certificate. As on Apache Kafka, a SASL
// listener asks for one only if ssl.client.auth is set with the listener's prefix.
func (c *Config) RequiresCertificate(l Listener) bool { return c.clientAuth(l) == "required" }

// TakesCertificates reports whether a listener asks for a certificate, and takes the principal from it.
func (c *Config) TakesCertificates(l Listener) bool {
	asks := c.clientAuth(l) == "required" || c.clientAuth(l) == "requested"
	return asks && (!l.Protocol.SASL() || c.ListenerSwitch(l.Name, CertificateLoginKey))
}

func (c *Config) clientAuth(l Listener) string {
	if !l.Protocol.TLS() || (l.Protocol.SASL() && !c.IsSet("listener.name."+strings.ToLower(l.Name)+".ssl.client.auth")) {
		return "none"
	}
	value, _ := c.ListenerValue(l.Name, "", "ssl.client.auth")
	return lower(value)
}

func (c *Config) servesPasswordMechanism(l Listener) bool {
	return c.servesMechanism(l, "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
}

func (c *Config) servesOAuthBearer(l Listener) bool { return c.servesMechanism(l, "OAUTHBEARER") }

// servesMechanism reports whether a listener of the broker enables one of the named SASL mechanisms.
func (c *Config) servesMechanism(l Listener, names ...string) bool {
	enabled, _ := c.ListenerValue(l.Name, "", "sasl.enabled.mechanisms")
	isNamed := func(mechanism string) bool { return slices.Contains(names, mechanism) }
	return !l.Controller && l.Protocol.SASL() && slices.ContainsFunc(SplitCSV(enabled), isNamed)
}

// checkLoginListener checks barnabas.http.login.listener. A node that is only a controller has no HTTP listeners.
func (c *Config) checkLoginListener(fail func(key, format string, args ...any)) {
	name := strings.ToUpper(c.text(loginListenerKey))
	listeners := c.listeners(func(string, string, ...any) {})
	if name == "" || !slices.ContainsFunc(listeners, func(l Listener) bool { return !l.Controller }) {
		return
	}
	if l := listeners.Find(name); l == nil || (!c.servesPasswordMechanism(*l) && !c.servesOAuthBearer(*l)) {
		fail(loginListenerKey, "%s is not a listener of the broker with the mechanism PLAIN, SCRAM or OAUTHBEARER", name)
	}
}

// checkOpenID checks the settings of the console's OpenID Connect provider.
func (c *Config) checkOpenID(fail func(key, format string, args ...any)) {
	const issuer, client, console = "barnabas.console.oidc.issuer", "barnabas.console.oidc.client.id", "barnabas.console.url"
	for _, key := range []string{issuer, console} {
		if text := c.text(key); text != "" && (!IsProtectedURL(text) || strings.ContainsAny(text, "?#")) {
			fail(key, "want an https URL without a query; http is only for this machine")
		}
	}
	if (c.text(issuer) == "") != (c.text(client) == "") {
		fail(issuer, "a provider needs both %s and %s", issuer, client)
	}
}

// IsProtectedURL reports whether secrets may be sent to a URL: it is https, or http on this machine.
func IsProtectedURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User != nil {
		return false
	}
	address, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || (u.Scheme == "http" && (u.Hostname() == "localhost" || address.IsLoopback()))
}
