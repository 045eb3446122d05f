package ldap

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/barnabas-broker/barnabas/auth"
)

const (
	membersPerSearch = 100
	maxDomains       = 100   // that have an account with the same name
	noAttributes     = "1.1" // RFC 4511, section 4.5.1.8
)

// search finds entries below the base. If there are more than the limit, or than the server's own, the error is [incomplete].
func (l *link) search(o *Options, filter string, limit int, attributes ...string) (*goldap.SearchResult, error) {
	result, err := l.searches.Search(&goldap.SearchRequest{BaseDN: o.BaseDN, Scope: goldap.ScopeWholeSubtree, Filter: filter,
		Attributes: attributes, SizeLimit: limit, EnforceSizeLimit: true})
	if goldap.IsErrorAnyOf(err, goldap.LDAPResultSizeLimitExceeded, goldap.LDAPResultAdminLimitExceeded) || errors.Is(err, goldap.ErrSizeLimitExceeded) {
		return result, incomplete{err}
	}
	return result, err
}

// read returns the entry with a DN if it matches a filter, or nothing.
func (l *link) read(dn, filter string, attributes ...string) ([]*goldap.Entry, error) {
	result, err := l.searches.Search(&goldap.SearchRequest{BaseDN: dn, Scope: goldap.ScopeBaseObject, Filter: filter, Attributes: attributes})
	switch {
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultNoSuchObject, goldap.LDAPResultInvalidDNSyntax):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return result.Entries, nil
}

// readPolicies completes the entry of an account that has a password policy of OpenLDAP.
func (l *link) readPolicies(o *Options, e *entry) error {
	const filter, maxPolicies = "(objectClass=pwdPolicy)", 100
	if !e.hasAny("pwdChangedTime", "pwdFailureTime", "pwdLastSuccess", lockedTime) {
		return nil
	}
	// A condition on a hidden attribute is neither true nor false.
	found, err := l.read(e.dn, "(|("+lockedTime+"=*)(!("+lockedTime+"=*)))", noAttributes)
	if err != nil {
		return err
	}
	e.hidesLock = len(found) == 0
	attributes := []string{"pwdLockout", "pwdLockoutDuration", "pwdMaxAge", "pwdMaxIdle"}
	if own := e.found.GetEqualFoldAttributeValue("pwdPolicySubentry"); own != "" {
		found, err = l.read(own, filter, attributes...)
	} else {
		var result *goldap.SearchResult
		if result, err = l.search(o, filter, maxPolicies, attributes...); err == nil {
			found = result.Entries
		}
	}
	if isIncomplete(err) { // as if no policy were visible
		return nil
	}
	for _, values := range found {
		p := entry{found: values}
		seconds := func(attribute string) time.Duration { return time.Duration(p.number(attribute)) * time.Second }
		e.policies = append(e.policies, policy{locks: p.isTrue("pwdLockout"),
			lockDuration: seconds("pwdLockoutDuration"), passwordAge: seconds("pwdMaxAge"), idleTime: seconds("pwdMaxIdle")})
	}
	return err
}

func parseEntry(o *Options, found *goldap.Entry) (entry, error) {
	names := found.GetEqualFoldAttributeValues(o.NameAttribute)
	if len(names) != 1 {
		return entry{}, rejectf("%s has %d values of %s, and barnabas.ldap.name.attribute needs one", found.DN, len(names), o.NameAttribute)
	}
	return entry{dn: found.DN, name: names[0], found: found}, nil
}

// readPrincipal returns the principal of an entry with all its groups, or an error.
func (l *link) readPrincipal(o *Options, e entry, withPrimaryGroup bool) (auth.Principal, error) {
	domain := domainOf(e.dn)
	if err := l.checkNameIsUnique(o, e, domain); err != nil {
		return auth.Principal{}, err
	}
	var groups []string
	var err error
	if o.GroupFilter == "" {
		groups, err = l.readSIDs(e)
	} else {
		groups, err = l.findGroups(o, e, withPrimaryGroup)
	}
	if err != nil {
		return auth.Principal{}, fmt.Errorf("read the groups of %s: %w", e.dn, err)
	}
	who, err := auth.Account(e.name, domain, groups)
	if err != nil {
		return auth.Principal{}, incomplete{err}
	}
	return who, nil
}

// nameFilter returns a filter for the accounts with a name.
func (o *Options) nameFilter(name string) string {
	return "(&(" + o.NameAttribute + "=" + goldap.EscapeFilter(name) + ")" + withAnyValue(o.UserFilter) + ")"
}

// checkNameIsUnique rejects an entry whose principal would also be that of another one. The client may have used another
// attribute, such as its mail address, and not every directory keeps names unique.
func (l *link) checkNameIsUnique(o *Options, e entry, domain string) error {
	result, err := l.search(o, o.nameFilter(e.name), maxDomains, noAttributes)
	if err != nil {
		return fmt.Errorf("search for the name of %s: %w", e.dn, err)
	}
	for _, other := range result.Entries {
		if other.DN != e.dn && strings.EqualFold(domainOf(other.DN), domain) {
			return rejectf("%s and %s have the same %s", e.dn, other.DN, o.NameAttribute)
		}
	}
	return nil
}

