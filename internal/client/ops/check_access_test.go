package ops

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
)

func TestLastAdministratorIsFound(t *testing.T) {
	logins := func(users ...string) []ScramCredential {
		return mapSlice(users, func(user string) ScramCredential { return ScramCredential{User: user, Mechanism: "SCRAM-SHA-512"} })
	}
	alter := func(principal, host string, permission acl.Permission) []acl.Binding {
		return []acl.Binding{{ResourceType: acl.ClusterResource, ResourceName: acl.ClusterName, PatternType: acl.Literal, Principal: principal,
			Host: host, Operation: acl.Alter, Permission: permission}}
	}
	super := func(users ...string) acl.Options { return acl.Options{SuperUsers: mapSlice(users, auth.User)} }
	byACL := access{logins: logins("a", "b"), acls: alter("User:a", "10.0.0.1", acl.Allow)}
	inGroup := access{logins: logins("a", "b"), acls: alter("Group:ops", "*", acl.Allow),
		options: acl.Options{Groups: map[auth.Principal][]auth.Principal{auth.User("a"): {auth.ParsePrincipal("Group:ops")}}}}
	twoMechanisms := append(logins("a"), ScramCredential{User: "a", Mechanism: "SCRAM-SHA-256", Iterations: 4096})
	deleteA := AccessChange{DeletedLogins: logins("a")}
	for name, c := range map[string]struct {
		now         access
		change      AccessChange
		isLockedOut bool
	}{
		"the only super user":           {access{options: super("a"), logins: logins("a", "b")}, deleteA, true},
		"one of two":                    {access{options: super("a", "b"), logins: logins("a", "b")}, deleteA, false},
		"the other has no password":     {access{options: super("a", "b"), logins: logins("a")}, deleteA, true},
		"the other may have a ticket":   {access{options: super("a", "b"), logins: logins("a"), hasOtherLogins: true}, deleteA, false},
		"the only one, beside Kerberos": {access{options: super("a"), logins: logins("a"), hasOtherLogins: true}, deleteA, true},
		"the other is the nodes' user":  {access{options: super("a", "b"), logins: logins("a", "b"), nodePrincipals: []string{"User:b"}}, deleteA, true},
		"one of its two passwords":      {access{options: super("a"), logins: twoMechanisms}, deleteA, false},
		"the only member of a group":    {inGroup, deleteA, true},
		"its ACL":                       {byACL, AccessChange{DeletedACLs: byACL.acls}, true},
		"its ACL, with a successor":     {byACL, AccessChange{DeletedACLs: byACL.acls, NewACLs: alter("User:b", "*", acl.Allow)}, false},
		"a denial for all":              {byACL, AccessChange{NewACLs: alter("User:*", "*", acl.Deny)}, true},
		"a denial for its network":      {byACL, AccessChange{NewACLs: alter("User:a", "10.0.0.0/8", acl.Deny)}, true},
		"a denial for all networks":     {inGroup, AccessChange{NewACLs: alter("User:a", "0.0.0.0/0", acl.Deny)}, true},
		"a denial for one network":      {inGroup, AccessChange{NewACLs: alter("User:a", "10.0.0.0/8", acl.Deny)}, false},
		"a denial for one host":         {byACL, AccessChange{NewACLs: alter("User:*", "10.0.0.2", acl.Deny)}, false},
		"the first ACL of an open cluster": {access{options: acl.Options{AllowEveryoneIfNoACLFound: true}, logins: logins("a")},
			AccessChange{NewACLs: alter("User:absent", "*", acl.Allow)}, true},
	} {
		if !c.now.hasAdministrator() || c.now.after(c.change).hasAdministrator() == c.isLockedOut {
			t.Errorf("%s: an administrator exists before: %t, and after: %t", name, c.now.hasAdministrator(), c.now.after(c.change).hasAdministrator())
		}
	}
}

func TestPasswordOfTheNodesIsFound(t *testing.T) {
	scram := map[string]bool{"SCRAM-SHA-512": true}
	for name, c := range map[string]struct {
		logins Logins
		want   bool
	}{
		"it is listed":                     {Logins{nodePrincipals: []string{"User:a"}}, true},
		"another is listed":                {Logins{nodePrincipals: []string{"User:b"}, superUsers: []string{"User:a"}, ofNodes: scram}, false},
		"a super user, and none is listed": {Logins{superUsers: []string{"User:a"}, ofNodes: scram}, true},
		"the nodes use PLAIN":              {Logins{superUsers: []string{"User:a"}, ofNodes: map[string]bool{"PLAIN": true}}, false},
		"an application":                   {Logins{superUsers: []string{"User:b"}, ofNodes: scram}, false},
		"the settings are not known":       {Logins{err: errNoResponse}, false},
	} {
		p := Plan{Warnings: c.logins.ReviewPassword("a", []kadm.ScramMechanism{kadm.ScramSha512}, false)}
		if p.NeedsConfirmation() != c.want {
			t.Errorf("%s: the warnings are %v", name, p.Warnings)
		}
	}
}
