package security

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Listener holds the TLS and SASL settings with which one listener authenticates its clients. It implements
// network.Authenticator.
type Listener struct {
	// Constant after Manager.Listen.
	manager *Manager
	config  config.Listener
	gate    *auth.GateOptions // the SASL settings; nil on a listener without SASL
	files   *tlsconf.Server   // the key store and trust store; nil on a listener without TLS
	tls     *tls.Config       // always uses the current contents of the TLS files
	mapper  *tlsconf.Mapper   // maps certificates to principals; nil unless mapsCertificates
	lookup  *accountLookup    // nil unless barnabas.ldap.lookup.enable applies to the listener

	anonymous anonymousPrincipals
}

func (m *Manager) newListener(ctx context.Context, cfg config.Listener) (*Listener, error) {
	c := m.config.Load()
	l := &Listener{manager: m, config: cfg}
	var err error
	if l.anonymous, err = readAnonymousPrincipals(c, cfg); err != nil {
		return nil, err
	}
	if err := l.checkAnonymousPrincipals(); err != nil {
		return nil, err
	}
	if cfg.Protocol.TLS() {
		if l.files, err = tlsconf.NewServer(tlsOptions(c, cfg)); err != nil {
			return nil, err
		}
		l.tls = l.files.Config()
		for _, w := range l.files.Warnings() {
			if !m.warned[w] {
				m.logger.Warn("problem with the TLS settings of a listener", "listener", cfg.Name, "problem", w)
				m.warned[w] = true
			}
		}
		if mapsCertificates(c, cfg) {
			if l.mapper, err = readSSLPrincipalMapper(c, cfg); err != nil {
				return nil, err
			}
		}
	}
	if cfg.Protocol.SASL() {
		if l.gate, err = m.gateOptions(ctx, c, cfg); err != nil {
			return nil, err
		}
	}
	if l.lookup, err = m.newAccountLookup(c, cfg.Name); err != nil {
		return nil, err
	}
	if l.lookup != nil {
		l.lookup.directory.start()
	}
	m.listeners = append(m.listeners, l)
	return l, nil
}

// HTTPLogins returns the checkers of passwords and of access tokens for an HTTP listener. Each is nil if no Kafka listener
// provides it; see barnabas.http.login.listener. HTTPLogins is called after Listen has been called for the Kafka listeners.
func (m *Manager) HTTPLogins(http config.Listener) (passwords *Passwords, tokens *Bearer) {
	c := m.config.Load()
	for _, l := range m.listeners {
		if l.gate != nil && l.config.Name == c.HTTPPasswordListener(http) {
			passwords = l.Passwords()
		}
		if l.gate != nil && l.config.Name == c.HTTPTokenListener(http) {
			tokens = l.Bearer()
		}
	}
	return passwords, tokens
}

// TLS returns the configuration of the TLS handshake, nil on a listener without TLS.
func (l *Listener) TLS() *tls.Config { return l.tls }

// Gate returns the settings of SASL authentication, nil on a listener without SASL.
func (l *Listener) Gate() *auth.GateOptions { return l.gate }

// PlaintextAllowed reports whether a client may connect to this TLS listener without TLS (barnabas.tls.optional.enable). It
// returns false while ssl.client.auth is required. That setting can change while the listener is open, so each call reads it
// again.
func (l *Listener) PlaintextAllowed() bool {
	return l.anonymous.tlsOptional && !l.manager.config.Load().RequiresCertificate(l.config)
}

// CertificateIdentity returns the identity of a client that has sent a certificate. It is called on a listener without SASL, and
// on a listener with barnabas.sasl.certificate.enable. It may block while it looks the client up in the LDAP directory.
func (l *Listener) CertificateIdentity(state tls.ConnectionState, address netip.Addr) (auth.Identity, error) {
	p, err := l.mapper.Principal(state)
	if err == nil && !isBetweenNodes(l.config) {
		err = l.manager.rejectNodePrincipal(p)
	}
	if err != nil {
		return auth.Identity{}, err
	}
	if l.lookup == nil {
		return auth.Identity{Principal: p}, nil
	}
	return l.lookup.byCertificate(&auth.Peer{Listener: l.config.Name, Address: address, TLS: true}, state, auth.Identity{Principal: p})
}

// AnonymousPrincipal returns the principal of a client that has not authenticated. byAddress reports whether the principal
// was chosen by the client's address (barnabas.address.principals).
func (l *Listener) AnonymousPrincipal(address netip.Addr) (p auth.Principal, byAddress bool) {
	if p, ok := l.anonymous.addresses.find(address); ok {
		return p, true
	}
	return l.anonymous.principal, false
}

// CertificateValidity returns a function that checks whether a client's certificate has been revoked since the handshake. With
// security.profile=strict, the function also checks that the certificate is still trusted. The result is nil if there is nothing
// to check.
func (l *Listener) CertificateValidity(state tls.ConnectionState) auth.Validity {
	if l.files == nil {
		return nil
	}
	return l.files.PeerValidity(state)
}

// TokenExists reports whether a delegation token still exists. The server calls it after a client has authenticated by
// the token, because the token may have been removed during the login.
func (l *Listener) TokenExists(id string) bool { return l.manager.tokens.Exists(id) }

