package admin

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/audit"
)

func TestAuditNamesWhatARequestChanges(t *testing.T) {
	for _, c := range []struct {
		request kmsg.Request
		want    audit.Change
	}{
		{&kmsg.UnregisterBrokerRequest{BrokerID: 4}, audit.Change{Resource: "Broker:4", What: "unregister"}},
		{&kmsg.UnregisterControllerRequest{ControllerID: 5}, audit.Change{Resource: "Controller:5", What: "unregister"}},
		{&kmsg.RemoveRaftVoterRequest{VoterID: 6}, audit.Change{Resource: "Controller:6", What: "remove from the voters"}},
		{&kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{Dir: "/b",
			Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "t", Partitions: []int32{1}}}}}}, audit.Change{Resource: "Topic:t-1", What: "move to /b"}},
		{&kmsg.CreatePartitionsRequest{ValidateOnly: true, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}},
			audit.Change{Resource: "Topic:t", What: "validate only: partitions=2"}},
	} {
		if got := changesOf(c.request); !slices.Equal(got, []audit.Change{c.want}) {
			t.Errorf("%T: %v", c.request, got)
		}
	}
}
