package admin

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestAuditNamesWhatARequestChanges(t *testing.T) {
	for _, c := range []struct {
		request kmsg.Request
		want    audit.Change
	}{
		{&kmsg.UnregisterBrokerRequest{BrokerID: 4}, audit.Change{Resource: "Broker:4", What: "unregister"}},
		{&kmsg.UnregisterControllerRequest{ControllerID: 5}, audit.Change{Resource: "Controller:5", What: "unregister"}},
		{&kmsg.RemoveRaftVoterRequest{VoterID: 6}, audit.Change{Resource: "Controller:6", What: "remove from the voters"}},
		{&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "a", Mechanism: 1}}},
			audit.Change{Resource: "User:a", What: "delete SCRAM credential of mechanism SCRAM-SHA-256"}},
		{&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: "a", Mechanism: 2, Iterations: 4096}}},
			audit.Change{Resource: "User:a", What: "set SCRAM credential of mechanism SCRAM-SHA-512, iterations=4096"}},
		{&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user"}},
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "consumer_byte_rate", Value: 10 << 20}}}}},
			audit.Change{Resource: "Quota:user=<default>", What: "consumer_byte_rate=10485760"}},
		{&kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{Dir: "/b",
			Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "t", Partitions: []int32{1}}}}}}, audit.Change{Resource: "Topic:t-1", What: "move to /b"}},
		{&kmsg.CreatePartitionsRequest{ValidateOnly: true, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}},
			audit.Change{Resource: "Topic:t", What: "validate only: partitions=2"}},
		{&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: "1",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "sasl.oauthbearer.jwks.endpoint.url",
				Value: new("https://app:secret@issuer/keys?key=secret")}}}}},
			audit.Change{Resource: "BROKER:1", What: "SET sasl.oauthbearer.jwks.endpoint.url=https://" + config.Redacted + "@issuer/keys?" + config.Redacted}},
	} {
		if got := requestedChangesForAudit(c.request); !slices.Equal(got, []audit.Change{c.want}) {
			t.Errorf("%T: %v", c.request, got)
		}
	}
}

func TestRejectionMarksOnlyItsOwnResource(t *testing.T) {
	offsets := &kmsg.AlterShareGroupOffsetsResponse{Topics: []kmsg.AlterShareGroupOffsetsResponseTopic{
		{Topic: "app", Partitions: []kmsg.AlterShareGroupOffsetsResponseTopicPartition{{Partition: 1, ErrorCode: 3}}}}}
	deletion := &kmsg.DeleteShareGroupOffsetsResponse{Topics: []kmsg.DeleteShareGroupOffsetsResponseTopic{{Topic: "jobs"}, {Topic: "app", ErrorCode: 3}}}
	settings := &kmsg.AlterConfigsResponse{Resources: []kmsg.AlterConfigsResponseResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "app"},
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "app", ErrorCode: 29},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ErrorCode: 31}}}
	for _, c := range []struct {
		resp       kmsg.Response
		resource   string
		isRejected bool
	}{
		{offsets, "Group:app-1", false}, {offsets, "Topic:app-1", true},
		{deletion, "Group:app", false}, {deletion, "Topic:app", true},
		{settings, "GROUP_CONFIG:app", false}, {settings, "TOPIC:app", true}, {settings, "BROKER:", true},
	} {
		changes := []audit.Change{{Resource: c.resource}}
		markRejectedChanges(changes, c.resp)
		if (changes[0].Error != "") != c.isRejected {
			t.Errorf("%T gives %+v", c.resp, changes[0])
		}
	}
}
