package integration

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func newClient(t *testing.T, b *brokertest.Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Address()), kgo.FetchMaxWait(100*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// startWithOrders starts a broker with three records in the only partition of the topic orders.
func startWithOrders(t *testing.T) (*brokertest.Broker, ops.Client) {
	t.Helper()
	b := brokertest.Start(t, "group.streams.initial.rebalance.delay.ms=0")
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Records: make([]brokertest.Record, 3)})
	return b, ops.NewClient(newClient(t, b))
}

// joinStreams joins a streams group with a topology that reads orders, and takes its only task.
func joinStreams(t *testing.T, client ops.Client, id string) {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID = id, "thread"
	req.RebalanceTimeoutMillis, req.ProcessID = 60_000, new("process")
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{"orders"}}}}
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	testkit.Eventually(t, "the member to get a task", func() bool {
		raw, err := client.RequestBroker(t.Context(), 1, req)
		if err != nil {
			t.Fatal(err)
		}
		resp := raw.(*kmsg.StreamsGroupHeartbeatResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			t.Fatal(err)
		}
		req.MemberEpoch, req.Topology = resp.MemberEpoch, nil
		return len(resp.ActiveTasks) > 0
	}, testkit.Every(10*time.Millisecond))
}

func TestLagOfEveryTypeOfGroup(t *testing.T) {
	b, client := startWithOrders(t)
	ctx := t.Context()
	for _, id := range []string{ops.ClassicGroup, ops.ConsumerGroup, ops.StreamsGroup} {
		plan, err := ops.PlanReset(ctx, client, &ops.Group{ID: id}, ops.Reset{Method: ops.ToListed, Offsets: map[protocol.TopicPartition]int64{{Topic: "orders"}: 1}})
		if err == nil {
			_, err = plan.Execute(ctx, client, ops.Confirmed)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	alter := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	alter.GroupID = ops.ShareGroup
	alter.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "orders", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}}}}
	if resp, err := alter.RequestWith(ctx, client); err != nil || resp.ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	// No member polls, so the offsets stay as they are.
	newClient(t, b, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup(ops.ClassicGroup))
	newClient(t, b, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup(ops.ConsumerGroup), kgo.ServerSideBalancer())
	newClient(t, b, kgo.ConsumeTopics("orders"), kgo.ShareGroup(ops.ShareGroup))
	joinStreams(t, client, ops.StreamsGroup)

	for _, id := range []string{ops.ClassicGroup, ops.ConsumerGroup, ops.ShareGroup, ops.StreamsGroup} {
		b.Await(brokertest.Condition{Group: id, Members: 1, Lag: new(int64(2))})
		g, err := ops.DescribeGroup(ctx, client, id)
		if err != nil || g.Type != id || len(g.Members) != 1 || !slices.Equal(g.Members[0].Subscribed(), []string{"orders"}) {
			t.Fatalf("%s: %+v, %v", id, g, err)
		}
		if id != ops.ShareGroup && g.Owners()[protocol.TopicPartition{Topic: "orders"}] == nil { // a stable share group may still be assigning
			t.Errorf("%s: the partition is not assigned: %+v", id, g)
		}
	}
	groups, errs := ops.ListGroups(ctx, client, nil, nil)
	offsets := ops.FetchOffsets(ctx, client, groups...)
	if err := errors.Join(append(errs, ops.ReadLag(ctx, client, offsets...))...); err != nil || len(offsets) != 4 {
		t.Fatalf("%d groups, %v", len(offsets), err)
	}
	for _, g := range offsets {
		if g.Err != nil || g.Totals().Lag.Value() != 2 {
			t.Errorf("%s: %+v", g.Group.ID, g)
		}
		_, err := ops.PlanReset(ctx, client, g.Group, ops.Reset{Partitions: []protocol.TopicPartition{{Topic: "orders"}}})
		if err != nil {
			t.Errorf("%s: the plan of a reset: %v", g.Group.ID, err)
		}
	}
}

// A failed request must not look like a group that does not exist: a reset would take that for a group without members.
func TestGroupIsMissingOnlyIfEveryTypeSaysSo(t *testing.T) {
	b, client := startWithOrders(t)
	if _, err := ops.DescribeGroup(t.Context(), client, "g"); !errors.Is(err, kerr.GroupIDNotFound) {
		t.Errorf("no such group: %v", err)
	}
	b.AddRule(brokertest.Rule{API: "ConsumerGroupDescribe", Error: "UNKNOWN_SERVER_ERROR"})
	if _, err := ops.DescribeGroup(t.Context(), client, "g"); !errors.Is(err, kerr.UnknownServerError) {
		t.Errorf("a failed request: %v", err)
	}
}

func TestCommitReportsEachPartitionThatFails(t *testing.T) {
	b, client := startWithOrders(t)
	b.CreateTopics(brokertest.Topic{Name: "missing", Partitions: 1})
	plan, err := ops.PlanReset(t.Context(), client, &ops.Group{ID: "g"},
		ops.Reset{Method: ops.ToListed, Offsets: map[protocol.TopicPartition]int64{{Topic: "missing"}: 0, {Topic: "orders"}: 2}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kadm.NewClient(newClient(t, b)).DeleteTopic(t.Context(), "missing"); err != nil {
		t.Fatal(err)
	}
	results, err := plan.Execute(t.Context(), client, ops.Confirmed)
	var failed *ops.Error
	if !errors.As(err, &failed) || failed.Topic != "missing" || results[0].Outcome != ops.NotDone || results[1].Outcome != ops.Done {
		t.Errorf("the results are %v", results)
	}
	if g := ops.FetchOffsets(t.Context(), client, ops.Group{ID: "g"})[0]; len(g.Positions) != 1 || g.Positions[0].Committed != 2 {
		t.Errorf("the offsets are %+v", g)
	}
}
