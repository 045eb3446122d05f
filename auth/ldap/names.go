package ldap

import (
	"context"
	"net/netip"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Spelling is what a directory knows of the name of an account or a group.
type Spelling struct {
	// Principal has the name that logins get, or that of a similar entry. It is zero if there is none.
	Principal auth.Principal
	// IsForeign says that the name is of another domain, which this directory cannot check.
	IsForeign bool
}

// Spell looks for the group or the account that an ACL may mean. As for [Directory.LogIn], ctx must not end with a client.
func (d *Directory) Spell(ctx context.Context, who auth.Principal) (s Spelling, err error) {
	if err := d.Outage(); err != nil {
		return s, err
	}
	if !d.turns.Acquire(limit.ByNetwork("", netip.Addr{})) { // all checks together count as one client
		return s, ErrTooManyLogins
	}
	defer d.turns.Release()
	err = d.withLink(ctx, func(l *link) (err error) {
		switch {
		case who.Type != auth.GroupType:
			s, err = l.spellAccount(&d.options, who.Name)
		case d.options.GroupFilter == "":
			s, err = l.spellSID(&d.options, who.Name)
		default:
			s, err = l.spellDN(&d.options, who.Name)
		}
		return err
	})
	return s, err
}

func (l *link) spellAccount(o *Options, text string) (s Spelling, err error) {
	name, domain := text, ""
	if at := strings.LastIndexByte(text, '@'); at >= 0 {
		name, domain = text[:at], text[at+1:]
	}
	name = name[strings.IndexByte(name, '\\')+1:] // as in EXAMPLE\alice
	s.IsForeign = domain != "" && !strings.EqualFold(domain, domainOf(o.BaseDN))
	found, err := l.findSome(o.BaseDN, goldap.ScopeWholeSubtree, "(|"+o.nameFilter(name)+fillFilter(o.UserFilter, text, text)+")", o.NameAttribute)
	for _, e := range found {
		if account, err := auth.Account(e.GetEqualFoldAttributeValue(o.NameAttribute), domainOf(e.DN), nil); err == nil && s.Principal.Name != text {
			s.Principal = account
		}
	}
	return s, err
}

func (l *link) spellDN(o *Options, name string) (s Spelling, err error) {
	isGroup := "(|(objectClass=posixGroup)" + withAnyValue(o.GroupFilter) + ")"
	var found []*goldap.Entry
	if auth.IsDN(name) && strings.HasSuffix(strings.ToLower(name), strings.ToLower(auth.NormalGroupName(o.BaseDN))) {
		found, err = l.findSome(name, goldap.ScopeBaseObject, isGroup, noAttributes)
	}
	if err == nil && len(found) == 0 {
		found, err = l.findSome(o.BaseDN, goldap.ScopeWholeSubtree, "(&(cn="+goldap.EscapeFilter(commonName(name))+")"+isGroup+")", noAttributes)
	}
	if len(found) > 0 {
		s.Principal = auth.Principal{Type: auth.GroupType, Name: auth.NormalGroupName(found[0].DN)}
	}
	s.IsForeign = auth.IsSID(name)
	return s, err
}

// spellSID searches the whole domain, because tokenGroups also has the groups outside the base.
func (l *link) spellSID(o *Options, name string) (s Spelling, err error) {
	domain := domainOf(o.BaseDN)
	root := "dc=" + strings.ReplaceAll(domain, ".", ",dc=")
	filter := fillFilter("(&(objectClass=group)(|(sAMAccountName={0})(cn={0})))", commonName(name), "")
	sid, _, _ := strings.Cut(strings.ToUpper(name), "@")
	if auth.IsSID(sid) || auth.IsSID(sid+"@DOMAIN") {
		filter = "(objectSid=" + sid + ")"
	}
	found, err := l.findSID(root, goldap.ScopeWholeSubtree, filter)
	if err != nil {
		return s, err
	}
	if member, err := auth.Account("member", domain, []string{found}); err == nil { // it completes the SID of a built-in group
		s.Principal = auth.Principal{Type: auth.GroupType, Name: member.Groups}
	}
	ofDomain, err := l.findSID(root, goldap.ScopeBaseObject, "(objectClass=*)")
	s.IsForeign = auth.IsSID(name) && !strings.HasPrefix(name, ofDomain+"-")
	return s, err
}

// findSID returns the SID of an entry that matches a filter, or "".
func (l *link) findSID(base string, scope int, filter string) (string, error) {
	found, err := l.findSome(base, scope, filter, "objectSid")
	if len(found) == 0 {
		return "", err
	}
	return formatSID(found[0].GetEqualFoldRawAttributeValue("objectSid"))
}

// findSome returns the first entries that match a filter. A base that is invalid or does not exist has none.
func (l *link) findSome(base string, scope int, filter, attribute string) ([]*goldap.Entry, error) {
	const maxEntries = 100
	result, err := l.searches.Search(&goldap.SearchRequest{BaseDN: base, Scope: scope, Filter: filter, Attributes: []string{attribute},
		SizeLimit: maxEntries, EnforceSizeLimit: true})
	switch {
	case result != nil && len(result.Entries) > 0:
		return result.Entries, nil
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultNoSuchObject, goldap.LDAPResultInvalidDNSyntax):
		return nil, nil
	}
	return nil, err
}

// commonName returns ops for cn=ops,dc=example, for EXAMPLE\ops and for ops@example.com.
func commonName(name string) string {
	if _, value, ok := strings.Cut(name, "="); ok {
		name, _, _ = strings.Cut(value, ",")
	}
	name, _, _ = strings.Cut(name[strings.IndexByte(name, '\\')+1:], "@")
	return strings.TrimSpace(name)
}
