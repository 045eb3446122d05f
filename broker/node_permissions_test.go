package broker_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net/netip"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// wantEnvelopeResult sends an envelope, and checks its error code and the principal that the connection has afterwards.
func wantEnvelopeResult(w *fixture.Wire, what string, envelope *kmsg.EnvelopeRequest, want protocol.ErrorCode, principal string) {
	w.T.Helper()
	code := protocol.ErrorCode(w.Call(envelope).(*kmsg.EnvelopeResponse).ErrorCode)
	// This response names the sender even if it gets no token.
	who := w.Call(&kmsg.CreateDelegationTokenRequest{Version: 3}).(*kmsg.CreateDelegationTokenResponse)
	if got := who.PrincipalType + ":" + who.PrincipalName; code != want || got != principal {
		w.T.Errorf("%s: %v as %s, want %v as %s", what, code, got, want, principal)
	}
}

// A client that could name any principal in an envelope would have the permissions of all of them.
func TestEnvelopeNeedsASuperUser(t *testing.T) {
	b := startWithManyUsers(t)
	u := b.userWith(grantOf{acl.All, acl.Cluster()})
	wantEnvelopeResult(u.Wire, "all permissions on the cluster", envelopeFor("192.0.2.1"), protocol.ErrClusterAuthorizationFailed, u.principal)
	alice := fixture.Dial(t, b.Broker)
	alice.Authenticate("alice", "secret")
	wantEnvelopeResult(alice, "a super user", envelopeFor("192.0.2.1"), protocol.None, "User:bob")
}

func TestEnvelopeNeedsTheClusterSecretIfThereIsOne(t *testing.T) {
	text := strings.Repeat("secret", 8)
	b := brokertest.Start(t, "barnabas.cluster.secret="+text)
	wantEnvelopeResult(fixture.Dial(t, b), "a client", envelopeFor("192.0.2.1"), protocol.ErrClusterAuthorizationFailed, "User:ANONYMOUS")
	secret, err := interbroker.NewSecret(auth.NewSecret(text))
	if err != nil {
		t.Fatal(err)
	}
	node := fixture.Dial(t, b)
	node.Conn = tls.Client(node.Conn, secret.Config())
	wantEnvelopeResult(node, "a node", envelopeFor("192.0.2.1"), protocol.None, "User:bob")
}

// There is no authorizer here, so each sender has all permissions.
func TestEnvelopeComesDirectlyFromABrokerAndNamesAClient(t *testing.T) {
	b := brokertest.Start(t, "listeners=INTERNAL://127.0.0.1:0,EXTERNAL://127.0.0.1:0", "inter.broker.listener.name=INTERNAL",
		"listener.security.protocol.map=INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT")
	forBob := envelopeFor("192.0.2.1")
	wantEnvelopeResult(fixture.DialAddress(t, b.Address("EXTERNAL")), "another listener", forBob, protocol.ErrClusterAuthorizationFailed, "User:ANONYMOUS")

	// A represented client is denied even if its listener has the name of the inter-broker listener.
	conn, err := inspect.Broker(b).Sockets.Attach(network.Represented{Principal: auth.User("carol"), Address: netip.MustParseAddr("192.0.2.2"),
		Listener: "INTERNAL", Endpoints: "EXTERNAL"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	wantEnvelopeResult(&fixture.Wire{T: t, Conn: conn}, "a represented client", forBob, protocol.ErrClusterAuthorizationFailed, "User:carol")

	forNode := envelopeFor("192.0.2.1")
	forNode.RequestPrincipal = []byte("\x00\x00\x05Node\x08cluster\x00\x00")
	wantEnvelopeResult(fixture.DialAddress(t, b.Address("INTERNAL")), "for a node", forNode, protocol.ErrInvalidRequest, "User:ANONYMOUS")
	wantEnvelopeResult(fixture.DialAddress(t, b.Address("INTERNAL")), "for a client", forBob, protocol.None, "User:bob")
}

// A user of the console or the REST API is never a follower, whatever its permissions are.
func TestRepresentedClientCannotOpenAReplicaStream(t *testing.T) {
	b, follower := fixture.StartReplicated(t)
	body, err := json.Marshal(adminapi.ReplicaStream{Version: protocol.StreamVersion, Broker: 2, BrokerEpoch: follower.Epoch})
	if err != nil {
		t.Fatal(err)
	}
	open := &protocol.AdminRequest{Method: adminapi.OpenReplicaStream.Name, Body: body}
	represented := fixture.Dial(t, b)
	wantEnvelopeResult(represented, "the envelope", envelopeFor("192.0.2.1"), protocol.None, "User:bob")
	if resp := represented.Call(open).(*protocol.AdminResponse); resp.ErrorCode != int16(protocol.ErrInvalidRequest) {
		t.Fatalf("a represented client: %+v", resp)
	}
	represented.Call(&kmsg.MetadataRequest{Version: 1}) // the connection still carries requests
	if resp := follower.Call(open).(*protocol.AdminResponse); resp.ErrorCode != 0 {
		t.Errorf("the follower: %+v", resp)
	}
}

// commandCountingStore counts the requests of other brokers that reach the store.
type commandCountingStore struct {
	commandedStore
	served *atomic.Int32
}

func (s commandCountingStore) HandleRequest(_ context.Context, r kmsg.Request) kmsg.Response {
	s.served.Add(1)
	return r.ResponseKind()
}

// On ZooKeeper, these requests move leaders, delete logs and replace the metadata of a broker.
func TestRequestsOfTheControllerNeedClusterAction(t *testing.T) {
	var served atomic.Int32
	wrap := func(s metadata.Store) metadata.Store { return commandCountingStore{commandedStore{s}, &served} }
	b, err := fixture.StartWith(t, nil, wrap, fixture.AuthorizerOption)
	if err != nil {
		t.Fatal(err)
	}
	w := fixture.DialAddress(t, b.Addresses()["PLAINTEXT"])
	for _, tt := range []struct {
		op   acl.Operation
		want protocol.ErrorCode
	}{{acl.Alter, protocol.ErrClusterAuthorizationFailed}, {acl.ClusterAction, protocol.None}} {
		allowInStore(t, b.Metadata, "User:ANONYMOUS", grantOf{tt.op, acl.Cluster()})
		for _, key := range []int16{protocol.KeyLeaderAndISR, protocol.KeyStopReplica, protocol.KeyUpdateMetadata, protocol.KeyControlledShutdown,
			protocol.KeyAlterPartition, protocol.KeyAllocateProducerIDs} {
			req := kmsg.RequestForKey(key)
			req.SetVersion(min(1, req.MaxVersion()))
			code := protocol.ErrorCode(reflect.ValueOf(w.Call(req)).Elem().FieldByName("ErrorCode").Int())
			if isServed := served.Swap(0) > 0; code != tt.want || isServed != (tt.want == protocol.None) {
				t.Errorf("%s with %v: %v; it has reached the store: %v", protocol.APIName(key), tt.op, code, isServed)
			}
		}
	}
}
