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

// accountLookup finds the accounts of tickets and certificates on a listener that is tied to a directory. It rejects those of other
// realms and authorities. Otherwise they could have the principal of a person without that person's groups.
type accountLookup struct {
	directory   *sharedDirectory
	realms      []string
	authorities []string // their subjects
	superUsers  []auth.Principal
}

// newAccountLookup returns nil for a listener that is not tied. It does not use the network.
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

// readAccountLookup returns the settings of a tied listener, without a directory.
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

// isExempt reports whether a principal is that of a node or a super user. These log in without the directory, so that the cluster
// works and can be repaired while the directory is down. The spelling must be exact, or a person could shed their groups by asking
// for a ticket in upper case.
//
// The name of a local user is not exempt. A person may have a password of PLAIN or SCRAM beside an account, or may have had one
// years ago. Their ticket would then escape each Deny for their groups, and would work after the account is deleted.
func (a *accountLookup) isExempt(p auth.Principal) bool {
	return a.directory.manager.rejectNodePrincipal(p) != nil || slices.Contains(a.superUsers, p.WithoutGroups())
}

// byTicket implements [kerberos.Options.LookUp].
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
	case client.Host != "" && who.Principal.Name != client.Service: // the rules say that carl/host is not carl
		name += "/" + client.Host
	}
	linked, err := a.link(peer, name, client.Realm, who)
	if hasPAC && auth.IsRetriable(err) && !errors.Is(err, ldap.ErrTooManyLogins) { // a client can cause the latter
		return who, nil
	}
	return linked, err
}

// byCertificate compares the subjects in the trust store only, because any authority can give an intermediate one any name.
func (a *accountLookup) byCertificate(peer *auth.Peer, state tls.ConnectionState, who auth.Identity) (auth.Identity, error) {
	if a.isExempt(who.Principal) {
		return who, nil
	}
	var subject string
	isNamed := func(chain []*x509.Certificate) bool {
		subject, _ = tlsconf.FormatDN(chain[len(chain)-1].RawSubject) // no entry is empty
		return slices.Contains(a.authorities, subject)
	}
	if !slices.ContainsFunc(state.VerifiedChains, isNamed) {
		return auth.Identity{}, fmt.Errorf("the authority %q is not in %s", subject, config.LDAPAuthoritiesKey)
	}
	return a.link(peer, who.Principal.Name, "", who)
}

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
