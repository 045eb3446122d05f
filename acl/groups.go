package acl

import (
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// ParseGroups parses group definitions such as ops=User:alice|User:bob;dev=User:carl. It returns a map from each member to
// its groups.
func ParseGroups(text string) (map[auth.Principal][]auth.Principal, error) {
	groups := map[auth.Principal][]auth.Principal{}
	for part := range strings.SplitSeq(text, ";") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		name, members, ok := strings.Cut(part, "=")
		if name = strings.TrimSpace(name); !ok || name == "" {
			return nil, fmt.Errorf("expected group=Type:name|Type:name but got %s", part)
		}
		for member := range strings.SplitSeq(members, "|") {
			p, ok := parsePrincipal(strings.TrimSpace(member))
			if !ok {
				return nil, fmt.Errorf("group %s: expected a principal Type:name but got %q", name, member)
			}
			groups[p] = append(groups[p], auth.Principal{Type: GroupPrincipalType, Name: name})
		}
	}
	return groups, nil
}

// GroupPrincipalType is the principal type with which an ACL names a group of principals, as in Group:ops.
const GroupPrincipalType = "Group"

// WithGroups returns a copy of s in which groups take the place of [Options.Groups]; with nil, the options apply again.
// The groups are a part of the snapshot so that they change together with the ACLs, and a change empties every [Cache].
func (s *Snapshot) WithGroups(groups map[auth.Principal][]auth.Principal) *Snapshot {
	next := *s
	next.groups = groups
	return &next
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
