package doctor

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// checkListener checks one listener: its socket, the address that it advertises, its certificate and its
// mechanisms.
func (x *examination) checkListener(ctx context.Context, l config.Listener) {
	running := x.checkPortBindable(ctx, l)
	x.running = x.running || running
	if l.Advertised {
		x.checkAdvertisedAddress(ctx, l, running)
	}
	check := security.CheckListener(ctx, x.c, l, x.o.Offline)
	x.checkTLS(l, check)
	if check.AnonymousErr != nil {
		x.add("security", Problem, "", "listener %s: %v", l.Name, check.AnonymousErr)
	}
	if check.SASLErr != nil {
		x.add("sasl", Problem, "", "listener %s: %v", l.Name, check.SASLErr)
	}
	x.checkDirectoryGroups(l, check)
	if x.c.LDAPServers(l.Name) != "" && !slices.ContainsFunc(x.c.AllListeners(), x.usesLDAP) {
		x.add("sasl", Problem, "Add PLAIN to sasl.enabled.mechanisms.", "listener %s: %s has no effect without PLAIN", l.Name, config.LDAPURLsKey)
	}
	for _, m := range check.Mechanisms {
		switch {
		case m.Skipped:
			x.add("sasl", Skipped, "", "listener %s: checking %s requires contacting other machines", l.Name, m.Name)
		case m.Err != nil:
			x.add("sasl", Problem, "", "listener %s: %s: %v", l.Name, m.Name, m.Err)
		case m.Name == "PLAIN" && x.usesLDAP(l):
			x.add("sasl", OK, "", "listener %s: PLAIN, with accounts and groups from %s", l.Name, x.c.LDAPServers(l.Name))
		case m.Name == "PLAIN" && x.hasNoPlainUsers(l):
			x.add("sasl", Warning, `user_NAME="password" in the options of its PlainLoginModule.`,
				"listener %s: PLAIN has no users: no client can log in with it", l.Name)
		default:
			x.add("sasl", OK, "", "listener %s: %s", l.Name, m.Name)
		}
	}
	if l.Advertised {
		x.reportClientSettings(l)
	}
}

// checkDirectoryGroups reports the logins of a listener that do not get the groups of the directory.
func (x *examination) checkDirectoryGroups(l config.Listener, check security.ListenerCheck) {
	if check.LookupErr != nil {
		x.add("security", Problem, "", "listener %s: %v", l.Name, check.LookupErr)
	}
	for _, w := range security.LookupWarnings(x.c, l) {
		x.add("security", Warning, w.Advice, "listener %s: %s", l.Name, w.Text)
	}
	if logins := security.LoginsWithoutDirectoryGroups(x.c, l); len(logins) > 0 {
		x.add("acl", Warning, config.LDAPLookupKey+" covers tickets, certificates and primary groups. For other logins, allow nothing to User:*.",
			"listener %s: a Deny for a group of the directory has no effect on %s", l.Name, strings.Join(logins, ", "))
	}
}

func (x *examination) usesLDAP(l config.Listener) bool {
	mechanisms, _ := x.c.ListenerValue(l.Name, "", "sasl.enabled.mechanisms")
	return x.c.IsTiedToDirectory(l.Name) || (x.c.LDAPServers(l.Name) != "" && slices.Contains(config.SplitCSV(mechanisms), "PLAIN"))
}

// hasNoPlainUsers reports whether the listener's PlainLoginModule is defined in the configuration and has no users.
func (x *examination) hasNoPlainUsers(l config.Listener) bool {
	entries, err := x.c.JAASOf(l.Name, "PLAIN", nil)
	if err != nil {
		return false // the module is defined in a separate JAAS file
	}
	for _, e := range entries {
		for _, o := range e.Options {
			if strings.HasPrefix(o.Name, "user_") {
				return false
			}
		}
	}
	return true
}

// checkPortBindable checks whether the listener's port can be bound. It returns true if a Kafka broker already listens on the port.
// That may be the very broker whose configuration is being checked.
func (x *examination) checkPortBindable(ctx context.Context, l config.Listener) (running bool) {
	if l.Port == 0 {
		x.add("listener", OK, "", "listener %s binds any free port", l.Name)
		return false
	}
	err := x.s.Listen(ctx, bindAddress(l))
	if err == nil {
		x.add("listener", OK, "", "listener %s can bind %s", l.Name, bindAddress(l))
		return false
	}
	r, probeErr := x.s.Probe(ctx, localAddress(l))
	switch {
	case probeErr == nil && r.Kafka:
		x.add("listener", Warning, "Nothing to do if it is this broker.", "listener %s: a broker runs on %s already; it %s", l.Name, bindAddress(l), r.String())
		return true
	case probeErr == nil && r.ClientCertIsRequired: // the probe has no certificate, so it cannot learn more
		x.add("listener", Warning, "Nothing to do if it is this broker.",
			"listener %s: a server that requires client certificates runs on %s already", l.Name, bindAddress(l))
		return true
	case probeErr == nil:
		x.add("listener", Problem, "Stop it, or choose another port.", "listener %s: %s is used by a program that is not a Kafka broker", l.Name, bindAddress(l))
	default:
		x.add("listener", Problem, "", "listener %s cannot bind %s: %v", l.Name, bindAddress(l), err)
	}
	return false
}

