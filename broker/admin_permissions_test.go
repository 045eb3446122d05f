package broker_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// grantOf is an operation on a resource that an ACL allows.
type grantOf struct {
	op       acl.Operation
	resource acl.Resource
}

func allowInStore(t *testing.T, store metadata.Store, principal string, grants ...grantOf) {
	t.Helper()
	for _, g := range grants {
		errs, err := store.CreateACLs(t.Context(), []metadata.ACL{{ResourceType: g.resource.Type, ResourceName: g.resource.Name, PatternType: acl.Literal,
			Principal: principal, Host: "*", Operation: g.op, Permission: acl.Allow}})
		if err != nil || errs[0] != nil {
			t.Fatal(err, errs)
		}
	}
}

// callWithClientID is Wire.Call with another client id.
func callWithClientID(w *fixture.Wire, clientID string, req kmsg.Request) kmsg.Response {
	w.T.Helper()
	w.CorrelationID++
	header := protocol.RequestHeader{Key: req.Key(), Version: req.GetVersion(), CorrelationID: w.CorrelationID, ClientID: []byte(clientID)}
	frame := req.AppendTo(protocol.AppendRequestHeader(make([]byte, 4), &header))
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	if _, err := w.Conn.Write(frame); err != nil {
		w.T.Fatal(err)
	}
	return w.ResponseTo(req, w.CorrelationID)
}

// smallInternalTopics makes the first use of a coordinator cheap.
var smallInternalTopics = []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1"}

// manyUsers is a broker on which each case of a test logs in as a new user, and so has only the ACLs that it names.
type manyUsers struct {
	*brokertest.Broker
	t    *testing.T
	used int
}

// grantedUser is a connection of one of those users.
type grantedUser struct {
	*fixture.Wire
	principal string
}

func startWithManyUsers(t *testing.T, more ...string) *manyUsers {
	t.Helper()
	login := strings.TrimSuffix(fixture.PlainLogin, ";")
	for i := range 16 {
		login += fmt.Sprintf(` user_u%d="secret"`, i)
	}
	options := append(fixture.SASLOptions("SASL_PLAINTEXT", more...), "listener.name.sasl_plaintext.plain.sasl.jaas.config="+login+";")
	return &manyUsers{Broker: brokertest.Start(t, append(options, smallInternalTopics...)...), t: t}
}

func (b *manyUsers) userWith(grants ...grantOf) grantedUser {
	b.t.Helper()
	name := fmt.Sprint("u", b.used)
	b.used++
	u := grantedUser{fixture.Dial(b.t, b.Broker), "User:" + name}
	allowInStore(b.t, inspect.Store(b.Broker), u.principal, grants...)
	if resp := u.Authenticate(name, "secret"); resp.ErrorCode != 0 {
		b.t.Fatalf("%+v", resp)
	}
	return u
}

func (b *manyUsers) image() *metadata.Image { return inspect.Store(b.Broker).Image() }

func TestAuthorizedOperationsAreThoseOfTheClient(t *testing.T) {
	b := startWithManyUsers(t)
	fixture.CreateTopic(t, b.Broker, "orders")

	// Without Describe on the cluster, a client does not learn about its other permissions there.
	create, describe := grantOf{acl.Create, acl.Cluster()}, grantOf{acl.Describe, acl.Cluster()}
	for want, u := range map[int32]grantedUser{0: b.userWith(create), 1<<acl.Create | 1<<acl.Describe: b.userWith(create, describe)} {
		cluster := u.Call(&kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true}).(*kmsg.DescribeClusterResponse)
		if got := cluster.ClusterAuthorizedOperations; got != want {
			t.Errorf("DescribeCluster: %b, want %b", got, want)
		}
		all := u.Call(&kmsg.MetadataRequest{Version: 10, IncludeClusterAuthorizedOperations: true}).(*kmsg.MetadataResponse)
		if got := all.AuthorizedOperations; got != want {
			t.Errorf("Metadata: %b, want %b", got, want)
		}
	}

	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 10, Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "orders"}}}
	got := b.userWith(grantOf{acl.Read, acl.Topic("orders")}).Call(req).(*kmsg.DescribeTopicPartitionsResponse).Topics[0].AuthorizedOperations
	if want := int32(1<<acl.Read | 1<<acl.Describe); got != want {
		t.Errorf("DescribeTopicPartitions: %b, want %b", got, want)
	}
}

