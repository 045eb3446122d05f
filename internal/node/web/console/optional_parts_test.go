package console_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

func addLiteralACL(t *testing.T, b *brokertest.Broker, principal string, permission acl.Permission, op acl.Operation, r acl.Resource) {
	t.Helper()
	errs, err := inspect.Store(b).CreateACLs(t.Context(), []metadata.ACL{{ResourceType: r.Type, ResourceName: r.Name, PatternType: acl.Literal,
		Principal: principal, Host: "*", Operation: op, Permission: permission}})
	if err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
}

// A person who opens a page has not tried anything forbidden. So the page leaves out a part that needs a further permission, and
// does not send the request for it. Otherwise the list of denials would suggest a grant that no user has asked for.
func TestOptionalPartOfAPageCausesNoDenial(t *testing.T) {
	b := brokertest.Start(t, secured(withSCRAM...)...)
	addLiteralACL(t, b, "User:bob", acl.Allow, acl.Describe, acl.Cluster())
	alice, bob := logIn(t, b, "alice", "secret"), logIn(t, b, "bob", "other")
	parts := map[string]string{
		"/security/connect?name=dora&mechanism=SCRAM-SHA-256": "security.protocol=SASL_PLAINTEXT",
		"/security/principal?name=User:dora":                  "The user has no quotas of its own",
	}
	for path, part := range parts {
		bob.get(path)
		bob.wants(path, 200)
		bob.lacks(path, part)
		alice.get("/security/denials")
		alice.lacks("the denials after "+path, "User:bob")
	}
	bob.get("/quotas")
	alice.until("/security/denials", "User:bob")

	addLiteralACL(t, b, "User:bob", acl.Allow, acl.DescribeConfigs, acl.Cluster())
	for path, part := range parts {
		bob.get(path)
		bob.wants(path, 200, part)
	}
}

// The broker checks names only for a person with DescribeConfigs or Alter on the cluster. Any other person gets no warnings at all,
// because a list with only the mistakes of spelling would look complete.
func TestWarningsOfDeniedNamesNeedDescribeConfigsOrAlter(t *testing.T) {
	for _, op := range []acl.Operation{acl.DescribeConfigs, acl.Alter} {
		b := brokertest.Start(t, secured()...)
		addLiteralACL(t, b, "User:bob", acl.Allow, acl.Describe, acl.Cluster())
		addLiteralACL(t, b, "user:carl", acl.Deny, acl.Read, acl.Topic("orders"))
		bob := logIn(t, b, "bob", "other")
		const warning = "The Deny for user:carl matches no client"
		paths := []string{"/security", "/security/principal?name=user:carl", "/security/explain?principal=User:carl&name=orders"}
		for _, path := range paths {
			bob.get(path)
			bob.wants(path, 200, "user:carl")
			bob.lacks(path, warning)
		}
		addLiteralACL(t, b, "User:bob", acl.Allow, op, acl.Cluster())
		for _, path := range paths {
			bob.get(path)
			bob.wants(path+" with "+op.Name(), 200, warning)
		}
	}
}

// No grant overrides a Deny, so a page must not suggest one.
func TestPageSuggestsAGrantOnlyIfNoACLDenies(t *testing.T) {
	b := brokertest.Start(t, secured()...)
	bob := logIn(t, b, "bob", "other")
	const grant, denial = "acl create --allow-principal User:bob", "An ACL denies you Describe"
	for path, resource := range map[string]acl.Resource{"/security/denials": acl.Cluster(), "/group?id=billing": acl.Group("billing")} {
		bob.get(path)
		bob.wants(path, 403, grant)
		bob.lacks(path, denial)
		addLiteralACL(t, b, "User:bob", acl.Deny, acl.Describe, resource)
		bob.get(path)
		bob.wants(path+" with a Deny", 403, denial)
		bob.lacks(path+" with a Deny", grant)
	}
}
