package broker_test

import (
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The audit log limits the events of a client that can change nothing, and never those of a client that can. The tests of this
// file use up the allowance of bob first, so that each further event shows to which kind of client the broker counts that user.

var addressOfBob = netip.MustParseAddr("192.0.2.1")

// frozenAudit is an audit log with barnabas.audit.fail.closed, whose clock stands still, so that no allowance is refilled.
type frozenAudit struct {
	log   *audit.Log
	lines atomic.Int64
}

func newFrozenAudit(t *testing.T) *frozenAudit {
	a, now := &frozenAudit{}, time.Now()
	a.log = audit.New(audit.Options{Sinks: []audit.Sink{a}, FailClosed: true, Every: time.Hour, Now: func() time.Time { return now }})
	t.Cleanup(a.log.Summarize) // stops its timer
	return a
}

func (a *frozenAudit) Write(_ []byte, done func(error)) {
	a.lines.Add(1)
	done(nil)
}

func (*frozenAudit) Close() error { return nil }

func (a *frozenAudit) useUpAllowanceOfBob(t *testing.T, key int16) {
	t.Helper()
	e := audit.Event{Kind: audit.Administration, Outcome: audit.Begun, Principal: "User:bob", Peer: addressOfBob.String(), API: protocol.APIName(key),
		NoPermission: true}
	for range 1000 {
		if errors.Is(a.log.Record(e), audit.ErrTooMany) {
			return
		}
	}
	t.Fatal("the allowance has no end")
}

// auditedHandlers returns handlers with the table of APIs and the metadata of a broker, but with their own ACLs and audit log.
func auditedHandlers(b *brokertest.Broker, to *frozenAudit, granted ...grantOf) *admin.Handlers {
	var bindings []acl.Binding
	for _, g := range granted {
		bindings = append(bindings, acl.Binding{ResourceType: g.resource.Type, ResourceName: g.resource.Name, PatternType: acl.Literal,
			Principal: "User:bob", Host: "*", Operation: g.op, Permission: acl.Allow})
	}
	authorizer := acl.NewStandardAuthorizer(acl.Options{})
	authorizer.Swap(acl.NewSnapshot(slices.Values(bindings)))
	c := inspect.Broker(b).Context
	return admin.New(&request.Context{NodeID: c.NodeID, Ctx: c.Ctx, Logger: c.Logger, Metadata: c.Metadata, Config: c.Config, Permissions: c.Permissions,
		Access: authorizer, Audit: to.log}, admin.Options{Tokens: inspect.Broker(b).DelegationTokens()})
}

// resettingClient is the handler of a connection whose last OffsetCommit was a reset. It passes on the origin of each request.
type resettingClient struct {
	network.Handler
	network.ConnHandler
	request.Client
	origins chan *network.Request
}

func (c *resettingClient) Connect(*network.Conn) network.ConnHandler                { return c }
func (*resettingClient) Authenticated(*network.Conn, *network.Authentication) error { return nil }
func (*resettingClient) API(key int16) *network.API {
	return &network.API{Key: key, Name: protocol.APIName(key), OwnDecoder: true}
}
func (*resettingClient) Flush() {}
func (*resettingClient) Close() {}

func (c *resettingClient) Handle(r *network.Request) {
	c.origins <- r.Origin()
	r.ReplyNothing()
}

func requestOfBob(t *testing.T, key int16) *network.Request {
	c := &resettingClient{Client: request.Client{Reset: request.Reset{IsCertain: true}}, origins: make(chan *network.Request, 1)}
	s := network.New(network.Options{Handler: c, Settings: network.Settings{ConnectionsMaxIdle: -1}})
	t.Cleanup(s.Close)
	conn, err := s.Attach(network.Represented{Principal: auth.User("bob"), Address: addressOfBob})
	if err != nil {
		t.Fatal(err)
	}
	(&fixture.Wire{T: t, Conn: conn}).Send(protocol.RequestForKey(key))
	r := <-c.origins
	r.Msg = protocol.RequestForKey(key)
	return r
}

func TestAuditLimitsOnlyClientsWithoutAPermissionToChange(t *testing.T) {
	b, to := brokertest.Start(t), newFrozenAudit(t)
	topic, group, cluster := acl.Topic("orders"), acl.Group("billing"), acl.Cluster()
	alterCluster := []grantOf{{acl.Alter, cluster}}
	alterConfigs := []grantOf{{acl.AlterConfigs, topic}, {acl.AlterConfigs, group}, {acl.AlterConfigs, cluster}, {acl.Alter, cluster}}
	readOnly := []grantOf{{acl.Read, topic}, {acl.DescribeConfigs, topic}, {acl.Describe, group}, {acl.Describe, cluster}}
	for key, eachEnough := range map[int16][]grantOf{
		protocol.KeyCreateTopics:                {{acl.Create, topic}, {acl.Create, cluster}},
		protocol.KeyDeleteTopics:                {{acl.Delete, topic}, {acl.Delete, cluster}, {acl.Alter, cluster}},
		protocol.KeyDeleteRecords:               {{acl.Delete, topic}},
		protocol.KeyCreatePartitions:            {{acl.Alter, topic}},
		protocol.KeyAlterConfigs:                alterConfigs,
		protocol.KeyIncrementalAlterConfigs:     alterConfigs,
		protocol.KeyAlterClientQuotas:           {{acl.AlterConfigs, cluster}},
		protocol.KeyWriteTxnMarkers:             {{acl.Alter, cluster}, {acl.ClusterAction, cluster}},
		protocol.KeyOffsetCommit:                {{acl.Read, group}},
		protocol.KeyAlterShareGroupOffsets:      {{acl.Read, group}},
		protocol.KeyDeleteGroups:                {{acl.Delete, group}},
		protocol.KeyOffsetDelete:                {{acl.Delete, group}},
		protocol.KeyDeleteShareGroupOffsets:     {{acl.Delete, group}},
		protocol.KeyCreateACLs:                  alterCluster,
		protocol.KeyDeleteACLs:                  alterCluster,
		protocol.KeyAlterReplicaLogDirs:         alterCluster,
		protocol.KeyElectLeaders:                alterCluster,
		protocol.KeyAlterPartitionReassignments: alterCluster,
		protocol.KeyAlterUserSCRAMCredentials:   alterCluster,
		protocol.KeyUpdateFeatures:              alterCluster,
		protocol.KeyUnregisterBroker:            alterCluster,
		protocol.KeyUnregisterController:        alterCluster,
		protocol.KeyRemoveRaftVoter:             alterCluster,
	} {
		to.useUpAllowanceOfBob(t, key)
		r, before := requestOfBob(t, key), to.lines.Load()
		if err := auditedHandlers(b, to, readOnly...).AuditBegin(r); !errors.Is(err, audit.ErrTooMany) || to.lines.Load() != before {
			t.Errorf("%s of a client that may only read is not limited: %v", r.API.Name, err)
		}
		for _, g := range eachEnough {
			before = to.lines.Load()
			if err := auditedHandlers(b, to, g).AuditBegin(r); err != nil || to.lines.Load() != before+1 {
				t.Errorf("%s with %v on %v is not recorded: %v", r.API.Name, g.op, g.resource, err)
			}
		}
	}
}

// An invalid request fails before a permission is checked, so its event is no denial.
func TestAuditLimitsFailuresOnlyOfClientsWithoutAPermissionToChange(t *testing.T) {
	b, to := brokertest.Start(t), newFrozenAudit(t)
	to.useUpAllowanceOfBob(t, protocol.KeyCreateTopics)
	invalid := &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: "orders", ErrorCode: int16(protocol.ErrInvalidRequest)}}}
	for op, want := range map[acl.Operation]int64{acl.Describe: 0, acl.Create: 1} {
		before := to.lines.Load()
		auditedHandlers(b, to, grantOf{op, acl.Cluster()}).AuditEnd(requestOfBob(t, protocol.KeyCreateTopics), invalid)
		if got := to.lines.Load() - before; got != want {
			t.Errorf("with %v on the cluster, %d lines are written", op, got)
		}
	}
}