// A client that has only the id of a topic must not learn its name without Describe, nor delete it without Delete.
func TestTopicIDNeedsThePermissionsOfItsName(t *testing.T) {
	b := startWithManyUsers(t)
	id := fixture.NewTopic(t, b.Broker, "orders")
	for _, tt := range []struct {
		granted          grantOf
		describe, delete protocol.ErrorCode
	}{
		{grantOf{acl.Delete, acl.Topic("other")}, protocol.ErrTopicAuthorizationFailed, protocol.ErrTopicAuthorizationFailed},
		{grantOf{acl.Describe, acl.Topic("orders")}, protocol.None, protocol.ErrTopicAuthorizationFailed},
		{grantOf{acl.Delete, acl.Topic("orders")}, protocol.None, protocol.None},
	} {
		u, isVisible := b.userWith(tt.granted), tt.describe == protocol.None
		described := u.Call(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}).(*kmsg.MetadataResponse).Topics[0]
		if described.ErrorCode != int16(tt.describe) || (described.Topic != nil) != isVisible || (len(described.Partitions) > 0) != isVisible {
			t.Errorf("Metadata with %v: %+v", tt.granted, described)
		}
		req := &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: 10_000, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: id}}}
		deleted := u.Call(req).(*kmsg.DeleteTopicsResponse).Topics[0]
		if deleted.ErrorCode != int16(tt.delete) || (deleted.Topic != nil) != isVisible {
			t.Errorf("DeleteTopics with %v: %+v", tt.granted, deleted)
		}
		if isGone := b.image().Topic("orders") == nil; isGone != (tt.delete == protocol.None) {
			t.Fatalf("with %v, the topic is gone: %v", tt.granted, isGone)
		}
	}
}

// The settings of a new topic include the defaults of the broker, which Create alone does not reveal.
func TestCreatorSeesTheSettingsOnlyWithDescribeConfigs(t *testing.T) {
	b := startWithManyUsers(t)
	for name, want := range map[string]protocol.ErrorCode{"hidden": protocol.ErrTopicAuthorizationFailed, "shown": protocol.None} {
		u := b.userWith(grantOf{acl.Create, acl.Topic(name)}, grantOf{acl.DescribeConfigs, acl.Topic("shown")})
		req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 10_000,
			Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}}
		got := u.Call(req).(*kmsg.CreateTopicsResponse).Topics[0]
		if got.ErrorCode != 0 || got.ConfigErrorCode != int16(want) || (len(got.Configs) > 0) != (want == protocol.None) {
			t.Errorf("%s: the errors %d and %d, and %d settings", name, got.ErrorCode, got.ConfigErrorCode, len(got.Configs))
		}
	}
}

func TestReplacingTheSettingsOfBrokersNeedsAlterConfigsOnTheCluster(t *testing.T) {
	b := startWithManyUsers(t)
	req := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "log.retention.ms", Value: new("3600000")}}}}}
	for _, tt := range []struct {
		op     acl.Operation
		want   protocol.ErrorCode
		stored string
	}{{acl.DescribeConfigs, protocol.ErrClusterAuthorizationFailed, ""}, {acl.AlterConfigs, protocol.None, "3600000"}} {
		got := b.userWith(grantOf{tt.op, acl.Cluster()}).Call(req).(*kmsg.AlterConfigsResponse).Resources[0]
		if stored := b.image().Config(metadata.BrokerResource, "")["log.retention.ms"]; got.ErrorCode != int16(tt.want) || stored != tt.stored {
			t.Errorf("with %v: %+v, and the setting is %q", tt.op, got, stored)
		}
	}
}