// domainOf returns the domain at the end of a DN: example.com for dc=example,dc=com, and Example.US for o=Example,c=US. It
// returns "" if there is none.
func domainOf(dn string) string {
	parsed, err := goldap.ParseDN(dn)
	if err != nil {
		return ""
	}
	var labels []string
	for _, rdn := range slices.Backward(parsed.RDNs) {
		if len(rdn.Attributes) != 1 || !slices.Contains([]string{"dc", "o", "c"}, strings.ToLower(rdn.Attributes[0].Type)) {
			break
		}
		labels = slices.Insert(labels, 0, rdn.Attributes[0].Value)
	}
	return strings.Join(labels, ".")
}

// readSIDs returns the SID of an account in Active Directory, and those of its nested groups. Each account has at least its
// primary group, so an empty attribute is a hidden one.
func (l *link) readSIDs(e entry) (sids []string, err error) {
	attributes := []string{"tokenGroups", "objectSid"}
	result, err := l.searches.Search(&goldap.SearchRequest{BaseDN: e.dn, Scope: goldap.ScopeBaseObject, Filter: "(objectClass=*)", Attributes: attributes})
	if err != nil {
		return nil, err
	}
	if len(result.Entries) != 1 {
		return nil, rejectf("the entry is gone")
	}
	for _, attribute := range attributes {
		values := result.Entries[0].GetEqualFoldRawAttributeValues(attribute)
		if len(values) == 0 {
			return nil, incompletef("the service account cannot read %s: add it to the Windows Authorization Access Group, "+
				"or set barnabas.ldap.group.filter if this is not Active Directory", attribute)
		}
		for _, value := range values {
			sid, err := formatSID(value)
			if err != nil {
				return nil, err
			}
			sids = append(sids, sid)
		}
	}
	return sids, nil
}

// formatSID returns the text of a SID:
//
//	revision 1 (1) | count (1) | authority (6, big-endian) | count × part (4, little-endian)
func formatSID(b []byte) (string, error) {
	if len(b) < 8 || b[0] != 1 || len(b) != 8+4*int(b[1]) {
		return "", incompletef("%.80x is not a SID", b)
	}
	text := fmt.Appendf(nil, "S-1-%d", binary.BigEndian.Uint64(b)&(1<<48-1))
	for part := range slices.Chunk(b[8:], 4) {
		text = fmt.Appendf(text, "-%d", binary.LittleEndian.Uint32(part))
	}
	return string(text), nil
}

// findGroups returns the DNs of the groups of an entry, and of the groups of those.
func (l *link) findGroups(o *Options, e entry, withPrimaryGroup bool) ([]string, error) {
	found := map[string]bool{}
	for members := []string{e.dn}; len(members) > 0; {
		var filters []string
		for _, dn := range members[:min(len(members), membersPerSearch)] {
			filters = append(filters, fillFilter(o.GroupFilter, dn, e.name))
		}
		members = members[len(filters):]
		if gid := e.found.GetEqualFoldAttributeValue("gidNumber"); withPrimaryGroup && gid != "" && len(found) == 0 {
			filters = append(filters, fillFilter("(&(objectClass=posixGroup)(gidNumber={0}))", gid, ""))
		}
		result, err := l.search(o, "(|"+strings.Join(filters, "")+")", auth.MaxGroups, noAttributes)
		if err != nil {
			return nil, err
		}
		if len(result.Referrals) > 0 {
			return nil, incompletef("further groups may be behind the referral to %s: hide it from the service account, or for Active Directory, "+
				"leave barnabas.ldap.group.filter empty", result.Referrals[0])
		}
		for _, group := range result.Entries {
			if !found[group.DN] {
				found[group.DN] = true
				members = append(members, group.DN)
			}
		}
		if len(found) > auth.MaxGroups {
			return nil, incompletef("there are more than %d groups", auth.MaxGroups)
		}
	}
	if len(found) == 0 || (len(found) == 1 && withPrimaryGroup && e.hasAny("gidNumber")) {
		// A wrong base or a missing permission gives the same result, and would drop each Deny.
		if _, err := l.findExample(o, "barnabas.ldap.group.filter", o.GroupFilter); err != nil {
			return nil, err
		}
	}
	return slices.Collect(maps.Keys(found)), nil
}

// findExample returns an entry that a filter matches with some value. The error names the key of the filter.
func (l *link) findExample(o *Options, key, filter string) (*goldap.Entry, error) {
	result, err := l.search(o, withAnyValue(filter), 1, o.NameAttribute)
	switch {
	case result != nil && len(result.Entries) > 0:
		return result.Entries[0], nil
	case err != nil:
		return nil, fmt.Errorf("search below barnabas.ldap.base.dn: %w", err)
	}
	return nil, incompletef("the service account sees no entry for %s below %s", key, o.BaseDN)
}