// localAddress returns an address at which this machine reaches a listener.
func localAddress(l config.Listener) string {
	if a, err := netip.ParseAddr(l.Host); l.Host == "" || (err == nil && a.IsUnspecified()) {
		l.Host = "localhost"
	}
	return bindAddress(l)
}

// checkAdvertisedAddress checks whether clients can connect to the address that the listener advertises.
func (x *examination) checkAdvertisedAddress(ctx context.Context, l config.Listener, running bool) {
	host, port := x.advertisedAddress(l)
	advertised := net.JoinHostPort(host, port)
	if a, err := netip.ParseAddr(host); err == nil {
		if a.IsLoopback() && !isLoopback(l.Host) {
			x.add("listener", Warning, "Set advertised.listeners to the address that clients use.",
				"listener %s advertises %s, a loopback address: clients on other machines cannot connect", l.Name, advertised)
		}
		return
	}
	if x.o.Offline {
		return
	}
	addresses, err := x.s.Resolve(ctx, host)
	switch {
	case err != nil:
		status, do := Problem, "advertised.listeners must name a host that clients can resolve."
		if l.AdvertisedHost == "" {
			do = "It is this machine's own name. " + do
		}
		x.add("listener", status, do, "listener %s advertises %s, but the name cannot be resolved here: %v", l.Name, advertised, err)
		return
	case len(addresses) > 0 && addresses[0].Unmap().IsLoopback() && host != "localhost" && !isLoopback(l.Host):
		x.add("listener", Warning, "Other machines may resolve it to another address; /etc/hosts is the usual reason.",
			"listener %s advertises %s, which resolves to %v here", l.Name, advertised, addresses[0].Unmap())
		return
	}
	if running {
		if _, err := x.s.Probe(ctx, advertised); err != nil {
			x.add("listener", Problem, "Check for a firewall, or a wrong port in advertised.listeners.",
				"listener %s advertises %s, but nothing responds there: %v", l.Name, advertised, err)
			return
		}
	}
	x.add("listener", OK, "", "listener %s advertises %s", l.Name, advertised)
}

func isLoopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return (err == nil && a.IsLoopback()) || host == "localhost"
}

// soon is how long before a certificate expires the report warns of it.
const soon = 30 * 24 * time.Hour

// checkTLS checks the certificates that a listener shows its clients, if it has TLS.
func (x *examination) checkTLS(l config.Listener, check security.ListenerCheck) {
	if check.TLSErr != nil {
		x.add("certificate", Problem, "", "listener %s: %v", l.Name, check.TLSErr)
	} else if check.TLS != nil {
		x.checkCertificate(l, check.TLS)
	}
}

func (x *examination) checkCertificate(l config.Listener, s *tlsconf.Server) {
	for _, w := range s.Warnings() {
		x.add("certificate", Warning, "", "listener %s: %s", l.Name, w)
	}
	x.checkRevocationLists(l, s)
	for _, e := range s.Expiries() {
		left := e.NotAfter.Sub(x.s.Now())
		what := fmt.Sprintf("listener %s: the %s certificate %s", l.Name, e.Role, e.Subject)
		switch {
		case left < 0 && e.Role == "trusted":
			x.add("certificate", Warning, "", "%s expired on %s: clients with its certificates are rejected", what, e.NotAfter.Format(time.DateOnly))
		case left < 0:
			x.add("certificate", Problem, "", "%s expired on %s: clients reject it", what, e.NotAfter.Format(time.DateOnly))
		case left < soon:
			x.add("certificate", Warning, "", "%s expires on %s", what, e.NotAfter.Format(time.DateOnly))
		}
	}
	config, err := s.Config().GetConfigForClient(nil)
	if err != nil || len(config.Certificates) == 0 {
		return
	}
	leaf := config.Certificates[0].Leaf
	if x.s.Now().Before(leaf.NotBefore) {
		x.add("certificate", Problem, "Check this machine's clock.",
			"listener %s: the certificate is not valid before %s", l.Name, leaf.NotBefore.Format(time.RFC3339))
	}
	x.checkChain(l, config.Certificates[0].Certificate)
	host, _ := x.advertisedAddress(l)
	if l.Advertised {
		if err := leaf.VerifyHostname(host); err != nil {
			do := "Get a certificate for the host that advertised.listeners names: barnabas cert server, for tests."
			if tlsconf.HostRuleOf(x.c.IsStrict()).VerifyHost(leaf, host) == nil {
				x.add("certificate", Warning, do, "listener %s: the certificate has %s only in its CN; Go clients need a subject alternative name", l.Name, host)
				return
			}
			if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
				do = "It has no host as a subject alternative name. " + do
			}
			x.add("certificate", Problem, do, "listener %s advertises %s, but the certificate is not valid for that host: %v", l.Name, host, err)
			return
		}
	}
	x.add("certificate", OK, "", "listener %s: %s, valid until %s", l.Name, certificateSubject(leaf), leaf.NotAfter.Format(time.DateOnly))
}

