package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// startWithWideACLs starts a broker whose clients may do everything with all topics, and create and delete on the cluster.
func startWithWideACLs(t *testing.T, options ...string) (*brokertest.Broker, *kgo.Client) {
	b := brokertest.Start(t, append(options, fixture.AuthorizerOption)...)
	fixture.AllowAnonymous(t, inspect.Store(b), acl.TopicResource, "*", acl.All)
	fixture.AllowAnonymous(t, inspect.Store(b), acl.ClusterResource, acl.Cluster().Name, acl.Create)
	fixture.AllowAnonymous(t, inspect.Store(b), acl.ClusterResource, acl.Cluster().Name, acl.Delete)
	return b, fixture.NewClient(t, b)
}

func TestWildcardACLsCannotChangeAuditTopic(t *testing.T) {
	b, client := startWithWideACLs(t, "barnabas.audit.topic=audit")
	admin, ctx := kadm.NewClient(client), t.Context()
	wantDenied := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("%s: %v", what, err)
		}
	}
	wantDenied("Produce", client.ProduceSync(ctx, &kgo.Record{Topic: "audit", Value: []byte("{}")}).FirstErr())
	erased, err := admin.DeleteRecords(ctx, kadm.Offsets{"audit": {0: {Topic: "audit", At: -1}}})
	wantDenied("DeleteRecords", errors.Join(err, erased.Error()))
	altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}, "audit")
	if err != nil {
		t.Fatal(err)
	}
	wantDenied("IncrementalAlterConfigs", altered[0].Err)
	grown, err := admin.CreatePartitions(ctx, 1, "audit")
	wantDenied("CreatePartitions", errors.Join(err, grown.Error()))
	_, err = admin.DeleteTopic(ctx, "audit")
	wantDenied("DeleteTopics", err)

	fixture.AllowAnonymous(t, inspect.Store(b), acl.TopicResource, "audit", acl.Delete)
	if _, err = admin.DeleteTopic(ctx, "audit"); err != nil {
		t.Errorf("DeleteTopics with an ACL for the name: %v", err)
	}
}

// Without an ACL on the cluster, allow.everyone.if.no.acl.found gives ClusterAction to every client.
func TestOpenClusterTakesNoClientForABroker(t *testing.T) {
	t.Parallel()
	b := brokertest.StartCluster(t, 1, fixture.AuthorizerOption,
		"allow.everyone.if.no.acl.found=true", "barnabas.audit.topic=audit", "barnabas.cluster.secret=")[0]
	err := fixture.NewClient(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "audit", Value: []byte("{}")}).FirstErr()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("Produce: %v", err)
	}

	// A second broker would be denied like that client, so it reports the problem at startup.
	_, err = inspect.Store(b).RegisterBroker(t.Context(), metadata.BrokerRegistration{ID: 2, Incarnation: protocol.NewUUID(), Fenced: true,
		PreviousEpoch: -1, Features: inspect.Broker(b).Image().Broker(1).Features, LogDirs: []protocol.UUID{protocol.NewUUID()},
		Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 1}}})
	if err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, b)
	if err := inspect.Broker(b).CheckBrokersAreKnown(); err == nil || !strings.Contains(err.Error(), "super.users") {
		t.Errorf("a start beside another broker: %v", err)
	}
	fixture.AllowAnonymous(t, inspect.Store(b), acl.ClusterResource, acl.Cluster().Name, acl.ClusterAction)
	brokertest.AwaitMetadata(t, b)
	if err := inspect.Broker(b).CheckBrokersAreKnown(); err != nil {
		t.Errorf("with an ACL for the brokers: %v", err)
	}
}

func TestSchemasTopicIsProtectedOnlyWithOurRegistry(t *testing.T) {
	for listeners, want := range map[string]error{"": nil, "HTTP://127.0.0.1:0": kerr.TopicAuthorizationFailed} {
		_, client := startWithWideACLs(t, "barnabas.http.listeners="+listeners)
		if err := fixture.TryCreateTopic(t, client, "_schemas"); !errors.Is(err, want) {
			t.Errorf("with the HTTP listeners %q: %v", listeners, err)
		}
	}
}

// Kafka allows only one of two topics whose names differ only in dots and underscores.
func TestNameThatCollidesWithProtectedTopicIsProtected(t *testing.T) {
	_, client := startWithWideACLs(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	if err := fixture.TryCreateTopic(t, client, ".schemas"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("CreateTopics: %v", err)
	}
}

func TestMetadataDoesNotCreateProtectedTopic(t *testing.T) {
	b, _ := startWithWideACLs(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("_schemas")}}
	resp := fixture.Dial(t, b).Call(req).(*kmsg.MetadataResponse)
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("Metadata: %v", err)
	}
}

func TestStreamsGroupDoesNotCreateProtectedTopic(t *testing.T) {
	b, _ := startWithWideACLs(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	fixture.AllowAnonymous(t, inspect.Store(b), acl.GroupResource, "app", acl.All)
	fixture.CreateTopic(t, b, "words")
	w := fixture.Dial(t, b)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "app"
	w.Call(find)
	for {
		resp := w.Call(fixture.JoinStreams("app", "words", "_schemas")).(*kmsg.StreamsGroupHeartbeatResponse)
		err := kerr.ErrorForCode(resp.ErrorCode)
		if kerr.IsRetriable(err) { // the coordinator is loading
			continue
		}
		if err != nil || inspect.Store(b).Image().Topic("_schemas") != nil {
			t.Errorf("the heartbeat has failed or has created the topic: %v", err)
		}
		if status := fmt.Sprint(resp.Status); !strings.Contains(status, "Unauthorized to CREATE on topic _schemas") {
			t.Errorf("the status is %s", status)
		}
		return
	}
}

// With a cluster secret no ACL gives ClusterAction, so a client with such an ACL is no broker.
func TestClusterActionOpensAuditTopicOnlyWithoutClusterSecret(t *testing.T) {
	for secret, want := range map[string]error{"": nil, strings.Repeat("s", 32): kerr.TopicAuthorizationFailed} {
		b, client := startWithWideACLs(t, "barnabas.audit.topic=audit", "barnabas.cluster.secret="+secret)
		fixture.AllowAnonymous(t, inspect.Store(b), acl.ClusterResource, acl.Cluster().Name, acl.ClusterAction)
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "audit", Value: []byte("{}")}).FirstErr(); !errors.Is(err, want) {
			t.Errorf("with the secret %q: %v", secret, err)
		}
	}
}

func TestDeletedAuditTopicIsCreatedAgain(t *testing.T) {
	b := brokertest.Start(t, "barnabas.audit.topic=audit", "barnabas.audit.fail.closed=true")
	client := fixture.NewClient(t, b)
	if _, err := kadm.NewClient(client).DeleteTopic(t.Context(), "audit"); err != nil {
		t.Fatal(err)
	}
	if err := fixture.TryCreateTopic(t, client, "orders"); err != nil {
		t.Errorf("a request that must be recorded first: %v", err)
	}
}
