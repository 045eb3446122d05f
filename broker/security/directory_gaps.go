package security

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// LoginsWithoutDirectoryGroups describes the logins at a listener on which a Deny for a directory's group has no effect. It returns
// nothing if the broker has no directory. Local users count only where a listener for clients has no other logins.
func LoginsWithoutDirectoryGroups(c *config.Config, l config.Listener) (logins []string) {
	hasDirectory := func(l config.Listener) bool { return c.LDAPServers(l.Name) != "" || c.UsesPAC(l.Name) }
	namesGroupsByDN := func(name string) bool { return c.LDAPServers(name) != "" && ldapOptions(c, name).GroupFilter != "" }
	metrics := c.Broker().Metrics
	if !slices.ContainsFunc(c.AllListeners(), hasDirectory) || (metrics != nil && metrics.Name == l.Name) {
		return nil
	}
	add := func(applies bool, login string) {
		if applies {
			logins = append(logins, login)
		}
	}
	isTied, hasTickets := c.IsTiedToDirectory(l.Name), hasMechanism(c, l.Name, auth.MechanismGSSAPI)
	add(hasTickets && !isTied && !c.UsesPAC(l.Name), "Kerberos tickets")
	if l.Controller {
		return logins
	}
	add(hasTickets && c.UsesPAC(l.Name) && namesGroupsByDN(l.Name), "Kerberos tickets whose PAC has only the group's SID")
	add(takesCertificates(c, l) && !isTied, "certificates")

	passwords, tokens, isKafka := l.Name, l.Name, c.Broker().Listeners.Find(l.Name) != nil
	isOpen := !l.Protocol.SASL() || c.ListenerSwitch(l.Name, "barnabas.sasl.anonymous.enable")
	if !isKafka {
		passwords, tokens, isOpen = c.HTTPPasswordListener(l), c.HTTPTokenListener(l), c.HTTPAnonymous(l.Name)
	}
	hasAccounts := hasMechanism(c, passwords, auth.MechanismPlain) && c.LDAPServers(passwords) != ""
	add(hasAccounts && namesGroupsByDN(passwords) && !c.IsTiedToDirectory(passwords), "members of a POSIX primary group")
	add(hasMechanism(c, tokens, auth.MechanismOAuthBearer), "access tokens")
	add(isKafka && hasMechanism(c, l.Name, "SCRAM") && newTokens(c).Enabled(), "delegation tokens")
	add(isOpen && (!c.RequiresCertificate(l) || l.Protocol.SASL()), "clients without a login")
	hasPeople := hasAccounts || hasTickets || takesCertificates(c, l)
	add(logins == nil && !hasPeople && !l.InterBroker, facts.LocalUsers)
	return logins
}

// hasMechanism reports whether a Kafka listener has a SASL mechanism whose name has this prefix.
func hasMechanism(c *config.Config, listener, prefix string) bool {
	l := c.Broker().Listeners.Find(listener)
	enabled, _ := c.ListenerValue(listener, "", "sasl.enabled.mechanisms")
	return l != nil && l.Protocol.SASL() && slices.ContainsFunc(config.SplitCSV(enabled), func(name string) bool { return strings.HasPrefix(name, prefix) })
}

// takesCertificates reports whether a listener asks for a certificate, and takes the principal from it.
func takesCertificates(c *config.Config, l config.Listener) bool { return c.TakesCertificates(l) }

// warnings describes the logins that a tied listener rejects because a setting is missing.
func (a *accountLookup) warnings(c *config.Config, l config.Listener) (found []string) {
	if len(a.realms) == 0 && hasMechanism(c, l.Name, auth.MechanismGSSAPI) && !c.UsesPAC(l.Name) {
		found = append(found, "the tickets of accounts are rejected, because "+config.LDAPRealmsKey+" is empty")
	}
	if len(a.authorities) == 0 && takesCertificates(c, l) {
		found = append(found, "the certificates of accounts are rejected, because "+config.LDAPAuthoritiesKey+" is empty")
	}
	if l.InterBroker && !l.Protocol.SASL() && takesCertificates(c, l) && len(c.NodePrincipals()) == 0 {
		found = append(found, "brokers need an account, unless super.users or "+config.NodePrincipalsKey+" names them")
	}
	return found
}
