package request

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
)

// contextForFetch returns a context whose table of APIs lists some permissions for Fetch.
func contextForFetch(access acl.Authorizer, listed ...Permission) *Context {
	c := &Context{Logger: slog.New(slog.DiscardHandler), Access: access}
	c.LogLimiter.Every, c.LogLimiter.Most = time.Second, 10
	c.Permissions[network.Slot(protocol.KeyFetch)] = listed
	return c
}

func fetchBy(who auth.Principal) *network.Request {
	return &network.Request{API: &network.API{Name: "Fetch"}, Key: protocol.KeyFetch, Session: &network.Session{Principal: who}}
}

// If a handler checks a permission that its row does not list, even a super user is denied. Otherwise the incomplete row would go
// unnoticed, and the audit log and the reference pages, which read it, would be wrong.
func TestPermissionThatIsNotListedIsDenied(t *testing.T) {
	c, r := contextForFetch(acl.AllowAll{}, Permission{acl.Read, acl.TopicResource}), fetchBy(auth.User("alice"))
	for _, tt := range []struct {
		op       acl.Operation
		resource acl.Resource
		want     bool
	}{{acl.Read, acl.Topic("a"), true}, {acl.Write, acl.Topic("a"), false}, {acl.Read, acl.Group("a"), false}} {
		one, anyOne := c.Decide(r, tt.op, tt.resource), c.DecideAny(r, tt.op, tt.resource.Type)
		if one.Allowed != tt.want || anyOne.Allowed != tt.want {
			t.Errorf("%v on %v: Decide allows it: %v, DecideAny: %v", tt.op, tt.resource, one.Allowed, anyOne.Allowed)
		}
	}
}

// Context.ACLs is nil if a program has passed its own authorizer to the broker. That authorizer must still decide.
func TestAuthorizerDecidesWithoutTheCacheOfACLs(t *testing.T) {
	c := contextForFetch(acl.NewStandardAuthorizer(acl.Options{SuperUsers: []auth.Principal{auth.User("alice")}}), Permission{acl.Read, acl.TopicResource})
	for user, want := range map[string]bool{"alice": true, "bob": false} {
		if got := c.Decide(fetchBy(auth.User(user)), acl.Read, acl.Topic("a")).Allowed; got != want {
			t.Errorf("%s is allowed: %v", user, got)
		}
	}
}

// Traffic between nodes has memory of its own. With a cluster secret, no client may use it, although the authorizer allows everything.
func TestOnlyTheClusterSecretMakesTrafficOneBetweenNodes(t *testing.T) {
	c := contextForFetch(acl.AllowAll{}, Permission{acl.ClusterAction, acl.ClusterResource})
	c.UsesClusterSecret = true
	for session, want := range map[*network.Session]bool{
		{Principal: NodePrincipal}:                   true,
		{Principal: NodePrincipal, TokenID: "token"}: false,
		{Principal: auth.User("alice")}:              false,
	} {
		if got := c.IsBetweenNodes(session, protocol.KeyFetch); got != want {
			t.Errorf("%v with the token %q counts as a node: %v", session.Principal, session.TokenID, got)
		}
	}
}

// During a move to another listener, brokers log in as a super user. No other client may use that way.
func TestOnlyASuperUserWithALoginStandsInForTheClusterSecret(t *testing.T) {
	node := auth.User("node")
	authorizer := acl.NewStandardAuthorizer(acl.Options{SuperUsers: []auth.Principal{node, auth.Anonymous}, DryRun: true, AllowEveryoneIfNoACLFound: true})
	c := contextForFetch(authorizer, Permission{acl.ClusterAction, acl.ClusterResource})
	c.UsesClusterSecret = true
	for session, want := range map[*network.Session]bool{
		{Principal: node, Authenticated: true}:                   true,
		{Principal: node, Authenticated: true, TokenID: "token"}: false,
		{Principal: node}:                                    false, // by its address
		{Principal: auth.Anonymous}:                          false,
		{Principal: auth.User("alice"), Authenticated: true}: false,
	} {
		session.Listener = &network.Listener{}
		if got := c.IsBetweenNodes(session, protocol.KeyFetch); got != want {
			t.Errorf("%+v counts as a node: %v", session, got)
		}
	}
}

// An ACL allows all groups with a prefix, and another one denies one of them. The internal topics of that group belong to another
// application, so the advice must not give them away.
func TestNoPrefixIsSuggestedForTheTopicsOfADeniedGroup(t *testing.T) {
	allow := acl.Binding{ResourceType: acl.GroupResource, PatternType: acl.Prefixed, ResourceName: "co", Principal: "User:app", Host: "*",
		Operation: acl.Read, Permission: acl.Allow}
	deny := allow
	deny.ResourceName, deny.Permission = "count", acl.Deny
	for isDenied, bindings := range map[bool][]acl.Binding{false: {allow}, true: {allow, deny}} {
		authorizer := acl.NewStandardAuthorizer(acl.Options{})
		authorizer.Swap(acl.NewSnapshot(slices.Values(bindings)))
		d := Denial{Action: acl.Action{Principal: auth.User("app"), API: "Metadata", Operation: acl.Describe, Resource: acl.Topic("count-store-changelog")}}
		advice := d.PrefixAdvice("", "", authorizer, func(acl.Resource) Existing { return Existing{} })
		if strings.Contains(advice, "prefixed") == isDenied {
			t.Errorf("the group is denied: %v; the advice is %q", isDenied, advice)
		}
	}
}
