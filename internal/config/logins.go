package config

import "slices"

// RequiresLogin reports whether a Kafka listener or a controller listener serves only peers that have proved who they are: by
// SASL, by a certificate or, at a controller listener, by the cluster secret.
func (c *Config) RequiresLogin(l Listener) bool {
	needsSASL := l.Protocol.SASL() && !c.ListenerSwitch(l.Name, "barnabas.sasl.anonymous.enable")
	return needsSASL || c.RequiresCertificate(l) || (l.Controller && c.broker.Metadata.RequiresSecret())
}

// ClientsMustLogIn reports whether the node has a listener with a login for clients, and none at which other machines are served
// without one.
func (c *Config) ClientsMustLogIn() bool {
	hasLogin := func(l Listener) bool { return !l.Controller && c.RequiresLogin(l) }
	isOpen := func(l Listener) bool { return !l.Controller && !l.IsLocal() && !c.RequiresLogin(l) }
	return slices.ContainsFunc(c.broker.Listeners, hasLogin) && !slices.ContainsFunc(c.broker.Listeners, isOpen)
}

// OpenControllerListener returns the name of the controller listener if other machines reach it without a login, and otherwise "".
// A broker that is no controller sees only its own side of that listener. It cannot tell whether a controller with TLS requires
// certificates, so it reports only PLAINTEXT.
func (c *Config) OpenControllerListener() string {
	m := &c.broker.Metadata
	if m.NoController {
		isRemote := slices.ContainsFunc(m.Controllers, func(v Voter) bool { return !isLoopback(v.Host) })
		if isRemote && !m.RequiresSecret() && m.ControllerProtocol == Plaintext {
			return m.ControllerListener
		}
		return ""
	}
	for _, l := range c.broker.Listeners {
		isBound := l.Controller && (l.Name == m.ControllerListener || m.ControllerListener == "") // the node opens no other one
		if isBound && !l.IsLocal() && !c.RequiresLogin(l) {
			return l.Name
		}
	}
	return ""
}

// takesLogins reports whether clients can log in at a listener of b. The controller listener counts only on a node without a broker,
// where tools have no other.
func (c *Config) takesLogins(b *Broker) bool {
	if b.Metadata.NoBroker && b.Metadata.RequiresSecret() { // tools log in with the secret, and can then change ACLs
		return true
	}
	return slices.ContainsFunc(b.Listeners, func(l Listener) bool {
		return l.Controller == b.Metadata.NoBroker && (l.Protocol.SASL() || c.TakesCertificates(l))
	})
}
