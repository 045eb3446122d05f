package security

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/auth/ldap"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// accountLookup finds the LDAP account of a client that has logged in by a Kerberos ticket or a certificate, so that the client
// gets the account's groups. A listener has an accountLookup if barnabas.ldap.lookup.enable is set. Such a listener is said to be
// tied to the directory.
//
// The settings list the Kerberos realms and the certificate authorities whose names are accounts of the directory. A login from
// any other realm or authority is rejected, except as isExempt and byTicket describe. This ensures that the ACLs for a person's
// groups apply to every login with that person's principal.
type accountLookup struct {
	directory   *sharedDirectory
	realms      []string // barnabas.ldap.kerberos.realms
	authorities []string // barnabas.ldap.certificate.authorities: the subjects of the authorities
	superUsers  []auth.Principal
}

// newAccountLookup returns the accountLookup of a listener, or nil if the listener is not tied to a directory. It does not use
// the network.
func (m *Manager) newAccountLookup(c *config.Config, listener string) (a *accountLookup, err error) {
	if !c.IsTiedToDirectory(listener) {
		return a, nil
	}
	if c.LDAPServers(listener) == "" {
		return nil, fmt.Errorf("%s needs %s", config.LDAPLookupKey, config.LDAPURLsKey)
	}
	a = readAccountLookup(c, listener)
	file, err := c.JAASFile(auth.ReadFile)
	if err != nil {
		return nil, err
	}
	if a.directory, err = m.openDirectory(c, listener, file); err != nil {
		return nil, err
	}
	return a, nil
}

// readAccountLookup returns an accountLookup with the listener's settings. It leaves the field directory nil.
func readAccountLookup(c *config.Config, listener string) *accountLookup {
	realms, _ := c.ListenerValue(listener, auth.MechanismGSSAPI, config.LDAPRealmsKey)
	a := &accountLookup{realms: config.SplitCSV(realms)}
	authorities, _ := c.ListenerValue(listener, "", config.LDAPAuthoritiesKey)
	for subject := range strings.SplitSeq(authorities, ";") {
		if subject = strings.TrimSpace(subject); subject != "" {
			a.authorities = append(a.authorities, subject)
		}
	}
	a.superUsers, _ = acl.ParseSuperUsers(c.Broker().Authorization.SuperUsers) // the authorizer reports an error
	return a
}

// isExempt reports whether a principal logs in without a lookup in the directory. Nodes and super users do, so that the cluster
// keeps working and can be repaired while the directory is down. The comparison is exact, including case, so that the exemption
// applies to no other principal.
//
// A name is not exempt just because a PLAIN or SCRAM user has the same name. A person can have both such a password and an
// account. That person's tickets and certificates must still get the account's groups, and must stop working when the account is
// deleted.
func (a *accountLookup) isExempt(p auth.Principal) bool {
	return a.directory.manager.rejectNodePrincipal(p) != nil || slices.Contains(a.superUsers, p.WithoutGroups())
}

// byTicket links the identity from a Kerberos ticket to its account. It implements [kerberos.Options.LookUp].
//
// A ticket with a PAC already contains an account and its groups, written by Active Directory. Such a ticket is accepted without
// a lookup if its realm is not listed, or if the directory is down.
func (a *accountLookup) byTicket(peer *auth.Peer, client kerberos.Name, who auth.Identity) (auth.Identity, error) {
	hasPAC, isNamed := who.Principal.IsAccount(), slices.Contains(a.realms, client.Realm)
	name := client.Service
	switch {
	case a.isExempt(who.Principal), hasPAC && !isNamed:
		return who, nil
	case !isNamed:
		return auth.Identity{}, &auth.Failure{Reason: fmt.Errorf("the realm of %.200q is not in %s", client.String(), config.LDAPRealmsKey)}
	case hasPAC:
		name = who.Principal.Name[:strings.LastIndexByte(who.Principal.Name, '@')]
	case client.Host != "" && who.Principal.Name != client.Service:
		// The mapping rules have not mapped carl/host to the user carl, so we must not look up carl's account for it.
		name += "/" + client.Host
	}
	linked, err := a.link(peer, name, client.Realm, who)
	// If the directory is down, the groups in the PAC are enough. ErrTooManyLogins is retriable too, but it comes from the
	// broker's own limit on logins and is not an outage, so that login fails.
	if hasPAC && auth.IsRetriable(err) && !errors.Is(err, ldap.ErrTooManyLogins) {
		return who, nil
	}
	return linked, err
}

// byCertificate links the identity from a certificate to its account. The certificate's chain must end at one of a.authorities.
// Only the last certificate of a chain is compared, because it comes from the operator's trust store. The names of intermediate
// authorities are chosen by their issuers, so they prove nothing.
func (a *accountLookup) byCertificate(peer *auth.Peer, state tls.ConnectionState, who auth.Identity) (auth.Identity, error) {
	if a.isExempt(who.Principal) {
		return who, nil
	}
	var subject string
	isNamed := func(chain []*x509.Certificate) bool {
		// If the subject cannot be formatted, it is "", which matches no entry of a.authorities.
		subject, _ = tlsconf.FormatDN(chain[len(chain)-1].RawSubject)
		return slices.Contains(a.authorities, subject)
	}
	if !slices.ContainsFunc(state.VerifiedChains, isNamed) {
		return auth.Identity{}, fmt.Errorf("the authority %q is not in %s", subject, config.LDAPAuthoritiesKey)
	}
	return a.link(peer, who.Principal.Name, "", who)
}

// link looks up the account of a name, and returns who linked to that account; see [auth.Principal.LinkedTo]. The realm is "" for
// a certificate. The identity takes over the account's Validity, so the session ends when the account changes.
func (a *accountLookup) link(peer *auth.Peer, name, realm string, who auth.Identity) (auth.Identity, error) {
	m := a.directory.manager
	account, err := a.directory.servers.Identify(m.ctx, peer, name, realm)
	if err != nil {
		return auth.Identity{}, err
	}
	if err := m.rejectNodePrincipal(account.Principal); err != nil {
		return auth.Identity{}, &auth.Failure{Reason: err}
	}
	if who.Principal, err = who.Principal.LinkedTo(account.Principal); err != nil {
		return auth.Identity{}, &auth.Failure{Reason: err}
	}
	who.Validity = account.Validity
	return who, nil
}
