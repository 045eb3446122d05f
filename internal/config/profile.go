package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Weakness is a setting that gives clients more access than is safe. The broker warns of it at start, and does not start
// at all with security.profile=strict.
type Weakness struct {
	Key  string // the key to change
	Text string // describes the weakness in one sentence, without a full stop
	// Local means that only clients on this machine could exploit it. The broker then logs no warning.
	Local bool
	// Advice says what to do, as a sentence. It is empty if Key has to be changed.
	Advice string
}

// strictProfile is the value of security.profile that rejects weaknesses.
const strictProfile = "strict"

// IsStrict reports whether security.profile is strict.
func (c *Config) IsStrict() bool { return c.text("security.profile") == strictProfile }

const closeOnPasswordChangeKey = "barnabas.sasl.close.on.password.change"

// ClosesOnPasswordChange reports whether a listener closes the connections whose password has been changed.
func (c *Config) ClosesOnPasswordChange(listener string) bool {
	return c.IsStrict() || c.ListenerSwitch(listener, closeOnPasswordChangeKey)
}

// Weaknesses returns all weaknesses of the settings, each once. It does not read the files that the settings refer to, such
// as user files and certificates.
func (c *Config) Weaknesses() []Weakness {
	var list []Weakness
	add := func(local bool, key, format string, args ...any) {
		w := Weakness{Key: key, Text: fmt.Sprintf(format, args...), Local: local}
		if !slices.Contains(list, w) {
			list = append(list, w)
		}
	}
	anyAuthenticates := false
	allLocal := true
	for i := range c.broker.Listeners {
		l := &c.broker.Listeners[i]
		if l.Controller {
			continue
		}
		local := isLoopback(l.Host) && len(c.ProxyNetworks(l.Name)) == 0
		allLocal = allLocal && local
		anyAuthenticates = c.reportListenerWeaknesses(l, func(key, format string, args ...any) { add(local, key, format, args...) }) || anyAuthenticates
	}
	for i := range c.broker.HTTPListeners {
		c.reportHTTPWeaknesses(httpListenersKey, &c.broker.HTTPListeners[i], add)
	}
	if l := c.broker.Console; l != nil {
		c.reportHTTPWeaknesses(consoleListenerKey, l, add)
	}
	if l := c.broker.Metrics; l != nil {
		c.reportHTTPWeaknesses(metricsListenerKey, l, add)
	}
	c.reportControllerWeaknesses(add)
	c.reportUncheckedHostNames(add)
	c.reportUnreachedRestrictions(add)
	c.reportStoreWeaknesses(add)
	a := c.broker.Authorization
	if a.ClassName == "" {
		add(allLocal || !anyAuthenticates, "authorizer.class.name", "there is no authorizer: every client may do everything")
	}
	if a.AllowEveryoneIfNoACLFound {
		add(false, "allow.everyone.if.no.acl.found", "every user may do everything with a resource that no ACL names, such as a new topic")
	}
	if c.IsStrict() && c.PasswordMinLength() < strictPasswordLength {
		add(false, PasswordMinLengthKey, "new passwords may have fewer than %d characters", strictPasswordLength)
	}
	if a.DryRun {
		add(false, "barnabas.acl.dry.run", "ACLs ARE NOT IN FORCE: requests that they deny are logged but allowed")
	}
	for _, user := range strings.Split(a.SuperUsers, ";") {
		if user = strings.TrimSpace(user); user == "User:ANONYMOUS" || user == "User:*" {
			add(allLocal, "super.users", "%s is a super user, so unauthenticated clients may do everything", user)
		}
	}
	if host, _, err := net.SplitHostPort(c.broker.AdminListener); err == nil && !isLoopback(host) && !c.broker.AdminProbesOnly {
		add(false, "barnabas.admin.listener", "the administration port has no authentication and is open to other machines; "+
			"barnabas.admin.probes.only limits it to health probes, and barnabas.metrics.listener serves metrics with authentication")
	}
	return list
}

// reportHTTPWeaknesses reports the weaknesses of an HTTP listener.
func (c *Config) reportHTTPWeaknesses(key string, l *Listener, add func(local bool, key, format string, args ...any)) {
	local, at := isLoopback(l.Host), net.JoinHostPort(l.Host, strconv.Itoa(l.Port))
	if l.Protocol == Plaintext {
		add(local, key, "the HTTP listener (%s) does not encrypt: passwords are sent in clear text", at)
	} else {
		c.reportTLSWeaknesses(l, l.Name+" ("+at+")", func(key, format string, args ...any) { add(local, key, format, args...) })
	}
	if c.HTTPAnonymous(l.Name) {
		add(local, key, "the listener %s (%s) serves clients that have not logged in", l.Name, at)
	}
}

