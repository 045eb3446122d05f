package kafkatools

import (
	"bytes"
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Reassignments that were started one after the other share the throttles of brokers and topics.
func TestReassignmentsUnderWayStayThrottled(t *testing.T) {
	s := &ops.State{Brokers: []ops.Broker{{ID: 1, Live: true}}, Partitions: []ops.Partition{
		{Topic: "t", Partition: 0, Replicas: []int32{1, 2}},
		{Topic: "t", Partition: 1, Replicas: []int32{2, 3}, Moving: true, Origin: []int32{1, 2}},
	}}
	done := ops.Move{Topic: "t", Partition: 0, To: []int32{1, 2}}
	ongoing := ops.Move{Topic: "t", Partition: 1, To: []int32{2, 3}, From: []int32{1, 2}}
	if got := withOngoingReassignments(s, []ops.Move{done}); !reflect.DeepEqual(got, []ops.Move{done, ongoing}) {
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
	a := &admin{Admin: ops.NewAdmin(client, time.Second, nil), env: &env{Env: &session.Env{Stdout: &out}}}
	if err := a.verifyReassignment(ctx, s, []ops.Move{done}, &reassignOptions{}); err != nil || !strings.Contains(out.String(), "t-0 is completed") {
		t.Errorf("the throttles are removed: %v\n%s", err, out.String())
	}
}
