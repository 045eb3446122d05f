package broker_test

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func endOffset(t *testing.T, c *kgo.Client) int64 {
	t.Helper()
	ends, err := kadm.NewClient(c).ListEndOffsets(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	o, _ := ends.Lookup("t", 0)
	return o.Offset
}

// A fetch with a replica id moves the high watermark, so it needs ClusterAction.
func TestFetchAsReplicaNeedsClusterAction(t *testing.T) {
	b, alice := fixture.StartWithACLs(t)
	bob := fixture.Dial(t, b)
	bob.Authenticate("bob", "other")
	for _, replica := range []int32{-1, 1, 2} {
		for _, version := range []int16{11, 12} {
			req := kmsg.NewPtrFetchRequest()
			req.SetVersion(version)
			req.ReplicaID, req.MaxBytes = replica, 1<<20
			p := kmsg.NewFetchRequestTopicPartition()
			p.FetchOffset, p.PartitionMaxBytes = 1, 1<<20
			req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
			resp := bob.Call(req).(*kmsg.FetchResponse)
			code := protocol.ErrorCode(resp.ErrorCode)
			if code == 0 {
				code = protocol.ErrorCode(resp.Topics[0].Partitions[0].ErrorCode)
			}
			if (replica < 0) != (code == 0) || (replica >= 0 && code != protocol.ErrTopicAuthorizationFailed) {
				t.Errorf("version %d as replica %d: %v", version, replica, code)
			}
		}
	}
	if end := endOffset(t, alice); end != 1 {
		t.Errorf("the high watermark is %d", end)
	}
}

func TestTransactionalProduceNeedsTransactionalIDWrite(t *testing.T) {
	b, alice := fixture.StartWithACLs(t)
	bob := fixture.Dial(t, b)
	bob.Authenticate("bob", "other")
	for name, id := range map[string]*string{"no id": nil, "an id without permissions": kmsg.StringPtr("other"), "an empty id": kmsg.StringPtr("")} {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Transactional: true, Producer: &protocol.Producer{ID: 1}}, protocol.Record{Value: []byte("x")})
		if err != nil {
			t.Fatal(err)
		}
		req := kmsg.NewPtrProduceRequest()
		req.SetVersion(9)
		req.TransactionID, req.Acks, req.TimeoutMillis = id, -1, 5000
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
		resp := bob.Call(req).(*kmsg.ProduceResponse)
		if code := protocol.ErrorCode(resp.Topics[0].Partitions[0].ErrorCode); code != protocol.ErrTransactionalIDAuthorizationFailed {
			t.Errorf("%s: %v", name, code)
		}
	}
	if end := endOffset(t, alice); end != 1 {
		t.Errorf("something was appended: the end is %d", end)
	}
}

func TestDescribeConfigsHidesSecrets(t *testing.T) {
	_, alice := fixture.StartWithACLs(t, "delegation.token.secret.key=token-secret", "ssl.key.password=key-secret")
	adm := kadm.NewClient(alice)
	brokers, err := adm.ListBrokers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	resp, err := adm.DescribeBrokerConfigs(t.Context(), brokers.NodeIDs()...)
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for _, r := range resp {
		for _, c := range r.Configs {
			for _, synonym := range append(c.Synonyms, kadm.ConfigSynonym{Key: c.Key, Value: c.Value}) {
				if synonym.Value != nil && (strings.Contains(*synonym.Value, "secret") || strings.Contains(*synonym.Value, "user_")) {
					t.Errorf("%s shows %q", c.Key, *synonym.Value)
				}
			}
			if c.Sensitive {
				seen++
			}
		}
	}
	if seen == 0 {
		t.Error("no key is sensitive")
	}
}

// An unauthenticated client cannot make the broker wait for, or allocate, more than a login needs. A slightly larger frame
// closes the connection at once.
func TestUnauthenticatedFrameSizeIsLimited(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	c, err := net.Dial("tcp", b.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(time.Minute))
	c.Write(append(binary.BigEndian.AppendUint32(nil, 64<<10+1), make([]byte, 1000)...))
	if n, err := c.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection stays open: %d, %v", n, err)
	}
}

