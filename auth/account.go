package auth

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// AccountType is the principal type of an account. An account is a user of a directory, such as Active Directory, whose name and
// groups the broker has learned from that directory: by LDAP, or from the PAC (Privilege Attribute Certificate) in a Kerberos
// ticket. All other logins get the type User.
//
// Because accounts have their own type, an account is never mistaken for a node or a local user of the same name. Also, a login can get
// the permissions of an account only together with the account's groups. So a client cannot avoid an ACL that denies something to one of
// those groups.
const AccountType = "Account"

// builtinSIDPrefix begins the security identifiers (SIDs) of built-in groups, such as Administrators. Such a group has the same
// SID in every domain, but different members. [Account] therefore appends the domain to the SID.
const builtinSIDPrefix = "S-1-5-32-"

// Account returns the principal Account:name@DOMAIN with all its groups, which are SIDs or distinguished names.
func Account(name, domain string, groups []string) (Principal, error) {
	// The name was decoded from an LDAP response or a Kerberos ticket. Decoding can replace invalid bytes by RuneError, so two different
	// names could arrive here as the same string. We therefore reject every name that contains RuneError.
	isInvalid := func(c rune) bool { return unicode.IsControl(c) || c == utf8.RuneError }
	if name == "" || domain == "" || strings.Contains(domain, "@") || strings.ContainsFunc(name+"@"+domain, isInvalid) {
		return Principal{}, fmt.Errorf("%.100q in domain %.100q is not a valid name of an account", name, domain)
	}
	suffix := "@" + strings.Map(upperASCII, domain)
	groups = slices.Clone(groups)
	for i := range groups {
		if strings.HasPrefix(groups[i], builtinSIDPrefix) {
			groups[i] += suffix
		}
	}
	return Principal{Type: AccountType, Name: name + suffix}.WithGroups(groups)
}

// IsAccountName reports whether name has the form that [Account] produces: name@DOMAIN, with the domain in upper case.
func IsAccountName(name string) bool {
	at := strings.LastIndexByte(name, '@')
	return at > 0 && name[at:] == strings.Map(upperASCII, name[at:])
}

// upperASCII converts only ASCII letters to upper case, because DNS ignores case only for these letters. With Unicode's rules,
// the names of two different domains could become equal.
func upperASCII(c rune) rune {
	if c >= utf8.RuneSelf {
		return c
	}
	return unicode.ToUpper(c)
}

// IsAccount reports whether p has the [AccountType].
func (p Principal) IsAccount() bool { return p.Type == AccountType }

// linkMark is the first byte of [Principal.Groups] if the principal is linked to an account; see [Principal.LinkedTo]. The name
// of the account follows the mark. The mark is a control character, and [Principal.WithGroups] rejects group names that contain
// control characters. So a group from an access token or a certificate is never mistaken for a link.
const linkMark = "\t"

// LinkedTo returns p linked to an account of the directory. It is for a client that has logged in by a certificate or a Kerberos
// ticket, and whose account the broker has then looked up. For example, User:alice is linked to Account:alice@EXAMPLE.COM.
//
// The result keeps the type and the name of p, and has the groups of both p and the account. ACLs that name the account apply to
// the result too, as if the account were one more group. If p is an account itself, it only gains the groups.
func (p Principal) LinkedTo(account Principal) (Principal, error) {
	linked, err := p.WithGroups(append(p.GroupNames(), account.GroupNames()...))
	if err == nil && !p.IsAccount() {
		linked.Groups = linkMark + account.Name + GroupSeparator + linked.Groups
	}
	return linked, err
}

// LinkedAccount returns the account to which [Principal.LinkedTo] has linked p, or false if p is not linked. The returned
// principal has no groups.
func (p Principal) LinkedAccount() (Principal, bool) {
	rest, isLinked := strings.CutPrefix(p.Groups, linkMark)
	if !isLinked {
		return Principal{}, false
	}
	name, _, _ := strings.Cut(rest, GroupSeparator)
	return Principal{Type: AccountType, Name: name}, true
}

// WithForwardedGroups returns p with the groups that another node has sent. The argument is [Principal.Groups] on
// that node.
func (p Principal) WithForwardedGroups(groups string) (Principal, error) {
	p.Groups = groups
	if account, isLinked := p.LinkedAccount(); isLinked {
		return p.LinkedTo(account)
	}
	return p.WithGroups(strings.Split(groups, GroupSeparator))
}

// The sources from which a login can get its groups, as the audit log names them.
const (
	FromPAC         = "PAC"
	FromLDAP        = "LDAP"
	FromToken       = "access token"
	FromCertificate = "certificate"
)