func TestSettingsOfAGroupNeedPermissionsOnThatGroup(t *testing.T) {
	const key = "consumer.session.timeout.ms"
	b, group := startWithManyUsers(t), acl.Group("billing")
	alter := fixture.AlterationOf(kmsg.ConfigResourceTypeGroupConfig, group.Name, kmsg.IncrementalAlterConfigOpSet, key, "50000")
	describe := &kmsg.DescribeConfigsRequest{Version: 4,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group.Name}}}
	for _, tt := range []struct {
		op              acl.Operation
		alter, describe protocol.ErrorCode
		stored          string
	}{
		{acl.Read, protocol.ErrGroupAuthorizationFailed, protocol.ErrGroupAuthorizationFailed, ""},
		{acl.DescribeConfigs, protocol.ErrGroupAuthorizationFailed, protocol.None, ""},
		{acl.AlterConfigs, protocol.None, protocol.None, "50000"},
	} {
		u := b.userWith(grantOf{tt.op, group})
		altered := u.Call(alter).(*kmsg.IncrementalAlterConfigsResponse).Resources[0]
		if stored := b.image().Config(metadata.GroupResource, group.Name)[key]; altered.ErrorCode != int16(tt.alter) || stored != tt.stored {
			t.Errorf("the change with %v: %+v, and the setting is %q", tt.op, altered, stored)
		}
		described := u.Call(describe).(*kmsg.DescribeConfigsResponse).Resources[0]
		if described.ErrorCode != int16(tt.describe) || (len(described.Configs) > 0) != (tt.describe == protocol.None) {
			t.Errorf("the description with %v: %+v", tt.op, described)
		}
	}
}

// A token would outlive an account that its directory has disabled, so not even a super user may create one for an account.
func TestNoDelegationTokenIsCreatedForAnAccount(t *testing.T) {
	b := startWithManyUsers(t, fixture.TokenKey)
	alice := fixture.Dial(t, b.Broker)
	alice.Authenticate("alice", "secret")
	for kind, want := range map[string]protocol.ErrorCode{auth.AccountType: protocol.ErrDelegationTokenRequestNotAllowed, "User": protocol.None} {
		req := &kmsg.CreateDelegationTokenRequest{Version: 3, OwnerPrincipalType: &kind, OwnerPrincipalName: new("carol@EXAMPLE.COM")}
		got := alice.Call(req).(*kmsg.CreateDelegationTokenResponse)
		if got.ErrorCode != int16(want) || (len(got.HMAC) > 0) != (want == protocol.None) {
			t.Errorf("%s: error %d, and a secret of %d bytes", kind, got.ErrorCode, len(got.HMAC))
		}
	}
}

// The first FindCoordinator request of a kind creates an internal topic, which a denied one must not do.
func TestCoordinatorIsFoundOnlyWithItsPermission(t *testing.T) {
	b := startWithManyUsers(t)
	for _, tt := range []struct {
		kind       int8
		key, topic string
		needs      grantOf
		denial     protocol.ErrorCode
	}{
		{1, "shop", metadata.TransactionStateTopic, grantOf{acl.Describe, acl.TransactionalID("shop")}, protocol.ErrTransactionalIDAuthorizationFailed},
		{2, "workers:" + protocol.NewUUID().String() + ":0", "__share_group_state", grantOf{acl.ClusterAction, acl.Cluster()},
			protocol.ErrClusterAuthorizationFailed},
	} {
		find := func(u grantedUser) kmsg.FindCoordinatorResponseCoordinator {
			req := &kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: tt.kind, CoordinatorKeys: []string{tt.key}}
			return u.Call(req).(*kmsg.FindCoordinatorResponse).Coordinators[0]
		}
		got := find(b.userWith(grantOf{acl.Describe, acl.Cluster()}, grantOf{acl.Describe, acl.Group(tt.key)}))
		if got.ErrorCode != int16(tt.denial) || got.NodeID != -1 || b.image().Topic(tt.topic) != nil {
			t.Fatalf("%s without the permission: %+v", tt.key, got)
		}
		u := b.userWith(tt.needs)
		testkit.Eventually(t, "the coordinator of "+tt.key, func() bool { return find(u).ErrorCode == 0 && b.image().Topic(tt.topic) != nil })
	}
}
