package facts

import (
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
)

// NewAuthorizer converts the options of an authorizer.
func NewAuthorizer(o acl.Options) *Authorizer {
	a := &Authorizer{Groups: map[string][]string{}, AllowEveryone: o.AllowEveryoneIfNoACLFound, DryRun: o.DryRun,
		ProtectedTopics: o.ProtectedTopics, AuditTopic: o.AuditTopic, BrokersProveSecret: o.BrokersProveSecret}
	for _, user := range o.SuperUsers {
		a.SuperUsers = append(a.SuperUsers, user.String())
	}
	slices.Sort(a.SuperUsers)
	for member, groups := range o.Groups {
		for _, group := range groups {
			a.Groups[group.String()] = append(a.Groups[group.String()], member.String())
		}
	}
	for _, members := range a.Groups {
		slices.Sort(members)
	}
	return a
}

// Options is the reverse of [NewAuthorizer].
func (a *Authorizer) Options() acl.Options {
	o := acl.Options{Groups: map[auth.Principal][]auth.Principal{}, AllowEveryoneIfNoACLFound: a.AllowEveryone, DryRun: a.DryRun,
		ProtectedTopics: a.ProtectedTopics, AuditTopic: a.AuditTopic, BrokersProveSecret: a.BrokersProveSecret}
	for _, user := range a.SuperUsers {
		o.SuperUsers = append(o.SuperUsers, auth.ParsePrincipal(user))
	}
	for group, members := range a.Groups {
		for _, name := range members {
			member := auth.ParsePrincipal(name)
			o.Groups[member] = append(o.Groups[member], auth.ParsePrincipal(group))
		}
	}
	return o
}
