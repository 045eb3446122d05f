package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// filteredNode is a node whose anonymous client has all permissions by ACLs for *, so that a test can take away one at a time.
type filteredNode struct {
	t      *testing.T
	broker *brokertest.Broker
	store  metadata.Store
	client *interbroker.Conn
}

func startFilteredNode(t *testing.T, settings ...string) *filteredNode {
	b := brokertest.Start(t, append(settings, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"barnabas.undelete.window.ms=3600000", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")...)
	n := &filteredNode{t: t, broker: b, store: inspect.Store(b)}
	for _, r := range []acl.Resource{acl.Cluster(), acl.Topic("*"), acl.Group("*")} {
		n.addACL(acl.Allow, acl.All, r)
	}
	var err error
	n.client, err = logInWith(t, b.Address(), nil)
	must(t, err)
	return n
}

func (n *filteredNode) newClient(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.broker.Address()), kgo.MetadataMinAge(10*time.Millisecond))...)
	must(n.t, err)
	n.t.Cleanup(c.Close)
	return c
}

func (n *filteredNode) addACL(permission acl.Permission, op acl.Operation, r acl.Resource) {
	createACL(n.t, inspect.Node(n.broker), metadata.ACL{ResourceType: r.Type, ResourceName: r.Name, PatternType: acl.Literal,
		Principal: "User:ANONYMOUS", Host: "*", Operation: op, Permission: permission})
}

// deny takes a permission away until restore is called.
func (n *filteredNode) deny(op acl.Operation, r acl.Resource) (restore func()) {
	n.addACL(acl.Deny, op, r)
	return func() {
		f := acl.Everything
		f.ResourceType, f.Operation, f.Permission = r.Type, op, acl.Deny
		must(n.t, errorOf(n.store.DeleteACLs(n.t.Context(), []acl.Filter{f})))
	}
}

// wantShownOnlyWith checks that the result of show has a text, unless the client lacks one permission.
func (n *filteredNode) wantShownOnlyWith(op acl.Operation, r acl.Resource, text string, show func() (any, error)) {
	n.t.Helper()
	testkit.Eventually(n.t, text+" in the response", func() error {
		if got, err := show(); err != nil || !strings.Contains(fmt.Sprintf("%+v", got), text) {
			return errors.Join(fmt.Errorf("it is %+v", got), err)
		}
		return nil
	})
	defer n.deny(op, r)()
	if got, err := show(); strings.Contains(fmt.Sprintf("%+v %v", got, err), text) {
		n.t.Errorf("without %s on %v, the response has %s: %+v, %v", op.Name(), r, text, got, err)
	}
}

// wantDenied checks that a call is denied for a topic, and leaves the metadata as it is.
func (n *filteredNode) wantDenied(what string, call func() error) {
	n.t.Helper()
	before := n.store.Image().Version()
	if err := call(); !errors.Is(err, kerr.TopicAuthorizationFailed) || n.store.Image().Version() != before {
		n.t.Fatalf("%s: %v; the metadata went from version %d to %d", what, err, before, n.store.Image().Version())
	}
}

// createTopic returns the id of a new topic, once the broker has its log.
func (n *filteredNode) createTopic(name string) protocol.UUID {
	made, err := n.store.CreateTopics(n.t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: 1, ReplicationFactor: 1}}})
	must(n.t, err)
	must(n.t, made[0].Err)
	brokertest.AwaitMetadata(n.t, n.broker)
	return n.store.Image().Topic(name).ID
}

func (n *filteredNode) deleteTopic(id protocol.UUID) {
	deleted, err := n.store.DeleteTopics(n.t.Context(), []metadata.TopicRef{{ID: id}})
	must(n.t, err)
	must(n.t, deleted[0].Err)
	brokertest.AwaitMetadata(n.t, n.broker)
}

// The findings have names from the directory and the list of groups, which Describe alone does not reveal.
func TestCheckOfNamesNeedsDescribeConfigsOrAlter(t *testing.T) {
	n := startFilteredNode(t)
	check := func() (map[string]facts.NameFinding, error) {
		return adminapi.CheckNames.Call(t.Context(), n.client, facts.NameQuestion{Principals: []string{"Group:missing"}})
	}
	for _, op := range []acl.Operation{acl.DescribeConfigs, acl.Alter} {
		restore := n.deny(op, acl.Cluster())
		if found, err := check(); err != nil || len(found) != 1 {
			t.Errorf("without only %s: %v, %v", op.Name(), found, err)
		}
		restore()
	}
	n.deny(acl.DescribeConfigs, acl.Cluster())
	n.deny(acl.Alter, acl.Cluster())
	if found, err := check(); !errors.Is(err, kerr.ClusterAuthorizationFailed) || len(found) > 0 {
		t.Errorf("without both: %v, %v", found, err)
	}
}