// reportControllerWeaknesses reports weaknesses of the connections between the cluster's nodes and its controllers. All metadata
// goes over these connections, and a client that can open one can change it. If there is a cluster secret, the
// listener's own protocol does not matter.
func (c *Config) reportControllerWeaknesses(add func(local bool, key, format string, args ...any)) {
	const key = "barnabas.cluster.secret"
	m := &c.broker.Metadata
	i := slices.IndexFunc(c.broker.Listeners, func(l Listener) bool { return l.Controller })
	if m.Secret != "" && !m.RequiresSecret() {
		add(false, SecretModeKey, "nodes need not prove the cluster secret, so every program that reaches them can pass for a node")
	}
	if m.Secret != "" || (i < 0 && !m.NoController) {
		return
	}
	l := &Listener{Name: m.ControllerListener, Protocol: m.ControllerProtocol} // the remote controllers' listener
	local := !slices.ContainsFunc(m.Controllers, func(v Voter) bool { return !isLoopback(v.Host) })
	if i >= 0 {
		l = &c.broker.Listeners[i]
		local = isLoopback(l.Host)
		if l.Protocol.TLS() {
			c.reportListenerWeaknesses(l, func(key, format string, args ...any) { add(local, key, format, args...) })
		}
	}
	switch {
	case l.Protocol == Plaintext && i >= 0 && len(m.Controllers) <= 1 && c.ClientsMustLogIn():
		// Only the metadata shows whether brokers have joined this node, so the text covers both cases.
		add(local, key, "without it every program on this machine can read and change all metadata through the controller listener %s; "+
			"other machines are rejected unless the cluster has further nodes", l.Name)
	case l.Protocol == Plaintext:
		add(local, key, "without it every program that reaches the controller listener %s can read and change all metadata", l.Name)
	case l.Protocol == SaslPlaintext:
		add(local, key, "without it the controller listener %s does not encrypt: "+
			"all metadata can be read and changed in transit, and with PLAIN so can the nodes' passwords", l.Name)
	}
}

// reportUncheckedHostNames reports the connections to other nodes on which any certificate of a trusted authority passes for
// the node's. A client that has such a certificate, and gets between two nodes, reads their logins and records.
func (c *Config) reportUncheckedHostNames(add func(local bool, key, format string, args ...any)) {
	const name = "ssl.endpoint.identification.algorithm"
	var dialed []*Listener
	if l := c.broker.Listeners.InterBroker(); l != nil {
		dialed = append(dialed, l)
	}
	if m := &c.broker.Metadata; m.Secret == "" && m.ControllerListener != "" {
		dialed = append(dialed, &Listener{Name: m.ControllerListener, Protocol: m.ControllerProtocol})
	}
	for _, l := range dialed {
		if value, key := c.listenerSettingLookups(l); l.Protocol.TLS() && value(name) == "" {
			add(false, key(name), "nodes do not check the host name in each other's certificate on listener %s", l.Name)
		}
	}
}

// listenerSettingLookups returns functions that give the value of a setting for a listener, and the key under which it is set.
func (c *Config) listenerSettingLookups(l *Listener) (value, key func(name string) string) {
	prefixed := listenerPrefix + lower(l.Name) + "."
	value = func(name string) string { v, _ := c.ListenerValue(l.Name, "", name); return v }
	key = func(name string) string {
		if c.IsSet(prefixed + name) {
			return prefixed + name
		}
		return name
	}
	return value, key
}

// reportListenerWeaknesses reports the weaknesses of one listener, and returns whether the listener authenticates its clients.
func (c *Config) reportListenerWeaknesses(l *Listener, add func(key, format string, args ...any)) (authenticates bool) {
	at := l.Name + " (" + net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) + ")"
	value, key := c.listenerSettingLookups(l)
	optional := c.ListenerSwitch(l.Name, "barnabas.tls.optional.enable")
	switch l.Protocol {
	case Plaintext:
		add("listeners", "listener %s does not authenticate clients, and its traffic can be read and changed in transit", at)
		if m, ok := c.ListenerValue(l.Name, "", "barnabas.address.principals"); ok && m != "" {
			add(key("barnabas.address.principals"), "listener %s identifies clients by their IP address", at)
		}
		return false
	case SSL:
		authenticates = value("ssl.client.auth") == "required"
		if !authenticates {
			add(key("ssl.client.auth"), "listener %s does not require a certificate of its clients", at)
		}
	case SaslPlaintext:
		authenticates = true
		add("listeners", "listener %s does not encrypt: its traffic can be read and changed in transit", at)
		if slices.Contains(SplitCSV(value("sasl.enabled.mechanisms")), "PLAIN") {
			add(key("sasl.enabled.mechanisms"), "on listener %s passwords are sent in clear text (PLAIN without TLS)", at)
		}
	case SaslSSL:
		authenticates = true
	}
	if optional {
		add(key("barnabas.tls.optional.enable"), "listener %s also serves clients without TLS", at)
	}
	if l.Protocol.TLS() {
		c.reportTLSWeaknesses(l, at, add)
	}
	if !l.Protocol.SASL() {
		return authenticates
	}
	if name := key(closeOnPasswordChangeKey); c.IsSet(name) && !c.ListenerSwitch(l.Name, closeOnPasswordChangeKey) {
		add(name, "listener %s keeps connections open after their password is changed", at)
	}
	if c.ListenerSwitch(l.Name, "barnabas.sasl.anonymous.enable") {
		add(key("barnabas.sasl.anonymous.enable"), "listener %s serves clients that have not logged in", at)
		authenticates = false
	}
	if slices.Contains(SplitCSV(value("sasl.enabled.mechanisms")), "OAUTHBEARER") {
		c.reportBearerWeaknesses(l, at, add)
	}
	return authenticates
}

