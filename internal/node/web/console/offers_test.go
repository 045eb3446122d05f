package console_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// A link or a button that only leads to a denial is left out. The permissions add up, so none comes after one that implies it.
func TestPagesOfferOnlyWhatThePermissionsAllow(t *testing.T) {
	b := brokertest.Start(t, secured("offsets.topic.num.partitions=1")...)
	run(t, b, "barnabas topic create orders && barnabas group reset-offsets billing -t orders --to-earliest -x && "+
		"barnabas quota set --user dora producer_byte_rate=1000")
	orders := acl.Topic("orders")
	addLiteralACL(t, b, "User:bob", acl.Allow, acl.Read, orders)
	addLiteralACL(t, b, "User:bob", acl.Allow, acl.Describe, acl.Group("billing"))
	bob := logIn(t, b, "bob", "other")
	for _, tt := range []struct {
		op       acl.Operation
		resource acl.Resource
		offer    string
		paths    []string
	}{
		{acl.Describe, acl.Cluster(), `href="/clients"`, []string{"/topics"}},
		{acl.DescribeConfigs, acl.Cluster(), `href="/quotas"`, []string{"/topics"}},
		{acl.AlterConfigs, acl.Cluster(), "/quotas/change", []string{"/quotas", "/security/principal?name=User:dora"}},
		{acl.Alter, acl.Cluster(), "/security/new-user", []string{"/security"}},
		{acl.Create, acl.Cluster(), "/new-topic", []string{"/topics"}},
		{acl.Write, orders, "/topics/orders/write", []string{"/topics/orders", "/topics/orders/records"}},
		{acl.Delete, orders, "/topics/orders/delete", []string{"/topics/orders", "/topics/orders/records"}},
		{acl.Delete, acl.Group("billing"), "/group/delete", []string{"/group?id=billing"}},
	} {
		for _, path := range tt.paths {
			bob.until(path, "</h1>")
			bob.wants(path, 200)
			bob.lacks(path+" without "+tt.op.Name(), tt.offer)
		}
		addLiteralACL(t, b, "User:bob", acl.Allow, tt.op, tt.resource)
		for _, path := range tt.paths {
			bob.until(path, tt.offer)
		}
	}

	const note = "You see a denial only if you have Describe"
	bob.until("/security/denials", note)
	alice := logIn(t, b, "alice", "secret")
	alice.get("/security/denials")
	alice.lacks("the denials for a super user", note)
}

// The list of deleted topics needs Describe on the cluster, so a person without that permission is not sent there.
func TestDeletionEndsOnAPageThatThePersonMaySee(t *testing.T) {
	testkit.NeedRoomForDeletedTopics(t)
	b := brokertest.Start(t, secured("barnabas.undelete.window.ms=3600000")...)
	run(t, b, "barnabas topic create orders")
	addLiteralACL(t, b, "User:bob", acl.Allow, acl.Delete, acl.Topic("orders"))
	bob := logIn(t, b, "bob", "other")
	bob.until("/topics/orders/delete", "can be undeleted")
	bob.post("/topics/orders/delete", "topic", "orders")
	bob.wants("the deletion", 200, "Deleted topic orders")
}
