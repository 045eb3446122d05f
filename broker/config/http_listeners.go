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
	case len(entries) > 1 || entries[0].name != "HTTP" && entries[0].name != "HTTPS":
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
	return u.Scheme == "https" || u.Scheme == "http" && (u.Hostname() == "localhost" || address.IsLoopback())
}
