package facts

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
)

// NameQuestion asks whether a login can have these principals.
type NameQuestion struct {
	Principals []string `json:"principals"`
	// Groups takes the place of the broker's [Authorizer.Groups], unless it is nil.
	Groups map[string][]string `json:"groups"`
}

// Add adds the principal of an ACL if that is a Deny. A useless Allow shows by itself, because a client is denied.
func (q *NameQuestion) Add(b *acl.Binding) {
	if b.Permission == acl.Deny && b.Principal != acl.WildcardPrincipal {
		q.Principals = append(q.Principals, b.Principal)
	}
}

// NameFinding says why a principal matches no client, or why it could not be checked.
type NameFinding struct {
	Reason      string `json:"reason"` // with the right spelling, if that is known
	IsUnchecked bool   `json:"unchecked,omitempty"`
	Member      string `json:"member,omitempty"` // set if the finding is about this member of a group of the list
}

// IsCertain reports whether there is a finding, and the check was made.
func (f NameFinding) IsCertain() bool { return f.Reason != "" && !f.IsUnchecked }

// Warning returns the finding as a sentence about a Deny.
func (f NameFinding) Warning(principal string) string {
	switch {
	case f.IsUnchecked:
		return "the name in the Deny for " + principal + " is not checked: " + f.Reason
	case f.Member != "":
		return "the Deny for " + principal + " matches no client through its member " + f.Member + ": " + f.Reason
	}
	return "the Deny for " + principal + " matches no client: " + f.Reason
}

// LocalUsers is the entry of [Listener.WithoutDirectoryGroups] for a listener at which no account can log in.
const LocalUsers = "its local users"

// HasGroupsFrom reports whether a listener of the broker has one of these sources of groups.
func (s *Summary) HasGroupsFrom(sources ...string) bool {
	return slices.ContainsFunc(s.Listeners, func(l Listener) bool {
		return slices.ContainsFunc(sources, func(source string) bool { return slices.Contains(l.GroupsFrom, source) })
	})
}

// HasLoginWithout reports whether a listener has a login that begins with this text, and lacks a source of groups. Each lacks the source "".
func (s *Summary) HasLoginWithout(login, source string) bool {
	return slices.ContainsFunc(s.Listeners, func(l Listener) bool {
		hasLogin := slices.ContainsFunc(l.Logins, func(text string) bool { return strings.HasPrefix(text, login) })
		return hasLogin && l.Kind != "controller" && !slices.Contains(l.GroupsFrom, source)
	})
}

// SourcesOf returns the sources that can give a login an account or a group with a name of this form.
func SourcesOf(who auth.Principal) []string {
	switch {
	case who.IsAccount():
		return []string{auth.FromLDAP, auth.FromPAC}
	case auth.IsSID(who.Name):
		return []string{auth.FromLDAP, auth.FromPAC, auth.FromToken, auth.FromCertificate}
	case auth.IsDN(who.Name):
		return []string{auth.FromLDAP, auth.FromToken, auth.FromCertificate}
	}
	return []string{auth.FromToken, auth.FromCertificate}
}
