package tracking

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// reviewerWith returns a reviewer for a cluster with some ACLs, in which the topic audit is protected.
func reviewerWith(bindings ...acl.Binding) failureReviewer {
	a := acl.NewStandardAuthorizer(acl.Options{ProtectedTopics: []string{"audit"}})
	a.Swap(acl.NewSnapshot(slices.Values(bindings)))
	return failureReviewer{Context: &request.Context{Access: a, ACLs: a}}
}

func bindingOfApp(p acl.Permission, op acl.Operation, r acl.Resource) acl.Binding {
	return acl.Binding{ResourceType: r.Type, ResourceName: r.Name, PatternType: acl.Literal, Principal: "User:app", Host: "*", Operation: op, Permission: p}
}

// The notice about a denied client ends when an ACL lets its request pass. If it ended earlier, the operator would take a grant
// that does not help for the fix.
func TestDenialIsOverOnlyWhenItsRequestWouldBeAllowed(t *testing.T) {
	type acls = []acl.Binding
	allow := func(op acl.Operation, r acl.Resource) acl.Binding { return bindingOfApp(acl.Allow, op, r) }
	orders, audit, cluster := acl.Topic("orders"), acl.Topic("audit"), acl.Cluster()
	readFirst, readSecond := allow(acl.Read, acl.Group("g1")), allow(acl.Read, acl.Group("g2"))
	for _, tt := range []struct {
		api               string
		op                acl.Operation
		resource          acl.Resource
		earlier           string
		tooLittle, enough acls
	}{
		{"JoinGroup", acl.Read, acl.Group("g2"), "", acls{readFirst}, acls{readSecond}},
		{"JoinGroup", acl.Read, acl.Group("g2"), "g1", acls{readFirst}, acls{readFirst, readSecond}},
		{"JoinGroup", acl.Read, acl.Group("g2"), "g1", acls{readSecond}, acls{readFirst, readSecond}},
		{"InitProducerId", acl.IdempotentWrite, cluster, "", acls{allow(acl.Read, orders)}, acls{allow(acl.Write, orders)}},
		{"CreateTopics", acl.Create, orders, "", acls{allow(acl.Alter, cluster)}, acls{allow(acl.Create, cluster)}},
		{"DeleteTopics", acl.Delete, orders, "", acls{allow(acl.Create, cluster)}, acls{allow(acl.Delete, cluster)}},
		{"CreateTopics", acl.Create, audit, "", acls{allow(acl.Create, cluster)}, acls{allow(acl.Create, audit)}},
	} {
		f := &activity.Failure{EarlierName: tt.earlier, Denied: &acl.Action{Principal: auth.User("app"), API: tt.api, Operation: tt.op, Resource: tt.resource}}
		if reviewerWith(tt.tooLittle...).IsOver(f) {
			t.Errorf("the denial of %s on %v is over with %v", tt.api, tt.resource, tt.tooLittle)
		}
		if !reviewerWith(tt.enough...).IsOver(f) {
			t.Errorf("the denial of %s on %v is not over with %v", tt.api, tt.resource, tt.enough)
		}
	}
}

// An ACL that denies a request wins over all that allow it, so the advice to create one more would not help.
func TestAdviceForADenialNamesTheACLThatDenies(t *testing.T) {
	for _, resource := range []acl.Resource{acl.Group("billing"), acl.Topic("orders")} {
		f := &activity.Failure{Denied: &acl.Action{Principal: auth.User("app"), API: "OffsetCommit", Operation: acl.Read, Resource: resource}}
		if advice := reviewerWith().Grant(f); !strings.Contains(advice, "barnabas acl create") {
			t.Errorf("without an ACL on %v: %s", resource, advice)
		}
		if advice := reviewerWith(bindingOfApp(acl.Deny, acl.Read, resource)).Grant(f); !strings.Contains(advice, "barnabas acl delete") {
			t.Errorf("with an ACL that denies %v: %s", resource, advice)
		}
	}
}
