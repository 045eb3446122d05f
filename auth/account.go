package auth

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// AccountType is the type of a principal that a directory vouches for, by a PAC or by LDAP. All other logins give the type
// User. So no name makes an account a node or a local user, and no login has an account's permissions without its groups.
const AccountType = "Account"

// builtinSIDPrefix begins the SIDs of groups such as Administrators. They are equal in all domains, but their members differ.
const builtinSIDPrefix = "S-1-5-32-"

// Account returns the principal Account:name@DOMAIN with all its groups, which are SIDs or distinguished names.
func Account(name, domain string, groups []string) (Principal, error) {
	// Decoders replace what they cannot read by RuneError, so two different names could become one.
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

// IsAccountName reports whether [Account] can give a principal this name.
func IsAccountName(name string) bool {
	at := strings.LastIndexByte(name, '@')
	return at > 0 && name[at:] == strings.Map(upperASCII, name[at:])
}

// upperASCII ignores case as DNS does. Unicode's rules would map the names of different domains to one.
func upperASCII(c rune) rune {
	if c >= utf8.RuneSelf {
		return c
	}
	return unicode.ToUpper(c)
}

// IsAccount reports whether p has the [AccountType].
func (p Principal) IsAccount() bool { return p.Type == AccountType }

// linkMark begins [Principal.Groups] if its first item is the name of a linked account. The name of a group has no control
// character, so no token or certificate can claim an account.
const linkMark = "\t"

// LinkedTo returns p, with its own name, as a login of the person who has this account. It gets the groups of the account beside
// its own, and the ACLs of the account apply to it as those of a group do.
func (p Principal) LinkedTo(account Principal) (Principal, error) {
	linked, err := p.WithGroups(append(p.GroupNames(), account.GroupNames()...))
	if err == nil && !p.IsAccount() {
		linked.Groups = linkMark + account.Name + GroupSeparator + linked.Groups
	}
	return linked, err
}

// LinkedAccount returns the account of [Principal.LinkedTo], without groups.
func (p Principal) LinkedAccount() (Principal, bool) {
	rest, isLinked := strings.CutPrefix(p.Groups, linkMark)
	if !isLinked {
		return Principal{}, false
	}
	name, _, _ := strings.Cut(rest, GroupSeparator)
	return Principal{Type: AccountType, Name: name}, true
}

// WithForwardedGroups returns p with the [Principal.GroupsToForward] that another node has sent.
func (p Principal) WithForwardedGroups(groups string) (Principal, error) {
	p.Groups = groups
	if account, isLinked := p.LinkedAccount(); isLinked {
		return p.LinkedTo(account)
	}
	return p.WithGroups(strings.Split(groups, GroupSeparator))
}

// The sources of the groups of a login.
const (
	FromPAC         = "PAC"
	FromLDAP        = "LDAP"
	FromToken       = "access token"
	FromCertificate = "certificate"
)
