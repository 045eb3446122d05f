package integration

import (
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Most of these tests cover responses in which this broker differed from Apache Kafka, as tests/compat/conformance found.

func TestIncrementalAlterConfigsRespondsInTheOrderOfTheRequest(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "there")
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, name := range []string{"there", "not-there"} {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, name
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Value = "retention.ms", kmsg.StringPtr("5")
		r.Configs = append(r.Configs, c)
		req.Resources = append(req.Resources, r)
	}
	resp := fixture.Dial(t, b).Call(req).(*kmsg.IncrementalAlterConfigsResponse)
	if resp.Resources[0].ResourceName != "there" || resp.Resources[0].ErrorCode != 0 || resp.Resources[1].ErrorCode != int16(protocol.ErrUnknownTopicOrPartition) {
		t.Errorf("%+v", resp.Resources)
	}
}

func TestAQuotaFilterForTheDefaultWithANameIsRejected(t *testing.T) {
	b := brokertest.Start(t)
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	c := kmsg.NewDescribeClientQuotasRequestComponent()
	c.EntityType, c.MatchType, c.Match = "user", 1, kmsg.StringPtr("a")
	req.Components = append(req.Components, c)
	if resp := fixture.Dial(t, b).Call(req).(*kmsg.DescribeClientQuotasResponse); resp.ErrorCode != int16(protocol.ErrInvalidRequest) || resp.Entries != nil {
		t.Errorf("%+v", resp)
	}
}

func TestAQuotaEntityThatNamesATypeTwiceReturnsTheLast(t *testing.T) {
	b := brokertest.Start(t)
	req := kmsg.NewPtrAlterClientQuotasRequest()
	e := kmsg.NewAlterClientQuotasRequestEntry()
	for _, name := range []string{"a", "b"} {
		part := kmsg.NewAlterClientQuotasRequestEntryEntity()
		part.Type, part.Name = "user", kmsg.StringPtr(name)
		e.Entity = append(e.Entity, part)
	}
	op := kmsg.NewAlterClientQuotasRequestEntryOp()
	op.Key, op.Value = "producer_byte_rate", 1
	e.Ops = append(e.Ops, op)
	req.Entries = append(req.Entries, e)
	resp := fixture.Dial(t, b).Call(req).(*kmsg.AlterClientQuotasResponse)
	if resp.Entries[0].ErrorCode != 0 || len(resp.Entries[0].Entity) != 1 || *resp.Entries[0].Entity[0].Name != "b" {
		t.Errorf("%+v", resp.Entries)
	}
}

func TestAnEmptySaltedPasswordIsRejected(t *testing.T) {
	b := brokertest.Start(t)
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = "anybody", 1, 4096, []byte("salt"), []byte{}
	req.Upsertions = append(req.Upsertions, u)
	resp := fixture.Dial(t, b).Call(req).(*kmsg.AlterUserSCRAMCredentialsResponse)
	if resp.Results[0].ErrorCode != int16(protocol.ErrUnacceptableCredential) {
		t.Errorf("%+v", resp.Results)
	}
}

func TestDescribeQuorumShowsOneVoterAndOnlyTheOnePartition(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	for version := range int16(3) {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.SetVersion(version)
		rt := kmsg.NewDescribeQuorumRequestTopic()
		rt.Topic = "__cluster_metadata"
		rt.Partitions = append(rt.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
		req.Topics = append(req.Topics, rt)
		p := w.Call(req).(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0]
		id := inspect.Store(b).Image().ControllerID()
		if p.ErrorCode != 0 || p.LeaderID != id || p.LeaderEpoch < 1 || p.HighWatermark < 1 ||
			len(p.CurrentVoters) != 1 || p.CurrentVoters[0].ReplicaID != id || p.CurrentVoters[0].LogEndOffset < p.HighWatermark {
			t.Errorf("v%d: %+v", version, p)
		}
		req.Topics[0].Partitions[0].Partition = 1
		p = w.Call(req).(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0]
		if p.ErrorCode != int16(protocol.ErrUnknownTopicOrPartition) || len(p.CurrentVoters) > 0 {
			t.Errorf("v%d of another partition: %+v", version, p)
		}
	}
}

// kafka-metadata-quorum.sh describe --status shows where each controller is.
func TestDescribeQuorumNamesAddresses(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 2)
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.SetVersion(2)
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = "__cluster_metadata"
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	req.Topics = append(req.Topics, topic)
	resp := fixture.Dial(t, brokers[0]).Call(req).(*kmsg.DescribeQuorumResponse)
	ports := map[uint16]bool{}
	for _, node := range resp.Nodes {
		if len(node.Listeners) != 1 || node.Listeners[0].Name != "CONTROLLER" || net.ParseIP(node.Listeners[0].Host) == nil {
			t.Fatalf("%+v", node)
		}
		ports[node.Listeners[0].Port] = true
	}
	if len(ports) != 2 || ports[0] {
		t.Errorf("%+v", resp.Nodes)
	}
}

func TestUnregisterBrokerKeepsTheOneThatIsAsked(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	for id, want := range map[int32]protocol.ErrorCode{77: protocol.ErrBrokerIDNotRegistered,
		inspect.Store(b).Image().ControllerID(): protocol.ErrInvalidRequest} {
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = id
		if resp := w.Call(req).(*kmsg.UnregisterBrokerResponse); resp.ErrorCode != int16(want) {
			t.Errorf("broker %d: %+v", id, resp)
		}
	}
}

