package security

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// LookupWarning is a setting of a tied listener that rejects or admits more logins than the operator may expect.
type LookupWarning struct {
	Text   string
	Advice string // may be empty
}

// LookupWarnings examines a listener that is tied to a directory. It reads files, and leaves their errors to [CheckListener].
func LookupWarnings(c *config.Config, l config.Listener) (found []LookupWarning) {
	if !c.IsTiedToDirectory(l.Name) {
		return nil
	}
	a := readAccountLookup(c, l.Name)
	if hasMechanism(c, l.Name, auth.MechanismGSSAPI) && !c.UsesPAC(l.Name) {
		found = a.ticketWarnings(c, l)
	}
	if c.TakesCertificates(l) {
		found = append(found, a.certificateWarnings(c, l)...)
	}
	return found
}

func (a *accountLookup) ticketWarnings(c *config.Config, l config.Listener) (found []LookupWarning) {
	if len(a.realms) == 0 {
		found = append(found, LookupWarning{Text: "the tickets of accounts are rejected, because " + config.LDAPRealmsKey + " is empty"})
	}
	settings, err := kerberos.LoadConf(kerberosConfPath(c))
	if err != nil {
		return found
	}
	rules, err := readKerberosRules(c, l.Name, settings.DefaultRealm)
	if err != nil {
		return found
	}
	for _, user := range a.superUsers {
		if name, exists := rules.ExampleOutside(a.realms, user.Name); exists && user == auth.User(user.Name) {
			found = append(found, LookupWarning{
				Text:   fmt.Sprintf("a ticket for %v would be the super user %v, although its realm is not in %s", name, user, config.LDAPRealmsKey),
				Advice: "If that realm must not name super users, name only your own realms in sasl.kerberos.principal.to.local.rules."})
		}
	}
	return found
}

func (a *accountLookup) certificateWarnings(c *config.Config, l config.Listener) (found []LookupWarning) {
	if len(a.authorities) == 0 {
		found = append(found, LookupWarning{Text: "the certificates of accounts are rejected, because " + config.LDAPAuthoritiesKey + " is empty"})
	}
	if l.InterBroker && !l.Protocol.SASL() && len(c.NodePrincipals()) == 0 {
		found = append(found, LookupWarning{Text: "brokers need an account, unless super.users or " + config.NodePrincipalsKey + " names them"})
	}
	trusted := trustedSubjects(c, l)
	for _, subject := range a.authorities {
		// Listeners often share the setting, and each trusts only some of its authorities. That is no mistake.
		isTrustedAt := func(other config.Listener) bool {
			return c.IsTiedToDirectory(other.Name) && c.TakesCertificates(other) &&
				slices.Contains(readAccountLookup(c, other.Name).authorities, subject) && slices.Contains(trustedSubjects(c, other), subject)
		}
		if len(trusted) > 0 && !slices.ContainsFunc(c.AllListeners(), isTrustedAt) {
			found = append(found, LookupWarning{
				Text:   fmt.Sprintf("%s has %q, which is the subject of no certificate in the trust store", config.LDAPAuthoritiesKey, subject),
				Advice: "The spelling must be exact. The trust store has " + quoteSome(trusted) + "."})
		}
	}

	// A super user is exempt from the directory, and so from the list of authorities.
	unlisted := slices.DeleteFunc(trusted, func(subject string) bool { return slices.Contains(a.authorities, subject) })
	mapper, err := readSSLPrincipalMapper(c, l)
	if err != nil || len(unlisted) == 0 {
		return found
	}
	for _, user := range a.superUsers {
		if user == auth.User(user.Name) && mapper.MayGive(user.Name) {
			found = append(found, LookupWarning{
				Text: fmt.Sprintf("a certificate from %s can be the super user %v, although %s does not list that authority",
					quoteSome(unlisted), user, config.LDAPAuthoritiesKey),
				Advice: "If that authority must not name super users, remove it from the trust store of this listener."})
		}
	}
	return found
}

// trustedSubjects returns the sorted subjects in the trust store of a listener, or nothing if its TLS settings do not load.
func trustedSubjects(c *config.Config, l config.Listener) (subjects []string) {
	files, err := tlsconf.NewServer(tlsOptions(c, l))
	if err != nil {
		return nil
	}
	for _, e := range files.Expiries() {
		if e.Role == "trusted" {
			subjects = append(subjects, e.Subject)
		}
	}
	slices.Sort(subjects)
	return slices.Compact(subjects)
}

// quoteSome lists the first subjects, because a trust store may have hundreds.
func quoteSome(subjects []string) string {
	const most = 5
	text := fmt.Sprintf("%q", subjects[0])
	for _, subject := range subjects[1:min(len(subjects), most)] {
		text += fmt.Sprintf(", %q", subject)
	}
	if len(subjects) > most {
		text += fmt.Sprintf(" and %d more", len(subjects)-most)
	}
	return text
}