// checkRevocationLists reports the lists that a listener has read. An invalid list fails earlier, like an invalid store.
func (x *examination) checkRevocationLists(l config.Listener, s *tlsconf.Server) {
	for _, list := range s.RevocationLists() {
		what := fmt.Sprintf("listener %s: the revocation list of %s in %s", l.Name, list.Issuer, list.Path)
		if list.IsStale(x.s.Now()) {
			x.add("certificate", Warning, "Get the authority's current list.", "%s has been out of date since %s", what, list.NextUpdate.Format(time.DateOnly))
		} else {
			x.add("certificate", OK, "", "%s: %d revoked", what, list.Count)
		}
	}
	if err := s.CheckOwnCertificates(); err != nil {
		x.add("certificate", Problem, "Get a new certificate: other nodes reject this one.", "listener %s: %v", l.Name, err)
	}
}

func certificateSubject(c *x509.Certificate) string {
	if dn, err := tlsconf.FormatDN(c.RawSubject); err == nil {
		return dn
	}
	return c.Subject.String()
}

// checkChain checks that each certificate is signed by the next one, up to an authority.
func (x *examination) checkChain(l config.Listener, raw [][]byte) {
	var chain []*x509.Certificate
	for _, der := range raw {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return
		}
		chain = append(chain, c)
	}
	for i, c := range chain {
		switch {
		case string(c.RawIssuer) == string(c.RawSubject): // the root
		case i+1 == len(chain) && i == 0:
			x.add("certificate", Warning, "If an intermediate authority signed it, add that authority's certificate to the key store.",
				"listener %s: the key store holds only the broker's own certificate, without that of %s", l.Name, c.Issuer)
		case i+1 < len(chain) && c.CheckSignatureFrom(chain[i+1]) != nil:
			x.add("certificate", Problem, "The chain begins with the broker's certificate, each one signed by the next.",
				"listener %s: %s is not signed by %s, which comes next in the key store",
				l.Name, certificateSubject(c), certificateSubject(chain[i+1]))
			return
		}
	}
	usage := chain[0].ExtKeyUsage
	if len(usage) > 0 && !slices.Contains(usage, x509.ExtKeyUsageServerAuth) && !slices.Contains(usage, x509.ExtKeyUsageAny) {
		x.add("certificate", Problem, "", "listener %s: the certificate is not for servers (extended key usage)", l.Name)
	}
}

// reportClientSettings adds to the report what a client of the listener needs.
func (x *examination) reportClientSettings(l config.Listener) {
	host, port := x.advertisedAddress(l)
	c := Client{Listener: l.Name, Address: net.JoinHostPort(host, port), SecurityProtocol: l.Protocol.String()}
	var p strings.Builder
	fmt.Fprintf(&p, "bootstrap.servers=%s\nsecurity.protocol=%s\n", c.Address, c.SecurityProtocol)
	if l.Protocol.TLS() {
		c.Certificate, _ = x.c.ListenerValue(l.Name, "", "ssl.client.auth")
		if c.Certificate == "" || (l.Protocol.SASL() && !x.c.IsSet("listener.name."+strings.ToLower(l.Name)+".ssl.client.auth")) {
			c.Certificate = "none"
		}
		p.WriteString("ssl.truststore.type=PEM\nssl.truststore.location=<the authority's certificate>\n")
		if c.Certificate != "none" {
			fmt.Fprintf(&p, "# a certificate of the client is %s:\nssl.keystore.type=PEM\nssl.keystore.location=<key and certificate>\n", c.Certificate)
		}
	}
	if l.Protocol.SASL() {
		text, _ := x.c.ListenerValue(l.Name, "", "sasl.enabled.mechanisms")
		for _, m := range strings.Split(text, ",") {
			c.Mechanisms = append(c.Mechanisms, strings.TrimSpace(m))
		}
		m := recommendedMechanism(c.Mechanisms)
		fmt.Fprintf(&p, "sasl.mechanism=%s\n", m)
		switch m {
		case "GSSAPI":
			p.WriteString("sasl.kerberos.service.name=kafka\n" +
				"sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"<file>\" principal=\"<name@REALM>\";\n")
		case "OAUTHBEARER":
			p.WriteString("sasl.oauthbearer.token.endpoint.url=<the issuer's>\n" +
				"sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=\"<id>\" clientSecret=\"<secret>\";\n")
		case "PLAIN":
			p.WriteString("sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"<name>\" password=\"<password>\";\n")
		default:
			p.WriteString("sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"<name>\" password=\"<password>\";\n")
		}
	}
	c.Properties = p.String()
	x.Clients = append(x.Clients, c)
}

// recommendedMechanism returns the mechanism that the report recommends.
func recommendedMechanism(mechanisms []string) string {
	for _, m := range []string{"SCRAM-SHA-512", "SCRAM-SHA-256", "GSSAPI", "OAUTHBEARER", "PLAIN"} {
		if slices.Contains(mechanisms, m) {
			return m
		}
	}
	return "PLAIN"
}