// weakCiphers are parts of the names of cipher suites that no client needs today: those with static RSA keys, and those
// with modes that have known attacks.
var weakCiphers = []string{"_RC4_", "_3DES_", "_CBC_", "TLS_RSA_", "SSL_RSA_"}

// IsWeakCipher reports whether the strict profile rejects a cipher suite.
func IsWeakCipher(suite string) bool {
	return slices.ContainsFunc(weakCiphers, func(part string) bool { return strings.Contains(suite, part) })
}

func (c *Config) reportTLSWeaknesses(l *Listener, at string, add func(key, format string, args ...any)) {
	value, key := c.listenerSettingLookups(l)
	for _, version := range SplitCSV(value("ssl.enabled.protocols")) {
		if version == "TLSv1" || version == "TLSv1.1" {
			add(key("ssl.enabled.protocols"), "listener %s allows %s", at, version)
		}
	}
	for _, suite := range SplitCSV(value("ssl.cipher.suites")) {
		if IsWeakCipher(suite) {
			add(key("ssl.cipher.suites"), "listener %s allows the weak cipher suite %s", at, suite)
		}
	}
	if c.trustsSystemCAs(l) {
		add(key("ssl.truststore.location"), "listener %s accepts client certificates from every CA that this machine trusts, including all public CAs", at)
	}
}

// trustsSystemCAs reports whether a listener with TLS asks for client certificates and has no trust store.
func (c *Config) trustsSystemCAs(l *Listener) bool {
	value, _ := c.listenerSettingLookups(l)
	auth := value("ssl.client.auth")
	if l.Protocol.SASL() && !c.IsSet(listenerPrefix+lower(l.Name)+".ssl.client.auth") {
		auth = "none"
	}
	return auth != "" && auth != "none" && value("ssl.truststore.location") == "" && value("ssl.truststore.certificates") == ""
}

func (c *Config) reportBearerWeaknesses(l *Listener, at string, add func(key, format string, args ...any)) {
	value := func(name string) string {
		v, _ := c.ListenerValue(l.Name, "OAUTHBEARER", "sasl.oauthbearer."+name)
		return v
	}
	if c.ListenerSwitch(l.Name, "barnabas.oauthbearer.unsecured.allowed") {
		add("barnabas.oauthbearer.unsecured.allowed", "listener %s may accept unsigned tokens, so a client can claim to be any user", at)
	}
	if c.UsesStrimziValidator(l.Name) {
		if options, err := c.StrimziOptions(l.Name, nil); err == nil {
			for _, weakness := range options.Weaknesses() {
				add(bearerJAASKey(l.Name), "listener %s %s", at, weakness)
			}
		}
		return
	}
	for _, claim := range []string{"audience", "issuer"} {
		if value("expected."+claim) == "" && strings.EqualFold(value("allow.unverified."+claim), "true") {
			add("sasl.oauthbearer.allow.unverified."+claim, "listener %s accepts tokens of any "+claim, at)
		}
	}
	if url := value("jwks.endpoint.url"); strings.HasPrefix(strings.ToLower(url), "http://") {
		add("sasl.oauthbearer.jwks.endpoint.url", "listener %s fetches the token verification keys without TLS", at)
	}
}

// isLoopback reports whether only this machine can reach a host.
func isLoopback(host string) bool {
	a, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return (err == nil && a.Unmap().IsLoopback()) || host == "localhost"
}

// CheckProfile returns why security.profile=strict forbids the settings. It returns nil if the settings have no weaknesses,
// or if security.profile is not strict.
func (c *Config) CheckProfile() error {
	if !c.IsStrict() {
		return nil
	}
	for _, w := range c.Weaknesses() {
		return fmt.Errorf("%s: security.profile=strict: %s", w.Key, w.Text)
	}
	return nil
}

// enforceStrictProfile reports all weaknesses as problems if security.profile is strict.
func (l *loader) enforceStrictProfile() {
	if !l.c.IsStrict() {
		return
	}
	for _, w := range l.c.Weaknesses() {
		l.failKey(w.Key, "security.profile=strict: %s", w.Text)
	}
}
