package broker_test

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startWithWideACLs starts a broker whose clients may do everything with all topics, and create and delete on the cluster.
func startWithWideACLs(t *testing.T, options ...string) (*brokertest.Broker, *kgo.Client) {
	b := brokertest.Start(t, append(options, authorizerOption)...)
	allowAnonymous(t, b.Store(), acl.TopicResource, "*", acl.All)
	allowAnonymous(t, b.Store(), acl.ClusterResource, acl.Cluster().Name, acl.Create)
	allowAnonymous(t, b.Store(), acl.ClusterResource, acl.Cluster().Name, acl.Delete)
	return b, newClient(t, b)
}

func TestWildcardACLsCannotChangeAuditTopic(t *testing.T) {
	b, client := startWithWideACLs(t, "barnabas.audit.topic=audit")
	admin, ctx := kadm.NewClient(client), t.Context()
	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("Produce", client.ProduceSync(ctx, &kgo.Record{Topic: "audit", Value: []byte("{}")}).FirstErr())
	erased, err := admin.DeleteRecords(ctx, kadm.Offsets{"audit": {0: {Topic: "audit", At: -1}}})
	refused("DeleteRecords", errors.Join(err, erased.Error()))
	altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}, "audit")
	if err != nil {
		t.Fatal(err)
	}
	refused("IncrementalAlterConfigs", altered[0].Err)
	grown, err := admin.CreatePartitions(ctx, 1, "audit")
	refused("CreatePartitions", errors.Join(err, grown.Error()))
	_, err = admin.DeleteTopic(ctx, "audit")
	refused("DeleteTopics", err)

	allowAnonymous(t, b.Store(), acl.TopicResource, "audit", acl.Delete)
	if _, err = admin.DeleteTopic(ctx, "audit"); err != nil {
		t.Errorf("DeleteTopics with an ACL for the name: %v", err)
	}
}

func TestSchemasTopicIsProtectedOnlyWithOurRegistry(t *testing.T) {
	for listeners, want := range map[string]error{"": nil, "HTTP://127.0.0.1:0": kerr.TopicAuthorizationFailed} {
		_, client := startWithWideACLs(t, "barnabas.http.listeners="+listeners)
		if err := creates(t, client, "_schemas"); !errors.Is(err, want) {
			t.Errorf("with the HTTP listeners %q: %v", listeners, err)
		}
	}
}

func TestDeletedAuditTopicIsCreatedAgain(t *testing.T) {
	b := brokertest.Start(t, "barnabas.audit.topic=audit", "barnabas.audit.fail.closed=true")
	client := newClient(t, b)
	if _, err := kadm.NewClient(client).DeleteTopic(t.Context(), "audit"); err != nil {
		t.Fatal(err)
	}
	if err := creates(t, client, "orders"); err != nil {
		t.Errorf("a request that must be recorded first: %v", err)
	}
}
