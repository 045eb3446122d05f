package acl_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
)

func TestProtectedTopicNeedsACLWithItsName(t *testing.T) {
	rule := func(permission acl.Permission, op acl.Operation, pattern acl.PatternType, name string) acl.Binding {
		return acl.Binding{ResourceType: acl.TopicResource, ResourceName: name, PatternType: pattern,
			Principal: "User:app", Host: "*", Operation: op, Permission: permission}
	}
	all := rule(acl.Allow, acl.All, acl.Literal, "*")
	broker := rule(acl.Allow, acl.ClusterAction, acl.Literal, acl.Cluster().Name)
	broker.ResourceType = acl.ClusterResource
	ofOther := rule(acl.Allow, acl.All, acl.Literal, "audit")
	ofOther.Principal = "User:other"
	changes := []acl.Operation{acl.Write, acl.Create, acl.Delete, acl.Alter, acl.AlterConfigs}
	for _, tt := range []struct {
		name    string
		options acl.Options
		acls    []acl.Binding
		allowed []acl.Operation
	}{
		{name: "wildcard", acls: []acl.Binding{all}},
		{name: "prefix", acls: []acl.Binding{rule(acl.Allow, acl.All, acl.Prefixed, "audit")}},
		{name: "name for another user", acls: []acl.Binding{all, ofOther}},
		{name: "no ACL found", options: acl.Options{AllowEveryoneIfNoACLFound: true}, acls: []acl.Binding{rule(acl.Allow, acl.All, acl.Literal, "other"),
			{ResourceType: acl.ClusterResource, ResourceName: acl.Cluster().Name, PatternType: acl.Literal,
				Principal: "User:other", Host: "*", Operation: acl.All, Permission: acl.Allow}}},
		{name: "no ACL at all", options: acl.Options{AllowEveryoneIfNoACLFound: true}},
		{name: "name", acls: []acl.Binding{all, rule(acl.Allow, acl.Delete, acl.Literal, "audit")}, allowed: []acl.Operation{acl.Delete}},
		{name: "name and denial", acls: []acl.Binding{rule(acl.Allow, acl.All, acl.Literal, "audit"),
			rule(acl.Deny, acl.Write, acl.Literal, "*")}, allowed: changes[1:]},
		{name: "broker", acls: []acl.Binding{all, broker}, allowed: []acl.Operation{acl.Write}},
		{name: "super user", options: acl.Options{SuperUsers: []auth.Principal{auth.User("app")}}, allowed: changes},
	} {
		tt.options.ProtectedTopics = []string{"audit"}
		a := acl.NewStandardAuthorizer(tt.options)
		a.Swap(acl.NewSnapshot(slices.Values(tt.acls)))
		for _, op := range append(changes, acl.Read) {
			d := a.Authorize(auth.User("app"), netip.MustParseAddr("10.0.0.1"), op, acl.Topic("audit"))
			if d.Allowed != (op == acl.Read || slices.Contains(tt.allowed, op)) {
				t.Errorf("%s: %v allowed: %t, because %s", tt.name, op, d.Allowed, d.Why())
			}
		}
	}
}

func TestAuditLogIsReadOnlyWithItsName(t *testing.T) {
	for _, name := range []string{acl.AuditTopic, "audit"} {
		rule := func(permission acl.Permission, op acl.Operation, pattern acl.PatternType, name string) acl.Binding {
			return acl.Binding{ResourceType: acl.TopicResource, ResourceName: name, PatternType: pattern,
				Principal: "User:app", Host: "*", Operation: op, Permission: permission}
		}
		all, literal := rule(acl.Allow, acl.All, acl.Literal, "*"), rule(acl.Allow, acl.Read, acl.Literal, name)
		for _, tt := range []struct {
			what    string
			options acl.Options
			acls    []acl.Binding
			want    bool
		}{
			{what: "wildcard", acls: []acl.Binding{all}},
			{what: "the whole name as a prefix", acls: []acl.Binding{rule(acl.Allow, acl.Read, acl.Prefixed, name)}},
			{what: "no ACL found", options: acl.Options{AllowEveryoneIfNoACLFound: true}},
			{what: "the name for another operation", acls: []acl.Binding{all, rule(acl.Allow, acl.Describe, acl.Literal, name)}},
			{what: "the name and a denial", acls: []acl.Binding{literal, rule(acl.Deny, acl.Read, acl.Literal, "*")}},
			{what: "the name", acls: []acl.Binding{all, literal}, want: true},
			{what: "super user", options: acl.Options{SuperUsers: []auth.Principal{auth.User("app")}}, want: true},
		} {
			tt.options.AuditTopic = "audit"
			a := acl.NewStandardAuthorizer(tt.options)
			a.Swap(acl.NewSnapshot(slices.Values(tt.acls)))
			if d := a.Authorize(auth.User("app"), netip.MustParseAddr("10.0.0.1"), acl.Read, acl.Topic(name)); d.Allowed != tt.want {
				t.Errorf("%s, %s: allowed: %t, because %s", name, tt.what, d.Allowed, d.Why())
			}
		}
		for _, f := range acl.NewSnapshot(slices.Values([]acl.Binding{all, literal})).Lint(acl.LintOptions{ProtectedTopics: []string{"audit"}}) {
			if f.Kind == acl.Shadowed {
				t.Errorf("the needed ACL counts as shadowed: %v", f.Binding)
			}
		}
	}
}
