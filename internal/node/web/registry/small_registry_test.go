package registry

import (
	"fmt"
	"io"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/node/web"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// smallRegistry has little memory, and the ACLs of a running broker. alice is a super user, and the subjects com.acme.* have the
// ACLs of the topic orders.
type smallRegistry struct {
	t       *testing.T
	broker  *brokertest.Broker
	handler *Handler
}

func startSmallRegistry(t *testing.T) smallRegistry {
	b := brokertest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:alice",
		"barnabas.schemas.subject.topics=com.acme.*=orders")
	return smallRegistry{t: t, broker: b, handler: NewHandler(NewStore(&fakeTopic{}, mempool.Fixed(256<<10), discarded), discarded, "test")}
}

func (s smallRegistry) addACLOfBob(permission acl.Permission, op acl.Operation, r acl.Resource) {
	errs, err := inspect.Store(s.broker).CreateACLs(s.t.Context(), []metadata.ACL{{ResourceType: r.Type, ResourceName: r.Name,
		PatternType: acl.Literal, Principal: "User:bob", Host: "*", Operation: op, Permission: permission}})
	if err != nil || errs[0] != nil {
		s.t.Fatal(err, errs)
	}
}

// want sends a request, and checks that the status and the body of its response have a text.
func (s smallRegistry) want(user, method, path string, body io.Reader, text string) {
	s.t.Helper()
	who := &request.Caller{Context: inspect.Broker(s.broker).Context, Principal: auth.User(user), Host: netip.MustParseAddr("127.0.0.1")}
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, web.WithCaller(httptest.NewRequestWithContext(s.t.Context(), method, path, body), who))
	if got := fmt.Sprintf("status %d %s", w.Code, w.Body); !strings.Contains(got, text) {
		s.t.Errorf("%s %s as %s: %.300s; want %s", method, path, user, got, text)
	}
}

// wantOnlySuperUserAdds checks that bob can add no version, config or mode to a subject, and that alice can.
func (s smallRegistry) wantOnlySuperUserAdds(subject, rejection string) {
	s.t.Helper()
	for _, tt := range []struct{ method, path, body string }{
		{"POST", "/subjects/" + subject + "/versions", `{"schema":"\"int\""}`},
		{"PUT", "/config/" + subject, `{"compatibility":"NONE"}`},
		{"PUT", "/mode/" + subject, `{"mode":"READWRITE"}`},
	} {
		s.want("bob", tt.method, tt.path, strings.NewReader(tt.body), rejection)
		s.want("alice", "GET", tt.path, nil, "status 404")
		s.want("alice", tt.method, tt.path, strings.NewReader(tt.body), "status 200")
	}
}

// One topic's ACLs can govern any number of subjects. Without a limit, a client with that one topic could fill the registry.
func TestOnlyASuperUserExceedsTheShareOfATopic(t *testing.T) {
	s := startSmallRegistry(t)
	s.addACLOfBob(acl.Allow, acl.All, acl.Topic("orders"))
	large := `{"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[],\"doc\":\"` + strings.Repeat("x", 64<<10) + `\"}"}`
	s.want("bob", "POST", "/subjects/com.acme.Large/versions", strings.NewReader(large), "status 200")
	s.wantOnlySuperUserAdds("com.acme.Small", "share the ACLs of one topic")
}

// The last part of the memory is for the subjects that are named after existing topics, so that their producers can still start.
func TestOnlyASuperUserTakesReservedMemoryForOtherSubjects(t *testing.T) {
	s := startSmallRegistry(t)
	s.addACLOfBob(acl.Allow, acl.All, acl.Topic("orders"))
	s.want("bob", "POST", "/subjects/com.acme.Early/versions", strings.NewReader(`{"schema":"\"long\""}`), "status 200")
	s.handler.store.View(func(state *State) { state.size = state.reservedFrom() })
	s.wantOnlySuperUserAdds("com.acme.Late", "reserved for subjects of existing topics")
}

// hookReader is an empty reader that calls a function when it is read.
type hookReader func()

func (f hookReader) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// A client can delay its body. So the permission that counts is the one that it has when the body has arrived.
func TestConfigUpdateIsDeniedAfterARevocationDuringItsBody(t *testing.T) {
	s := startSmallRegistry(t)
	for _, tt := range []struct {
		path     string
		op       acl.Operation
		resource acl.Resource
	}{
		{"/config/orders-value", acl.Write, acl.Topic("orders")}, // enough to set the level that is in force
		{"/config", acl.Alter, acl.Cluster()},
	} {
		const body = `{"compatibility":"BACKWARD"}`
		s.addACLOfBob(acl.Allow, tt.op, tt.resource)
		s.want("bob", "PUT", tt.path, strings.NewReader(body), "status 200")
		s.want("alice", "DELETE", tt.path, nil, "status 200")
		revoke := hookReader(func() { s.addACLOfBob(acl.Deny, tt.op, tt.resource) })
		s.want("bob", "PUT", tt.path, io.MultiReader(revoke, strings.NewReader(body)), "status 403")
		s.handler.store.View(func(state *State) {
			if len(state.configs) > 0 {
				t.Errorf("the denied request for %s has stored a config", tt.path)
			}
		})
	}
}
