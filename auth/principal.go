package auth

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Principal is the authenticated identity of a connection, like Kafka's KafkaPrincipal.
//
// Two logins of the same user can have different groups, and their Principal values then differ. A cache of permissions must use
// the whole value as its key, because the groups affect the permissions. To find out whether two principals are the same user,
// compare the results of [Principal.WithoutGroups].
type Principal struct {
	Type string // "User" for Kafka's own mechanisms, or [AccountType]
	Name string
	// Groups holds the groups that the login got from its access token, its certificate or the directory. The names are sorted
	// and joined by GroupSeparator. Groups is a string and not a slice, so that principals can be compared with ==.
	//
	// The string can begin with a linked account (see linkMark). So build it only with [Principal.WithGroups] or
	// [Principal.LinkedTo], and use [Principal.GroupNames] to list the groups.
	Groups string
}

// GroupSeparator separates the names in [Principal.Groups].
const GroupSeparator = "\n"

// The limits on the groups of one login. Active Directory allows an account about 1,000.
const (
	MaxGroups      = 2048
	MaxGroupsBytes = 128 << 10
)

// WithGroups returns p with its groups replaced by the given names, each converted by [NormalGroupName]. If a name is invalid or
// the limits are exceeded, WithGroups fails. It never just drops a group, because an ACL that denies something to that group
// would then not apply.
func (p Principal) WithGroups(names []string) (Principal, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if size := len(strings.Join(names, GroupSeparator)); len(names) > MaxGroups || size > MaxGroupsBytes {
		return Principal{}, fmt.Errorf("there are %d groups with %d bytes; the limits are %d and %d", len(names), size, MaxGroups, MaxGroupsBytes)
	}
	normal := make([]string, len(names))
	for i, name := range names {
		if name == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
			return Principal{}, fmt.Errorf("%.100q is not a valid name of a group", name)
		}
		normal[i] = NormalGroupName(name)
	}
	slices.Sort(normal)
	p.Groups = strings.Join(slices.Compact(normal), GroupSeparator)
	return p, nil
}

// WithoutGroups returns only the type and the name of p. They are the same in all logins of a user.
func (p Principal) WithoutGroups() Principal { return Principal{Type: p.Type, Name: p.Name} }

// GroupNames returns the names of p's groups, in their normal form. A linked account is not among them.
func (p Principal) GroupNames() []string {
	names := p.Groups
	if strings.HasPrefix(names, linkMark) {
		_, names, _ = strings.Cut(names, GroupSeparator)
	}
	if names == "" {
		return nil
	}
	return strings.Split(names, GroupSeparator)
}

// Anonymous is the principal of an unauthenticated connection: a PLAINTEXT listener, or TLS without a client certificate.
var Anonymous = Principal{Type: "User", Name: "ANONYMOUS"}

// String returns Type:Name, the form that ACLs and super.users use.
func (p Principal) String() string { return p.Type + ":" + p.Name }

// User returns the principal User:name.
func User(name string) Principal { return Principal{Type: "User", Name: name} }

// ParsePrincipal is the inverse of [Principal.String]. Text without a colon becomes the Type, with an empty Name. If the type is
// Group, the name is converted by [NormalGroupName].
func ParsePrincipal(text string) Principal {
	kind, name, _ := strings.Cut(text, ":")
	if kind == GroupType {
		name = NormalGroupName(name)
	}
	return Principal{Type: kind, Name: name}
}

// IsUserOrAccount reports whether p has the type User or Account, the two types that a login can produce.
func (p Principal) IsUserOrAccount() bool { return p.Type == "User" || p.IsAccount() }
