package broker_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
)

// While a cluster gets its first secret, its brokers still connect without it, so ACLs can give ClusterAction. A client that has this
// permission must not be taken for a node that has proved the secret.
func TestClusterActionIsNoProofOfTheSecret(t *testing.T) {
	path := t.TempDir() + "/audit.log"
	b := &manyUsers{t: t, Broker: brokertest.Start(t, fixture.AuthorizerOption, "barnabas.audit.log.file="+path,
		"barnabas.cluster.secret="+strings.Repeat("secret", 8), "barnabas.cluster.secret.mode=accept")}
	fixture.CreateTopic(t, b.Broker, "orders")
	u := grantedUser{fixture.Dial(t, b.Broker), "User:ANONYMOUS"}
	allowInStore(t, inspect.Store(b.Broker), u.principal, grantOf{acl.ClusterAction, acl.Cluster()})

	wantEnvelopeResult(u.Wire, "an envelope", envelopeFor("192.0.2.1"), protocol.ErrClusterAuthorizationFailed, u.principal)
	callWithClientID(u.Wire, "tool", &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{
		{Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "orders", Partitions: []int32{0}}}}}})
	callWithClientID(u.Wire, "tool", &kmsg.MetadataRequest{Version: 1})
	if b.rowOf(u, "tool").IsNode {
		t.Error("the client counts as a node")
	}
	b.Stop()
	isAbort := func(e audit.Event) bool { return e.API == "WriteTxnMarkers" && e.Kind == audit.Administration }
	if !slices.ContainsFunc(fixture.AuditEvents(t, path), isAbort) {
		t.Error("the client's marker is not audited")
	}
}