// Codes and messages are those of Apache Kafka 4.4.0, except for the removal of a running node.
func TestRemoveRaftVoterRejections(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.SetVersion(2)
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = "__cluster_metadata"
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	quorum.Topics = append(quorum.Topics, topic)
	self := w.Call(quorum).(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0].CurrentVoters[0]
	for _, tt := range []struct {
		cluster   *string
		voter     int32
		directory [16]byte
		code      protocol.ErrorCode
		message   string
	}{
		{kmsg.StringPtr("nonsense"), 9, [16]byte{1}, protocol.ErrInconsistentClusterID, `The given id "nonsense" doesn't match the cluster id`},
		{nil, self.ReplicaID, [16]byte{}, protocol.ErrInvalidRequest, "Remove voter request didn't include a valid voter"},
		{nil, 9, [16]byte{1}, protocol.ErrVoterNotFound,
			"Cannot remove voter ReplicaKey(id=9, directoryId=AQAAAAAAAAAAAAAAAAAAAA) from the set of voters [ReplicaKey(id="},
		{nil, self.ReplicaID, self.ReplicaDirectoryID, protocol.ErrInvalidRequest, "The node is running"},
	} {
		req := kmsg.NewPtrRemoveRaftVoterRequest()
		req.ClusterID, req.VoterID, req.VoterDirectoryID = tt.cluster, tt.voter, tt.directory
		resp := w.Call(req).(*kmsg.RemoveRaftVoterResponse)
		if resp.ErrorCode != int16(tt.code) || resp.ErrorMessage == nil || !strings.HasPrefix(*resp.ErrorMessage, tt.message) {
			t.Errorf("%+v: %+v", tt, resp)
		}
	}
}

// An error message that quotes a name from the request can be longer than the longest string that a response can hold. It
// must be cut.
func TestAnErrorMessageFitsIntoItsResponse(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "there")
	long := strings.Repeat("o", 1<<15-1)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(3)
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = "long", 1, 1
	rc := kmsg.NewCreateTopicsRequestTopicConfig()
	rc.Name, rc.Value = long, kmsg.StringPtr("x")
	rt.Configs = append(rt.Configs, rc)
	create.Topics = append(create.Topics, rt)
	w := fixture.Dial(t, b)
	created := w.Call(create).(*kmsg.CreateTopicsResponse).Topics
	if len(created) != 1 || protocol.ErrorCode(created[0].ErrorCode) != protocol.ErrInvalidConfig || len(*created[0].ErrorMessage) > 1<<15-1 {
		t.Errorf("%d topics, %+v", len(created), created[0].ErrorCode)
	}
	describe := kmsg.NewPtrDescribeConfigsRequest()
	describe.SetVersion(1)
	rr := kmsg.NewDescribeConfigsRequestResource()
	rr.ResourceType, rr.ResourceName = kmsg.ConfigResourceTypeTopic, long
	describe.Resources = append(describe.Resources, rr)
	described := w.Call(describe).(*kmsg.DescribeConfigsResponse).Resources
	if len(described) != 1 || described[0].ResourceName != long || protocol.ErrorCode(described[0].ErrorCode) != protocol.ErrInvalidTopicException {
		t.Errorf("%d resources", len(described))
	}
}

func TestTheCursorsPartitionIsOfTheTopicThatItNames(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "there")
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	for _, name := range []string{"absent", "there"} {
		rt := kmsg.NewDescribeTopicPartitionsRequestTopic()
		rt.Topic = name
		req.Topics = append(req.Topics, rt)
	}
	req.ResponsePartitionLimit = 10
	req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "absent", Partition: 5}
	resp := fixture.Dial(t, b).Call(req).(*kmsg.DescribeTopicPartitionsResponse)
	if len(resp.Topics) != 2 || len(resp.Topics[1].Partitions) != 1 {
		t.Errorf("%+v", resp)
	}
}

func TestListConfigResourcesNamesATypeOnce(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "once")
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.SetVersion(1)
	req.ResourceTypes = []int8{2, 2}
	if got := fixture.Dial(t, b).Call(req).(*kmsg.ListConfigResourcesResponse).ConfigResources; len(got) != 1 {
		t.Errorf("%+v", got)
	}
}

// A response that is written element by element has the same bytes as the one that kmsg encodes.
func TestDescribeConfigsResponseOfAllVersions(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	fixture.AutoCreateTopic(w, "t")
	for version := int16(0); version <= 4; version++ {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.SetVersion(version)
		for _, name := range []string{"t", "unknown", "t"} {
			resource := kmsg.NewDescribeConfigsRequestResource()
			resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, name
			req.Resources = append(req.Resources, resource)
		}
		got := w.Call(req).(*kmsg.DescribeConfigsResponse).Resources
		if len(got) != 3 || len(got[0].Configs) < 20 || got[1].ErrorCode != int16(protocol.ErrUnknownTopicOrPartition) || !reflect.DeepEqual(got[0], got[2]) {
			t.Errorf("version %d: %+v", version, got)
		}
	}
}
