package config

import (
	"maps"
	"slices"
	"strings"
)

const clientAuthKey = "ssl.client.auth"

// listenerRestrictions are the keys with which an operator restricts access to one listener, each with the value that restricts nothing.
var listenerRestrictions = map[string]string{
	clientAuthKey: "none", "ssl.enabled.protocols": "", "ssl.cipher.suites": "", "ssl.truststore.location": "", "ssl.truststore.certificates": "",
	"barnabas.tls.crl.files": "", "barnabas.tls.post.quantum.required": "false",
	"sasl.enabled.mechanisms": "", "sasl.oauthbearer.expected.audience": "", "sasl.oauthbearer.expected.issuer": "",
	"connections.max.reauth.ms": "0", closeOnPasswordChangeKey: "false",
}

// reportUnreachedRestrictions reports the settings that restrict access and reach no listener. Their author believes in a protection
// that does not exist. A node that is only a controller reports none, because it often shares its file with the brokers.
func (c *Config) reportUnreachedRestrictions(add func(local bool, key, format string, args ...any)) {
	if !c.hasBrokerRole() {
		return
	}
	for _, name := range slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Keys(c.static)), slices.Collect(maps.Keys(c.perBroker))))) {
		k, listener, _ := lookupPrefixed(name)
		if k == nil {
			continue
		}
		value, _ := c.Value(name)
		if harmless, restricts := listenerRestrictions[k.Name]; !restricts || value == "" || strings.EqualFold(value, harmless) {
			continue
		}
		// With "requested", clients without a certificate still connect, so it is no restriction. The chart sets it whenever TLS is on, and
		// the strict profile would otherwise stop a release with SASL_SSL.
		if k.Name == clientAuthKey && strings.EqualFold(value, "requested") {
			continue
		}
		if reason := c.whyUnreached(k.Name, listener); reason != "" {
			add(false, name, "%s has no effect: %s", name, reason)
		}
	}
}

// whyUnreached returns why a key with the prefix of a listener, which may be empty, reaches no listener. It returns "" if it reaches one.
func (c *Config) whyUnreached(key, prefix string) string {
	listeners := c.AllListeners()
	if m := &c.broker.Metadata; m.ControllerListener != "" && listeners.Find(m.ControllerListener) == nil {
		listeners = append(listeners, Listener{Name: m.ControllerListener, Protocol: m.ControllerProtocol}) // that of the remote controllers
	}
	if prefix == "" {
		if key == clientAuthKey {
			return c.whyClientAuthIsUnreached(listeners)
		}
		return ""
	}
	i := slices.IndexFunc(listeners, func(l Listener) bool { return lower(l.Name) == prefix })
	isOfControllers := slices.ContainsFunc(c.list("controller.listener.names"), func(name string) bool { return lower(name) == prefix })
	switch {
	case i < 0 && !isOfControllers:
		return "its prefix is not the name of a listener of this node, in lower case"
	case i >= 0 && key == clientAuthKey && !listeners[i].Protocol.TLS():
		return "listener " + listeners[i].Name + " has no TLS"
	}
	return ""
}

// whyClientAuthIsUnreached is whyUnreached for ssl.client.auth without a prefix, which a listener with SASL_SSL ignores.
func (c *Config) whyClientAuthIsUnreached(listeners Listeners) string {
	reason := "no listener has TLS"
	if slices.ContainsFunc(listeners, func(l Listener) bool { return l.Protocol.TLS() }) {
		reason = "" // a listener that has a value of its own is as its author means it
	}
	for _, l := range listeners {
		switch own := listenerPrefix + lower(l.Name) + "." + clientAuthKey; {
		case !l.Protocol.TLS() || c.IsSet(own):
		case !l.Protocol.SASL():
			return ""
		default:
			reason = "a listener with SASL_SSL asks for client certificates only with " + own
		}
	}
	return reason
}