func TestLastErrorOfAClientNamesItsTopicOnlyWithDescribe(t *testing.T) {
	n := startFilteredNode(t)
	n.createTopic("salaries")
	n.deny(acl.Write, acl.Topic("salaries"))
	if n.newClient(kgo.ClientID("payroll"), kgo.DisableIdempotentWrite()).ProduceSync(t.Context(), &kgo.Record{Topic: "salaries"}).FirstErr() == nil {
		t.Fatal("the record is written")
	}
	n.wantShownOnlyWith(acl.Describe, acl.Topic("salaries"), "salaries", func() (any, error) {
		clients, err := adminapi.Clients.All(t.Context(), n.client, adminapi.None{})
		var lastErrors []trafficapi.Error
		for _, c := range clients {
			if c.LastError != nil {
				lastErrors = append(lastErrors, *c.LastError)
			}
		}
		return lastErrors, err
	})
}

// The plans of a deletion and of an undelete name topics, groups and clients. Each name needs Describe.
func TestReportsOnDeletionsShowOnlyWhatMayBeDescribed(t *testing.T) {
	n, ctx := startFilteredNode(t), t.Context()
	id, topic, group := n.createTopic("orders"), acl.Topic("orders"), acl.Group("billing")
	must(t, n.newClient(kgo.ClientID("shop")).ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
	member := n.newClient(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))
	must(t, member.PollRecords(ctx, 1).Err())
	must(t, member.CommitUncommittedOffsets(ctx))

	users := func() (any, error) {
		return adminapi.UsersOfTopics.Call(ctx, n.client, adminapi.Topics{Names: []string{"orders"}})
	}
	n.wantShownOnlyWith(acl.Describe, acl.Cluster(), "shop", users)
	n.wantShownOnlyWith(acl.Describe, group, "billing", users)
	member.Close()

	beyond := func() (any, error) {
		return adminapi.GroupsBeyondEnds.All(ctx, n.client, adminapi.GroupsQuestion{Ends: adminapi.LogEnds{id.String(): {0: 0}}})
	}
	n.wantShownOnlyWith(acl.Describe, group, "billing", beyond)
	n.wantShownOnlyWith(acl.Describe, topic, "orders", beyond)

	n.deleteTopic(id)
	n.wantShownOnlyWith(acl.Describe, topic, "orders", func() (any, error) {
		return adminapi.DeletedTopics.All(ctx, n.client, adminapi.DeletedTopicsQuestion{})
	})
	positions := func() (any, error) {
		return adminapi.KeptPositions.All(ctx, n.client, adminapi.DeletedTopicID{ID: id.String()})
	}
	n.wantShownOnlyWith(acl.Describe, group, "billing", positions)
	n.wantShownOnlyWith(acl.Describe, topic, "billing", positions)
}

// An undelete deletes the topic that has taken the name, so it needs the permission that DeleteTopics needs.
func TestUndeleteReplacesATopicOnlyWithDelete(t *testing.T) {
	n := startFilteredNode(t)
	old := n.createTopic("orders")
	n.deleteTopic(old)
	in := adminapi.TopicUndelete{ID: old.String(), Name: "orders", Replaces: n.createTopic("orders").String(), AcceptLoss: true}
	undelete := func() error { return errorOf(adminapi.UndeleteTopic.Call(t.Context(), n.client, in)) }
	restore := n.deny(acl.Delete, acl.Topic("orders"))
	n.wantDenied("without Delete", undelete)
	restore()
	must(t, undelete())
	if n.store.Image().TopicByID(old) == nil {
		t.Error("the topic has not come back")
	}
}

// The registry trusts the content of its topic. So Alter on the cluster and an ACL for * are not enough to change that content.
func TestUndeleteAndPurgeOfAProtectedTopicNeedAnACLWithItsName(t *testing.T) {
	n, ctx := startFilteredNode(t, "barnabas.http.listeners=HTTP://127.0.0.1:0"), t.Context()
	n.deny(acl.ClusterAction, acl.Cluster()) // brokers may write the topic without such an ACL
	const name = metadata.SchemasTopic
	purged := n.createTopic(name)
	n.deleteTopic(purged)
	undeleted := n.createTopic(name)
	n.deleteTopic(undeleted)
	for _, tt := range []struct {
		op   acl.Operation
		want error // with the permission
		call func() error
	}{
		{acl.Delete, nil, func() error {
			return errorOf(adminapi.PurgeTopic.Call(ctx, n.client, adminapi.TopicPurge{ID: purged.String(), Name: name}))
		}},
		{acl.Write, nil, func() error {
			return errorOf(adminapi.UndeleteTopic.Call(ctx, n.client, adminapi.TopicUndelete{ID: undeleted.String(), Name: name, AcceptLoss: true}))
		}},
		{acl.AlterConfigs, kerr.InvalidRequest, func() error { // the next check finds that the topic is not tiered
			return errorOf(adminapi.UndeleteRecords.Call(ctx, n.client, adminapi.RecordsUndelete{Topic: name}))
		}},
	} {
		n.wantDenied("without "+tt.op.Name(), tt.call)
		n.addACL(acl.Allow, tt.op, acl.Topic(name))
		if err := tt.call(); !errors.Is(err, tt.want) {
			t.Fatalf("with %s: %v", tt.op.Name(), err)
		}
		brokertest.AwaitMetadata(t, n.broker)
	}
	if image := n.store.Image(); image.DeletedTopic(purged) != nil || image.TopicByID(undeleted) == nil {
		t.Error("the purge or the undelete has had no effect")
	}
}