// Expiries returns when the certificates in the listener's stores expire, earliest first.
func (l *Listener) Expiries() []tlsconf.Expiry {
	if l.files == nil {
		return nil
	}
	return l.files.Expiries()
}

// ReloadTLS reads the TLS files again if they have changed.
func (l *Listener) ReloadTLS() error {
	if l.files == nil {
		return nil
	}
	_, err := l.files.Reload()
	return err
}

// mapsCertificates reports whether a client of a TLS listener can log in by its certificate. That is always so without SASL. With
// SASL, it needs barnabas.sasl.certificate.enable.
func mapsCertificates(c *config.Config, l config.Listener) bool {
	return !l.Protocol.SASL() || c.ListenerSwitch(l.Name, config.CertificateLoginKey)
}

func readSSLPrincipalMapper(c *config.Config, l config.Listener) (*tlsconf.Mapper, error) {
	rules, _ := c.ListenerValue(l.Name, "", "ssl.principal.mapping.rules")
	mapper, err := tlsconf.ParseMapper(rules)
	if err != nil {
		return nil, err
	}
	attributes, _ := c.ListenerValue(l.Name, "", config.GroupAttributesKey)
	mapper.GroupAttributes = config.SplitCSV(attributes)
	mapper.BySPIFFEID = c.ListenerSwitch(l.Name, config.SPIFFEKey)
	return mapper, nil
}

// tlsOptions reads the ssl.* settings of a listener. A listener can borrow the key store of another listener (see
// config.Config.KeyStoreListener). The key store's settings, ssl.allow.dn.changes and ssl.allow.san.changes then come from that
// other listener. The trust store and ssl.client.auth, which decide which clients are accepted, are never borrowed.
func tlsOptions(c *config.Config, l config.Listener) tlsconf.Options {
	owner := c.KeyStoreListener(l)
	lookup := func(key string) (string, bool) {
		name := l.Name
		if strings.HasPrefix(key, "ssl.keystore.") || key == "ssl.key.password" {
			name = owner
		}
		return c.ListenerValue(name, "", key)
	}
	o := tlsconf.ReadListenerOptions(lookup)
	o.VerifiesServers = isBetweenNodes(l)
	o.StrongSuitesOnly = c.IsStrict()
	o.ChecksOpenConnections = c.IsStrict()
	o.RequiresAltNames = c.IsStrict() && isBetweenNodes(l)
	o.ClientAuth, _ = lookup("ssl.client.auth")
	o.AllowDNChanges = c.ListenerSwitch(owner, "ssl.allow.dn.changes")
	o.AllowSANChanges = c.ListenerSwitch(owner, "ssl.allow.san.changes")
	// As on Apache Kafka, a SASL listener asks for client certificates only if ssl.client.auth is set with the listener's
	// prefix.
	if l.Protocol.SASL() && !c.IsSet("listener.name."+strings.ToLower(l.Name)+".ssl.client.auth") {
		o.ClientAuth = "none"
	}
	return o
}

// gateOptions reads the SASL settings of a listener.
func (m *Manager) gateOptions(ctx context.Context, c *config.Config, l config.Listener) (*auth.GateOptions, error) {
	file, err := c.JAASFile(auth.ReadFile)
	if err != nil {
		return nil, err
	}
	enabled, _ := c.ListenerValue(l.Name, "", "sasl.enabled.mechanisms")
	g := &auth.GateOptions{MaxReceiveBytes: int(c.Broker().Network.SaslServerMaxReceiveSize),
		APIVersionsMax: m.opts.APIVersionsMax, Now: m.opts.Clock.Now}
	reauth := map[string]time.Duration{}
	for _, name := range config.SplitCSV(enabled) {
		live := &liveMechanism{manager: m, listener: l.Name, name: name, admitsNodes: isBetweenNodes(l)}
		live.closesOnChange = c.ClosesOnPasswordChange(l.Name)
		if l.Controller && name != auth.MechanismPlain {
			options, _ := loginModuleOptions(c, l.Name, name, scramLoginModule, file) // other mechanisms have none
			live.quorumUser = options["username"]
		}
		if err := live.open(ctx, c, file); err != nil {
			return nil, err
		}
		g.Mechanisms = append(g.Mechanisms, live)
		text, _ := c.ListenerValue(l.Name, name, "connections.max.reauth.ms")
		ms, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("connections.max.reauth.ms of mechanism %s: %w", name, err)
		}
		reauth[name] = time.Duration(ms) * time.Millisecond
	}
	if len(g.Mechanisms) == 0 {
		return nil, errors.New("sasl.enabled.mechanisms is empty")
	}
	g.MaxReauth = func(mechanism string) time.Duration { return reauth[mechanism] }
	g.Anonymous = c.ListenerSwitch(l.Name, "barnabas.sasl.anonymous.enable")
	if c.ListenerSwitch(l.Name, "barnabas.su.enable") {
		if g.ChangePrincipal, err = principalChangeCheck(c.Broker().Authorization.SuperUsers); err != nil {
			return nil, err
		}
	}
	return g, nil
}
