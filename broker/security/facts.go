package security

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Facts describes the protection that a listener for Kafka's protocol has now.
func (l *Listener) Facts(kind, address string) facts.Listener {
	if l.gate == nil {
		return l.describe(kind, address, nil, true)
	}
	var mechanisms []string
	for _, m := range l.gate.Mechanisms {
		mechanisms = append(mechanisms, m.Name())
	}
	if l.manager.tokens.Enabled() && !l.config.Controller && strings.Contains(strings.Join(mechanisms, " "), "SCRAM") {
		mechanisms = append(mechanisms, "delegation token")
	}
	f := l.describe(kind, address, mechanisms, l.gate.Anonymous)
	addGroupSources(&f, l.manager.groupSources(l.config.Name, mechanisms...)...)
	return f
}

func addGroupSources(f *facts.Listener, sources ...string) {
	for _, source := range sources {
		if !slices.Contains(f.GroupsFrom, source) {
			f.GroupsFrom = append(f.GroupsFrom, source)
		}
	}
}

// groupSources returns where these mechanisms of a listener get the groups of a login.
func (m *Manager) groupSources(listener string, mechanisms ...string) (sources []string) {
	c := m.config.Load()
	claims, _ := c.ListenerValue(listener, auth.MechanismOAuthBearer, config.GroupClaimsKey)
	for _, name := range mechanisms {
		switch {
		case name == auth.MechanismGSSAPI && c.UsesPAC(listener):
			sources = append(sources, auth.FromPAC)
		case name == auth.MechanismPlain && c.LDAPServers(listener) != "", name == auth.MechanismGSSAPI && c.IsTiedToDirectory(listener):
			sources = append(sources, auth.FromLDAP)
		case name == auth.MechanismOAuthBearer && (claims != "" || hasStrimziGroups(c, listener)):
			sources = append(sources, auth.FromToken)
		}
	}
	return sources
}

// HTTPFacts is like Facts for an HTTP listener. The arguments are those that its server uses.
func (l *Listener) HTTPFacts(address string, passwords *Passwords, tokens *Bearer, anonymous bool) facts.Listener {
	var logins, sources []string
	if passwords != nil {
		logins = append(logins, "password")
		for _, m := range passwords.mechanisms {
			sources = append(sources, l.manager.groupSources(m.listener, m.name)...)
		}
	}
	if tokens != nil {
		logins = append(logins, "access token")
		sources = append(sources, l.manager.groupSources(tokens.listener.config.Name, auth.MechanismOAuthBearer)...)
	}
	f := l.describe("HTTP", address, logins, anonymous)
	addGroupSources(&f, sources...)
	return f
}

// describe adds what TLS contributes to the logins. anonymous is true if a client may skip those logins.
func (l *Listener) describe(kind, address string, logins []string, anonymous bool) facts.Listener {
	f := facts.Listener{Name: l.config.Name, Kind: kind, Address: address, Encryption: "none", IsTied: l.lookup != nil}
	f.WithoutDirectoryGroups = LoginsWithoutDirectoryGroups(l.manager.config.Load(), l.config)
	clientAuth := tls.NoClientCert
	if l.files != nil {
		f.Revoked = l.files.CheckOwnCertificates() != nil
		for _, list := range l.files.RevocationLists() {
			f.RevocationLists = append(f.RevocationLists, facts.RevocationList{File: list.Path, Issuer: list.Issuer, NextUpdate: list.NextUpdate})
		}
		current := l.files.Current()
		clientAuth, f.Encryption = current.ClientAuth, tls.VersionName(current.MinVersion)
		if current.MaxVersion != current.MinVersion {
			f.Encryption += " to " + tls.VersionName(current.MaxVersion)
		}
		if l.PlaintextAllowed() && kind == "Kafka" {
			f.Encryption += ", or none"
		}
	}
	required := clientAuth == tls.RequireAndVerifyClientCert
	f.AllowsAnonymous = anonymous && !required
	if clientAuth != tls.NoClientCert && l.mapper != nil {
		f.Logins = append(f.Logins, "certificate")
		if len(l.mapper.GroupAttributes) > 0 {
			f.GroupsFrom = []string{auth.FromCertificate}
		}
		if l.lookup != nil {
			addGroupSources(&f, auth.FromLDAP)
		}
		anonymous = anonymous && (!required || l.gate != nil) // with SASL, a certificate may give no principal
	}
	if anonymous {
		for _, a := range l.anonymous.addresses {
			logins = append(logins, "address "+a.prefix.String()+" ("+a.principal.String()+")")
		}
		logins = append(logins, "none ("+l.anonymous.principal.String()+")")
	}
	for _, login := range logins {
		if required {
			login += " with certificate"
		}
		f.Logins = append(f.Logins, login)
	}
	o := tlsOptions(l.manager.config.Load(), l.config)
	for _, e := range l.Expiries() {
		c := facts.Certificate{Role: e.Role, Subject: e.Subject, NotAfter: e.NotAfter, File: o.KeystoreLocation}
		if e.Role == "trusted" {
			c.File = o.TruststoreLocation
		}
		f.Certificates = append(f.Certificates, c)
	}
	return f
}

// PasswordFacts lists the users of SCRAM and PLAIN, in no order. It may repeat a user.
func (m *Manager) PasswordFacts() (all []facts.Password) {
	image := m.opts.Store.Image()
	for c := range image.ScramCredentials() {
		p := facts.Password{User: c.User, Mechanism: auth.ScramHash(c.Mechanism).Mechanism(), Set: c.SetTime()}
		if old := c.ValidOld(m.opts.Clock.Now()); old != nil {
			p.OldExpires = time.UnixMilli(old.ExpiryMs).UTC()
		}
		all = append(all, p)
	}
	for _, l := range m.listeners {
		if l.gate == nil {
			continue
		}
		for _, mechanism := range l.gate.Mechanisms {
			if mechanism.Name() != auth.MechanismPlain {
				continue
			}
			for option := range *mechanism.(*liveMechanism).plain.Load() {
				if user, ok := strings.CutPrefix(option, "user_"); ok {
					all = append(all, facts.Password{User: user, Mechanism: auth.MechanismPlain})
				}
			}
		}
	}
	return all
}

// TokenFacts returns the values of [facts.Broker.Tokens] and TokensLeftOut. It leaves out the tokens that have expired.
func (m *Manager) TokenFacts(superUsers []string) (listed []facts.Tokens, leftOut int) {
	counts, nowMs := map[facts.Tokens]int{}, m.opts.Clock.Now().UnixMilli()
	for t := range m.opts.Store.Image().DelegationTokens() {
		ofSuperUser := slices.Contains(superUsers, t.Owner)
		if !TokenExpired(t, nowMs) && (ofSuperUser || t.Requester != t.Owner) {
			counts[facts.Tokens{Owner: fmt.Sprintf("%.300s", t.Owner), Requester: fmt.Sprintf("%.300s", t.Requester), OfSuperUser: ofSuperUser}]++
		}
	}
	for tokens, count := range counts {
		tokens.Count = count
		listed = append(listed, tokens)
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortFunc(listed, func(a, b facts.Tokens) int {
		return cmp.Or(cmp.Compare(rank[a.OfSuperUser], rank[b.OfSuperUser]), cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Requester, b.Requester))
	})
	kept := min(len(listed), facts.MaxTokenEntries)
	return listed[:kept], len(listed) - kept
}
