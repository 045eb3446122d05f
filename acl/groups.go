package acl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// ParseGroups parses the setting barnabas.acl.principal.groups, such as ops=User:alice|User:bob;dev=User:carl. It returns a map
// from each member to its groups.
//
// A member may be a group that clients get at their login, for example from an access token. With ops=Group:1234, ACLs can use
// the name ops for the group 1234. A member must not be a group that the setting itself defines, because those groups cannot be
// nested.
func ParseGroups(text string) (map[auth.Principal][]auth.Principal, error) {
	groups := map[auth.Principal][]auth.Principal{}
	var defined []auth.Principal
	for part := range strings.SplitSeq(text, ";") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		name, members, ok := strings.Cut(part, "=")
		if name = strings.TrimSpace(name); !ok || name == "" {
			return nil, fmt.Errorf("expected group=Type:name|Type:name but got %s", part)
		}
		group := auth.Principal{Type: GroupPrincipalType, Name: name}
		defined = append(defined, group)
		for member := range strings.SplitSeq(members, "|") {
			p, ok := parsePrincipal(strings.TrimSpace(member))
			if !ok {
				return nil, fmt.Errorf("group %s: expected a principal Type:name but got %q", name, member)
			}
			groups[p] = append(groups[p], group)
		}
	}
	for _, group := range defined {
		if outer := groups[group]; outer != nil {
			return nil, fmt.Errorf("group %s: its member %v is a group of this list, and those cannot be nested", outer[0].Name, group)
		}
	}
	return groups, nil
}

// GroupPrincipalType is the principal type with which an ACL names a group of principals, as in Group:ops.
const GroupPrincipalType = auth.GroupType

// WithGroups returns a copy of s whose groups override [Options.Groups]. If groups is nil, the options apply again. The groups
// are part of the snapshot so that they change atomically with the ACLs, and so that a change empties every [Cache].
func (s *Snapshot) WithGroups(groups map[auth.Principal][]auth.Principal) *Snapshot {
	next := *s
	next.groups = groups
	return &next
}

// listedGroups returns the groups that the settings give to a principal. The argument list is the result of [ParseGroups]. The
// principal is in a group if the list names the principal itself as a member, or names a group that the principal got at its
// login.
func listedGroups(list map[auth.Principal][]auth.Principal, who auth.Principal) []auth.Principal {
	groups := slices.Clip(list[who.WithoutGroups()]) // the list is shared, so the append below must copy the slice
	for rest := who.Groups; rest != ""; {
		member := auth.Principal{Type: GroupPrincipalType}
		member.Name, rest, _ = strings.Cut(rest, auth.GroupSeparator)
		groups = append(groups, list[member]...)
	}
	return groups
}

// describeMembership explains why a principal is a member of a group. It returns "" if the principal is not a member.
func describeMembership(list map[auth.Principal][]auth.Principal, who, group auth.Principal) string {
	const listKey = "barnabas.acl.principal.groups"
	source := "the login"
	if who.IsAccount() {
		source = "the directory"
	}
	var reasons []string
	if slices.Contains(list[who.WithoutGroups()], group) {
		reasons = append(reasons, "a group from "+listKey)
	}
	for _, name := range who.GroupNames() {
		if own := (auth.Principal{Type: GroupPrincipalType, Name: name}); own == group {
			reasons = append(reasons, "a group from "+source)
		} else if slices.Contains(list[own], group) {
			reasons = append(reasons, fmt.Sprintf("%s from %s, named in %s", name, source, listKey))
		}
	}
	return strings.Join(reasons, "; ")
}

// anyGroup reports whether matches returns true for any group of the principal. It tries the groups in q.groups, and then the
// groups that the principal got at its login.
func (q *accessQuery) anyGroup(matches func(group auth.Principal) bool) bool {
	for _, group := range q.groups {
		if matches(group) {
			return true
		}
	}
	for rest := q.loginGroups; rest != ""; {
		group := auth.Principal{Type: GroupPrincipalType}
		group.Name, rest, _ = strings.Cut(rest, auth.GroupSeparator)
		if matches(group) {
			return true
		}
	}
	return false
}