// A client needs no ACL for its own delegation tokens, but a login that is not itself a token.
func TestAuditLimitsOnlyClientsThatMayNotManageTokens(t *testing.T) {
	b, to := brokertest.Start(t, fixture.TokenKey), newFrozenAudit(t)
	h := auditedHandlers(b, to)
	for _, key := range []int16{protocol.KeyCreateDelegationToken, protocol.KeyRenewDelegationToken, protocol.KeyExpireDelegationToken} {
		to.useUpAllowanceOfBob(t, key)
		for _, tt := range []struct {
			isAuthenticated bool
			token           string
			want            error
		}{{false, "", audit.ErrTooMany}, {true, "token", audit.ErrTooMany}, {true, "", nil}} {
			r := requestOfBob(t, key)
			r.Session.Authenticated, r.Session.TokenID = tt.isAuthenticated, tt.token
			if err := h.AuditBegin(r); !errors.Is(err, tt.want) {
				t.Errorf("%s, %+v: %v", r.API.Name, tt, err)
			}
		}
	}
}

func TestControllerListenerLimitsAuditOnlyOfClientsWithoutAPermission(t *testing.T) {
	var store metadata.QuorumStore
	b, err := fixture.StartWith(t, nil, func(s metadata.Store) metadata.Store {
		store = s.(metadata.QuorumStore)
		return s
	})
	if err != nil {
		t.Fatal(err)
	}
	to := newFrozenAudit(t)
	to.useUpAllowanceOfBob(t, protocol.KeyDeleteACLs)
	tools := broker.NewControllerTools(broker.ControllerToolsOptions{NodeID: 1, Listener: "CONTROLLER", Config: b.Config(), Logger: slog.New(slog.DiscardHandler)})
	defer tools.Serve(store, acl.NewStandardAuthorizer(acl.Options{}), to.log)()
	deleteNoACLs := func() (lines int64, err error) {
		conn, err := tools.Attach(auth.User("bob"), addressOfBob, auth.CertificateID{})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		w, before := &fixture.Wire{T: t, Conn: conn}, to.lines.Load()
		w.Send(&kmsg.DeleteACLsRequest{Version: 2})
		_, _, err = w.Receive()
		return to.lines.Load() - before, err
	}
	if lines, err := deleteNoACLs(); err == nil || lines != 0 {
		t.Errorf("without the permission, %d lines are written, and the connection has the error %v", lines, err)
	}
	allowInStore(t, store, "User:bob", grantOf{acl.Alter, acl.Cluster()})
	if lines, err := deleteNoACLs(); err != nil || lines == 0 {
		t.Errorf("with the permission, %d lines are written, and the connection has the error %v", lines, err)
	}
}

// The markers of brokers are not audited. An administrator who aborts a transaction must not escape the audit log by the client
// id of a broker.
func TestMarkersAreAuditedUnlessTheSenderHasClusterAction(t *testing.T) {
	path := t.TempDir() + "/audit.log"
	b := brokertest.Start(t, fixture.AuthorizerOption, "barnabas.audit.log.file="+path)
	fixture.CreateTopic(t, b, "orders")
	fixture.RegisterFollower(t, b, protocol.NewUUID())
	w := fixture.Dial(t, b)
	for producer, op := range []acl.Operation{acl.Alter, acl.ClusterAction} {
		allowInStore(t, inspect.Store(b), "User:ANONYMOUS", grantOf{op, acl.Cluster()})
		callWithClientID(w, "broker-2", &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{
			{ProducerID: int64(producer), Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "orders", Partitions: []int32{0}}}}}})
	}
	b.Stop()
	events := slices.DeleteFunc(fixture.AuditEvents(t, path), func(e audit.Event) bool { return e.API != "WriteTxnMarkers" || e.Kind != audit.Administration })
	if len(events) != 1 || !strings.Contains(events[0].Changes[0].What, "producer 0,") {
		t.Errorf("want only the abort of producer 0, got %+v", events)
	}
}
