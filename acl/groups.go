package acl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// ParseGroups parses group definitions such as ops=User:alice|User:bob;dev=User:carl. It returns a map from each member to
// its groups. A member can be a group of a login, which so gets another name, but not a group of this list.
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

// WithGroups returns a copy of s in which groups take the place of [Options.Groups]; with nil, the options apply again.
// The groups are a part of the snapshot so that they change together with the ACLs, and a change empties every [Cache].
func (s *Snapshot) WithGroups(groups map[auth.Principal][]auth.Principal) *Snapshot {
	next := *s
	next.groups = groups
	return &next
}

// listedGroups returns the groups of the list that have the principal as a member, or a group of its login.
func listedGroups(list map[auth.Principal][]auth.Principal, who auth.Principal) []auth.Principal {
	groups := slices.Clip(list[who.WithoutGroups()]) // an append must not write to the list
	for rest := who.Groups; rest != ""; {
		member := auth.Principal{Type: GroupPrincipalType}
		member.Name, rest, _ = strings.Cut(rest, auth.GroupSeparator)
		groups = append(groups, list[member]...)
	}
	return groups
}

// describeMembership says why a principal is in a group. It returns "" if it is not.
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

// anyGroup reports whether matches is true for a group of the principal: one from the settings, or one of its login.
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
