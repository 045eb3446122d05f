package request

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
)

func TestGrantIsForTheWorkOfOnePrincipalOnOneResource(t *testing.T) {
	alice, orders := auth.User("alice"), acl.Topic("orders")
	for _, c := range []struct {
		who      auth.Principal
		api      string
		resource acl.Resource
		deniedTo string // the principal of a Deny ACL
		want     string // the end of the command
	}{
		{alice, "Metadata", orders, "", "Read --topic orders"},
		{alice, "ListOffsets", orders, "", "Read --topic orders"},
		{alice, "FindCoordinator", acl.Group("a b"), "", "Read --group 'a b'"},
		{alice, "FindCoordinator", acl.TransactionalID("t"), "", "Write --transactional-id t"},
		{alice, "DescribeGroups", acl.Group("g"), "", "Describe --group g"},
		{alice, "Metadata", orders, "User:alice", "--execute"},
		{alice, "Metadata", orders, "User:*", ""},
		{auth.Anonymous, "Metadata", orders, "", ""},
		{alice, "DescribeAcls", acl.Cluster(), "", ""},
		{alice, "Metadata", acl.Topic("__consumer_offsets"), "", ""},
		{alice, "FindCoordinator", acl.Group(""), "", ""},
		{alice, "Metadata", acl.Topic("*\x00"), "", ""},
		{alice, "FindCoordinator", acl.Group("a';echo marker;'"), "", ""},
		{alice, "FindCoordinator", acl.Group("g` and `reboot"), "", ""},
		{alice, "FindCoordinator", acl.Group(strings.Repeat("g", 1000)), "", ""},
	} {
		d := Denial{Action: acl.Action{Principal: c.who, API: c.api, Operation: acl.Describe, Resource: c.resource}}
		if c.deniedTo != "" {
			d.Decision = acl.Decision{Reason: acl.MatchingACL, Binding: &acl.Binding{ResourceType: orders.Type, ResourceName: orders.Name,
				PatternType: acl.Literal, Principal: c.deniedTo, Host: "*", Operation: acl.All, Permission: acl.Deny}}
		}
		if g := d.Grants()[0]; g.Text == "" || !strings.HasSuffix(g.Command, c.want) || (c.want == "") != (g.Command == "") {
			t.Errorf("%+v: %+v", c, g)
		}
	}
}
