package cli

import (
	"bytes"
	"context"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Reassignments that were started one after the other share the throttles of brokers and topics.
func TestReassignmentsUnderWayStayThrottled(t *testing.T) {
	s := &clusterState{Brokers: []clusterBroker{{ID: 1, Live: true}}, index: map[partitionName]int{{"t", 0}: 0, {"t", 1}: 1}, Partitions: []clusterPartition{
		{Topic: "t", Partition: 0, Replicas: []int32{1, 2}},
		{Topic: "t", Partition: 1, Replicas: []int32{2, 3}, Moving: true, Origin: []int32{1, 2}},
	}}
	done := replicaMove{Topic: "t", Partition: 0, To: []int32{1, 2}}
	ongoing := replicaMove{Topic: "t", Partition: 1, To: []int32{2, 3}, From: []int32{1, 2}}
	if got := s.withOngoing([]replicaMove{done}); !reflect.DeepEqual(got, []replicaMove{done, ongoing}) {
		t.Errorf("throttled with --additional: %+v", got)
	}

	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:1"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // every request to the cluster fails
	var out bytes.Buffer
	a := &admin{Client: kadm.NewClient(client), env: &env{stdout: &out}}
	if err := a.kafkaVerify(ctx, s, []replicaMove{done}, &kafkaReassign{}); err != nil || !strings.Contains(out.String(), "t-0 is completed") {
		t.Errorf("the throttles are taken away: %v\n%s", err, out.String())
	}
}
