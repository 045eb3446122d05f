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
// Two logins of one user can have different groups, and then their principals differ. So a cache of permissions uses the whole
// value as its key. Code that asks whether it is the same user compares the results of [Principal.WithoutGroups].
type Principal struct {
	Type string // "User" for Kafka's own mechanisms, or [AccountType]
	Name string
	// Groups are the groups that the token, the certificate or the directory of the login names, sorted and joined by GroupSeparator.
	// Only [Principal.WithGroups] and [Principal.LinkedTo] build the value. It is a string so that principals can be compared.
	Groups string
}

// GroupSeparator stands between the names in [Principal.Groups].
const GroupSeparator = "\n"

// spellingsMark begins the last item of [Principal.Groups] if a name was not in its normal form. That item has all names as the
// login spelled them, joined by spellingSeparator. It matches no group, because it has control characters.
const (
	spellingSeparator = "\r"
	spellingsMark     = GroupSeparator + spellingSeparator
)

// The limits on the groups of one login. Active Directory allows an account about 1,000.
const (
	MaxGroups      = 2048
	MaxGroupsBytes = 128 << 10
)

// WithGroups returns p with the named groups in the place of its own. It fails if there are too many or a name is invalid.
// It never leaves a group out, because an ACL may deny something to that group. Each gets its [NormalGroupName].
func (p Principal) WithGroups(names []string) (Principal, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	spellings := strings.Join(names, spellingSeparator)
	if len(names) > MaxGroups || len(spellings) > MaxGroupsBytes {
		return Principal{}, fmt.Errorf("there are %d groups with %d bytes; the limits are %d and %d", len(names), len(spellings), MaxGroups, MaxGroupsBytes)
	}
	normal := make([]string, len(names))
	for i, name := range names {
		if name == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
			return Principal{}, fmt.Errorf("%.100q is not a valid name of a group", name)
		}
		normal[i] = NormalGroupName(name)
	}
	slices.Sort(normal)
	normal = slices.Compact(normal)
	p.Groups = strings.Join(normal, GroupSeparator)
	if !slices.Equal(normal, names) {
		p.Groups += spellingsMark + spellings
	}
	return p, nil
}

// GroupsToForward returns the groups for another node. They are spelled as in the login, because an earlier version compares them
// with its ACLs byte by byte. Such a version rejects a principal with a linked account.
func (p Principal) GroupsToForward() string {
	_, spellings, hasSpellings := strings.Cut(p.Groups, spellingsMark)
	if !hasSpellings || strings.HasPrefix(p.Groups, linkMark) {
		return p.Groups
	}
	return strings.ReplaceAll(spellings, spellingSeparator, GroupSeparator)
}

// WithoutGroups returns the part of p that is the same in all logins of the user.
func (p Principal) WithoutGroups() Principal { return Principal{Type: p.Type, Name: p.Name} }

// GroupNames returns the names in [Principal.Groups].
func (p Principal) GroupNames() []string {
	names, _, _ := strings.Cut(p.Groups, spellingsMark)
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

// User returns the principal of a user's name.
func User(name string) Principal { return Principal{Type: "User", Name: name} }

// ParsePrincipal is the inverse of [Principal.String]. Text without a colon becomes the Type, with an empty Name. A group gets its
// [NormalGroupName].
func ParsePrincipal(text string) Principal {
	kind, name, _ := strings.Cut(text, ":")
	if kind == GroupType {
		name = NormalGroupName(name)
	}
	return Principal{Type: kind, Name: name}
}

// IsUserOrAccount reports whether p has a type that a login can give.
func (p Principal) IsUserOrAccount() bool { return p.Type == "User" || p.IsAccount() }