// In Apache Kafka, a JAAS line can load any class. Here it is only data, and only known login modules are accepted. For
// AlterConfigs see TestPasswordsChangeWithoutARestart.
func TestUnknownLoginModuleIsRejected(t *testing.T) {
	const key = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
	if fixture.StartError(t, fixture.SASLOptions("SASL_PLAINTEXT", key+`=org.example.OtherLoginModule required user_alice="secret";`)) == nil {
		t.Error("the broker started")
	}
}

// The configuration file may refer to variables. In settings from clients, such references are plain text.
func TestConfigVariablesOfClientsAreNotExpanded(t *testing.T) {
	t.Setenv("BARNABAS_TEST_SECRET", "do-not-show")
	_, alice := fixture.StartWithACLs(t, "config.providers=env", "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider")
	adm := kadm.NewClient(alice)
	value := "${env:BARNABAS_TEST_SECRET}"
	for _, key := range []string{"compression.type", "follower.replication.throttled.replicas"} {
		resp, err := adm.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, "t")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(resp[0].ErrMessage, "do-not-show") {
			t.Errorf("%s: %s", key, resp[0].ErrMessage)
		}
		all, err := adm.DescribeTopicConfigs(t.Context(), "t")
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range all[0].Configs {
			if c.Value != nil && strings.Contains(*c.Value, "do-not-show") {
				t.Errorf("%s shows %s", c.Key, *c.Value)
			}
		}
	}
}

// A search for a timestamp before or after all records takes no longer than any other.
func TestOffsetsOfTimestampsOutsideTheLog(t *testing.T) {
	_, alice := fixture.StartWithACLs(t)
	for at, want := range map[int64]int64{0: 0, time.Now().AddDate(1, 0, 0).UnixMilli(): -1} {
		req := kmsg.NewPtrListOffsetsRequest()
		req.SetVersion(5)
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Timestamp = at
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
		resp, err := req.RequestWith(t.Context(), alice.SeedBrokers()[0])
		if err != nil || resp.Topics[0].Partitions[0].Offset != want {
			t.Errorf("timestamp %d: %+v, %v", at, resp, err)
		}
	}
}

// The table that dispatches the APIs also lists the permissions that each one needs. The sweep (see denials) calls every
// advertised API as a principal without ACLs.
func TestEveryAPIIsInTheAuthorizationSweep(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	for _, k := range w.Call(kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		if _, ok := denials[k.ApiKey]; !ok {
			t.Errorf("%s is served and not in the sweep of principals without ACLs", protocol.APIName(k.ApiKey))
		}
	}
}

func TestAdminListenerIsLoopbackByDefault(t *testing.T) {
	c, err := config.Load(config.Options{})
	if err != nil {
		t.Fatal(err)
	}
	listener, ok := c.Value("barnabas.admin.listener")
	at, err := netip.ParseAddrPort(listener)
	if !ok || err != nil || !at.Addr().IsLoopback() {
		t.Errorf("by default the administration port is %q (%v)", listener, err)
	}
}

// Describe on a group is not enough to see its members if the group reads a topic that the client may not describe.
func TestConsumerGroupDescribeHidesTopics(t *testing.T) {
	b, alice := fixture.StartWithACLs(t)
	if err := fixture.TryCreateTopic(t, alice, "hidden"); err != nil {
		t.Fatal(err)
	}
	acls := kadm.NewACLs().Allow("User:bob").AllowHosts("*").Groups("open", "closed").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpDescribe)
	if _, err := kadm.NewClient(alice).CreateACLs(t.Context(), acls); err != nil {
		t.Fatal(err)
	}
	member, bob := fixture.Dial(t, b), fixture.Dial(t, b)
	member.Authenticate("alice", "secret")
	bob.Authenticate("bob", "other")
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "open"
	member.Call(find)
	for group, topics := range map[string][]string{"open": {"t"}, "closed": {"t", "hidden"}} {
		join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		join.SetVersion(1)
		join.Group, join.MemberID, join.RebalanceTimeoutMillis = group, "m", 60_000
		join.SubscribedTopicNames, join.Topics = topics, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		testkit.Eventually(t, "the coordinator to load", func() bool {
			code := protocol.ErrorCode(member.Call(join).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
			if code == protocol.None {
				return true
			}
			if code != protocol.ErrCoordinatorNotAvailable && code != protocol.ErrCoordinatorLoadInProgress && code != protocol.ErrNotCoordinator {
				t.Fatalf("join %s: %v", group, code)
			}
			return false
		})
	}
	describe := kmsg.NewPtrConsumerGroupDescribeRequest()
	describe.SetVersion(1)
	describe.Groups = []string{"open", "closed"}
	groups := bob.Call(describe).(*kmsg.ConsumerGroupDescribeResponse).Groups
	if open := groups[0]; open.ErrorCode != 0 || len(open.Members) != 1 || len(open.Members[0].TargetAssignment.TopicPartitions) != 1 {
		t.Errorf("a group of topics that bob may describe: %+v", open)
	}
	if closed := groups[1]; protocol.ErrorCode(closed.ErrorCode) != protocol.ErrTopicAuthorizationFailed || len(closed.Members) != 0 {
		t.Errorf("a group with a topic that bob may not describe: %+v", closed)
	}
}

