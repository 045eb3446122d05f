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
	add(c.TakesCertificates(l) && !isTied, "certificates")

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
	hasPeople := hasAccounts || hasTickets || c.TakesCertificates(l)
	add(logins == nil && !hasPeople && !l.InterBroker, facts.LocalUsers)
	return logins
}

// hasMechanism reports whether a Kafka listener has a SASL mechanism whose name has this prefix.
func hasMechanism(c *config.Config, listener, prefix string) bool {
	l := c.Broker().Listeners.Find(listener)
	enabled, _ := c.ListenerValue(listener, "", "sasl.enabled.mechanisms")
	return l != nil && l.Protocol.SASL() && slices.ContainsFunc(config.SplitCSV(enabled), func(name string) bool { return strings.HasPrefix(name, prefix) })
}
