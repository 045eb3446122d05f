package console_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/node/web/console"
	"github.com/barnabas-broker/barnabas/internal/testkit"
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

// The list of groups has groups that the person may not describe, and groups that read topics which the person may not describe.
// The person has named none of them. A client that sends the same request is still audited, whatever id it states.
func TestListOfGroupsCausesNoDenial(t *testing.T) {
	b := startAudited(t)
	run(t, b.Broker, "barnabas topic create open secret && barnabas group reset-offsets foreign -t open --to-earliest -x")
	addLiteralACL(t, b.Broker, "User:bob", acl.Allow, acl.Describe, acl.Cluster())
	addLiteralACL(t, b.Broker, "User:bob", acl.Allow, acl.Describe, acl.Topic("open"))
	addLiteralACL(t, b.Broker, "User:bob", acl.Allow, acl.Describe, acl.Group("modern"))
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.MemberID, join.RebalanceTimeoutMillis = "m", 60_000
	join.SubscribedTopicNames, join.Topics = []string{"open", "secret"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, join.Group = range []string{"modern", "busy"} {
		if resp, err := join.RequestWith(t.Context(), asAlice(t, b.Broker)); err != nil || resp.ErrorCode != 0 {
			t.Fatal(resp, err)
		}
	}
	// The description of a classic group has its assignment, whichever topics that names.
	addLiteralACL(t, b.Broker, "User:bob", acl.Allow, acl.Describe, acl.Group("classic"))
	client(t, b.Broker, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()), kgo.ConsumerGroup("classic"), kgo.ConsumeTopics("open", "secret"))
	bob := logIn(t, b.Broker, "bob", "other")
	bob.get("/groups")
	bob.wants("the list", 200, "modern", "foreign", "busy")
	bob.until("/group?id=classic", "Stable", "/topics/open")
	bob.until("/group?id=modern", "hides its state and its members")

	c := client(t, b.Broker, kgo.SASL(plain.Auth{User: "bob", Pass: "other"}.AsMechanism()), kgo.ClientID(console.ClientID))
	if _, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{"modern"}}).RequestWith(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	var denials []audit.Event
	testkit.Eventually(t, "a denial", func() bool {
		log, _ := os.ReadFile(b.path)
		for line := range strings.Lines(string(log)) {
			var e audit.Event
			if json.Unmarshal([]byte(line), &e) == nil && e.Outcome == audit.Denied {
				denials = append(denials, e)
			}
		}
		return len(denials) > 0
	})
	for _, e := range denials {
		if e.Listener == "CONSOLE" || !strings.Contains(e.Resource, "secret") {
			t.Errorf("%s on %s is denied at the listener %s", e.API, e.Resource, e.Listener)
		}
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