// The same holds for the topics of a streams group, also for those in the topology description that a member has sent.
func TestStreamsGroupDescribeHidesTopics(t *testing.T) {
	b, _ := fixture.StartWithACLs(t, "group.streams.topology.description.plugin.class=org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin")
	member, bob := fixture.Dial(t, b), fixture.Dial(t, b)
	member.Authenticate("alice", "secret")
	bob.Authenticate("bob", "other")
	acls := kmsg.NewPtrCreateACLsRequest()
	acls.SetVersion(3)
	acls.Creations = []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeGroup,
		ResourceName: "app", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:bob", Host: "*", Operation: kmsg.ACLOperationDescribe, PermissionType: kmsg.ACLPermissionTypeAllow}}
	member.Call(acls)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "app"
	member.Call(find)
	join := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	join.Group, join.MemberID, join.RebalanceTimeoutMillis, join.ProcessID = "app", "m", 60_000, new(string)
	join.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0",
		SourceTopics: []string{"hidden"}}}}
	join.ActiveTasks, join.StandbyTasks, join.WarmupTasks, join.ClientTags = []kmsg.TaskIDs{},
		[]kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.StreamsGroupHeartbeatRequestClientTag{}
	testkit.Eventually(t, "the coordinator to load", func() bool {
		code := protocol.ErrorCode(member.Call(join).(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode)
		if code == protocol.None {
			return true
		}
		if code != protocol.ErrCoordinatorNotAvailable && code != protocol.ErrCoordinatorLoadInProgress && code != protocol.ErrNotCoordinator {
			t.Fatalf("join: %v", code)
		}
		return false
	})
	update := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
	update.Group, update.MemberID = "app", "m"
	update.TopologyDescription.Subtopologies = []kmsg.TopologyDescriptionSubtopology{{SubtopologyID: "0",
		Nodes: []kmsg.TopologyDescriptionNode{{Name: "source", NodeType: 1, SourceTopics: []string{"hidden"}}}}}
	if resp := member.Call(update).(*kmsg.StreamsGroupTopologyDescriptionUpdateResponse); resp.ErrorCode != 0 {
		t.Fatalf("describe the topology: %+v", resp)
	}
	describe := kmsg.NewPtrStreamsGroupDescribeRequest()
	describe.SetVersion(1)
	describe.Groups, describe.IncludeTopologyDescription = []string{"app"}, true
	if seen := member.Call(describe).(*kmsg.StreamsGroupDescribeResponse).Groups[0]; seen.TopologyDescription == nil || len(seen.Members) != 1 {
		t.Fatalf("for a user that may see everything: %+v", seen)
	}
	denied := bob.Call(describe).(*kmsg.StreamsGroupDescribeResponse).Groups[0]
	if protocol.ErrorCode(denied.ErrorCode) != protocol.ErrTopicAuthorizationFailed ||
		denied.Topology != nil || len(denied.Members) != 0 || denied.TopologyDescription != nil {
		t.Errorf("for a user that may not see the topic: %+v", denied)
	}
}
