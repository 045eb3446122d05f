package broker_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func callMethod(t *testing.T, b *brokertest.Broker, m *adminapi.Info, name string) *protocol.AdminResponse {
	t.Helper()
	return sweepCall(t, b, sweep.MethodRequest(m, name)).(*protocol.AdminResponse)
}

func isDenial(resp *protocol.AdminResponse) bool {
	code := protocol.ErrorCode(resp.ErrorCode)
	return (code == protocol.ErrClusterAuthorizationFailed || code == protocol.ErrTopicAuthorizationFailed ||
		code == protocol.ErrGroupAuthorizationFailed) && len(resp.Body) == 0
}

// checkMethodIsDenied also checks that the call has no effect, and does not reveal whether a name exists.
func checkMethodIsDenied(t *testing.T, b *brokertest.Broker, m *adminapi.Info, lacking string) {
	t.Helper()
	store := inspect.Store(b)
	before := store.Image().Version()
	hidden, missing := callMethod(t, b, m, hiddenName), callMethod(t, b, m, missingName)
	if !isDenial(hidden) || !bytes.Equal(hidden.AppendTo(nil), missing.AppendTo(nil)) {
		t.Errorf("%s without %s: %+v; for a missing name: %+v", m.Name, lacking, hidden, missing)
	}
	if after := store.Image().Version(); after != before {
		t.Errorf("%s without %s: the metadata went from version %d to %d", m.Name, lacking, before, after)
	}
}

func TestEachMethodNeedsEachOfItsPermissions(t *testing.T) {
	b := brokertest.Start(t, fixture.AuthorizerOption)
	store := inspect.Store(b)
	made, err := store.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: hiddenName, Partitions: 1, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	for _, m := range adminapi.Methods() {
		checkMethodIsDenied(t, b, m, "any permission")
	}

	// With all permissions, each method has a handler. Only the console's is still denied.
	names := map[acl.ResourceType]string{acl.ClusterResource: acl.Cluster().Name, acl.TopicResource: "*", acl.GroupResource: "*"}
	allowAll := func(b *brokertest.Broker) {
		for kind, name := range names {
			fixture.AllowAnonymous(t, inspect.Store(b), kind, name, acl.All)
		}
		fixture.AllowAnonymous(t, inspect.Store(b), acl.TopicResource, acl.AuditTopic, acl.Read)
	}
	allowAll(b)
	for _, m := range adminapi.Methods() {
		resp := callMethod(t, b, m, hiddenName)
		if isDenial(resp) != m.ConsoleOnly || protocol.ErrorCode(resp.ErrorCode) == protocol.ErrUnsupportedEndpointType {
			t.Errorf("%s with all permissions: %+v", m.Name, resp)
		}
	}

	// A denial of one permission is enough.
	needing := map[adminapi.Permission][]*adminapi.Info{}
	for _, m := range adminapi.Methods() {
		add := func(permission adminapi.Permission) { needing[permission] = append(needing[permission], m) }
		for _, op := range m.OnCluster {
			add(adminapi.Permission{Operation: op, Resource: acl.ClusterResource})
		}
		if m.OnGroup != 0 {
			add(adminapi.Permission{Operation: m.OnGroup, Resource: acl.GroupResource})
		}
		if m.OnTopics != 0 {
			add(adminapi.Permission{Operation: m.OnTopics, Resource: acl.TopicResource})
		}
	}
	for permission, methods := range needing {
		b := brokertest.Start(t, fixture.AuthorizerOption)
		allowAll(b)
		denial := metadata.ACL{ResourceType: permission.Resource, ResourceName: names[permission.Resource], PatternType: acl.Literal,
			Principal: "User:ANONYMOUS", Host: "*", Operation: permission.Operation, Permission: acl.Deny}
		if errs, err := inspect.Store(b).CreateACLs(t.Context(), []metadata.ACL{denial}); err != nil || errs[0] != nil {
			t.Fatal(err, errs)
		}
		for _, m := range methods {
			checkMethodIsDenied(t, b, m, fmt.Sprint(permission))
		}
		b.Stop()
	}
}

func TestAuditedMethodsAreRecordedBeforeAndAfter(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true")
	for _, m := range adminapi.Methods() {
		callMethod(t, b, m, missingName)
	}
	b.Stop()
	written, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range adminapi.Methods() {
		events, want := 0, 0
		for line := range strings.Lines(string(written)) {
			if strings.Contains(line, `"what":"`+m.Name+` `) || strings.Contains(line, `"what":"`+m.Name+`"`) {
				events++
			}
		}
		if m.Audited {
			want = 2
		}
		if events != want {
			t.Errorf("%s has %d events, want %d", m.Name, events, want)
		}
	}
}
