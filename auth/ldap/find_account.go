package ldap

import (
	"fmt"
	"slices"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"
)

// findAccount returns the only entry that a credential names, among those that the user filter admits.
func (l *link) findAccount(o *Options, c credential) (entry, error) {
	found, err := l.findCandidates(o, c)
	if err == nil && len(found) == 0 {
		// A missing permission gives the same result as an unknown name.
		_, err = l.findExample(o, "barnabas.ldap.name.attribute", "("+o.NameAttribute+"={0})")
	}
	if err != nil {
		return entry{}, fmt.Errorf("search for the account: %w", err)
	}
	if len(found) != 1 {
		return entry{}, rejectf("barnabas.ldap.user.filter finds %d entries", len(found))
	}
	e, err := parseEntry(o, found[0])
	if err != nil {
		return e, err
	}
	err = l.readPolicies(o, &e)
	return e, err
}

// findCandidates tries the forms of a name. Without a password, only the name attribute counts, because users may be able to
// change the other attributes of the filter.
func (l *link) findCandidates(o *Options, c credential) ([]*goldap.Entry, error) {
	name, filterFor := c.user, o.nameFilter
	switch subject, err := goldap.ParseDN(name); {
	case c.hasPassword():
		filterFor = func(name string) string { return fillFilter(o.UserFilter, name, name) }
	case c.realm != "" && o.isActiveDirectory(): // each domain of a forest has its own names
		return l.findInDomain(o, filterFor(name), c.realm)
	case c.realm != "":
		return l.findInDomain(o, filterFor(name), "")
	case err == nil:
		if base, _ := goldap.ParseDN(o.BaseDN); base.AncestorOfFold(subject) { // New has checked the base
			return l.read(name, withAnyValue(o.UserFilter), o.accountAttributes()...)
		}
		if name = nameInSubject(subject); name == "" {
			return nil, rejectf("the subject has neither one UID nor one CN")
		}
	}
	found, err := l.findInDomain(o, filterFor(name), "")
	if err != nil || len(found) > 0 {
		return found, err
	}
	short, domain, _ := strings.Cut(name, "@")
	if netBIOS, rest, ok := strings.Cut(name, `\`); ok && netBIOS != "" && o.isActiveDirectory() {
		short = rest
		domain, err = l.findDomain(netBIOS)
	}
	if short == "" || domain == "" {
		return nil, err
	}
	return l.findInDomain(o, "(&"+filterFor(short)+o.nameFilter(short)+")", domain)
}

// findInDomain returns the accounts that match a filter. The domain "" stands for all.
func (l *link) findInDomain(o *Options, filter, domain string) ([]*goldap.Entry, error) {
	result, err := l.search(o, filter, maxDomains, o.accountAttributes()...)
	if err != nil {
		return nil, err
	}
	if len(result.Entries) == 0 && len(result.Referrals) > 0 && !o.isActiveDirectory() { // that always refers to its other partitions
		return nil, incompletef("it may be behind the referral to %s", result.Referrals[0])
	}
	return slices.DeleteFunc(result.Entries, func(e *goldap.Entry) bool { return domain != "" && !strings.EqualFold(domainOf(e.DN), domain) }), nil
}

// findDomain returns the domain of Active Directory that has a NetBIOS name, or "".
func (l *link) findDomain(netBIOS string) (string, error) {
	const configuration = "configurationNamingContext"
	root, err := l.read("", "(objectClass=*)", configuration)
	if len(root) != 1 {
		return "", err
	}
	result, err := l.searches.Search(&goldap.SearchRequest{BaseDN: "CN=Partitions," + root[0].GetEqualFoldAttributeValue(configuration),
		Scope: goldap.ScopeSingleLevel, Filter: fillFilter("(nETBIOSName={0})", netBIOS, ""), Attributes: []string{"nCName"}})
	if err != nil || len(result.Entries) != 1 {
		return "", err
	}
	return domainOf(result.Entries[0].GetEqualFoldAttributeValue("nCName")), nil
}

// nameInSubject returns the UID in the subject of a certificate, or else its CN. It returns "" if there is not exactly one.
func nameInSubject(subject *goldap.DN) string {
	values := map[string][]string{}
	for _, rdn := range subject.RDNs {
		for _, a := range rdn.Attributes {
			values[strings.ToUpper(a.Type)] = append(values[strings.ToUpper(a.Type)], a.Value)
		}
	}
	names := values["UID"]
	if names == nil {
		names = values["CN"]
	}
	if len(names) != 1 {
		return ""
	}
	return names[0]
}

func (o *Options) isActiveDirectory() bool { return o.GroupFilter == "" }

func (o *Options) accountAttributes() []string {
	return append([]string{o.NameAttribute}, stateAttributes...)
}
