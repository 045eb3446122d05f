package ops

import (
	"context"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// endingMove is a cluster in which a move from broker 1 to 2 ends right after the first request for metadata.
type endingMove struct{ ended bool }

func (c *endingMove) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp := req.ResponseKind()
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		c.ended = true
		resp.Topics = []kmsg.MetadataResponseTopic{{Topic: new("orders"), Partitions: []kmsg.MetadataResponseTopicPartition{{Replicas: []int32{2, 1}}}}}
	case *kmsg.ListPartitionReassignmentsResponse:
		if !c.ended {
			resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{{Topic: "orders", Partitions: []kmsg.ListPartitionReassignmentsResponseTopicPartition{
				{Replicas: []int32{2, 1}, AddingReplicas: []int32{2}, RemovingReplicas: []int32{1}}}}}
		}
	}
	return resp, nil
}

// A plan that saw both replicas would replace that of broker 1 again, and the partition would keep one too many.
func TestMoveThatEndsWhileTheStateIsReadAddsNoReplica(t *testing.T) {
	var s State
	err := (&Cluster{}).readPartitions(t.Context(), &endingMove{}, &s)
	if err != nil || !slices.Equal(s.Partitions[0].Replicas, []int32{2}) {
		t.Errorf("%+v, %v", s.Partitions, err)
	}
}

// endingTopic is a cluster in which the topic "old" is deleted right after the request for metadata.
type endingTopic struct{}

func (endingTopic) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp := req.ResponseKind()
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		one := []kmsg.MetadataResponseTopicPartition{{Replicas: []int32{1, 2}}}
		resp.Topics = []kmsg.MetadataResponseTopic{{Topic: new("old"), Partitions: one}, {Topic: new("orders"), Partitions: one}}
	case *kmsg.DescribeConfigsResponse:
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceName: "old", ErrorCode: kerr.UnknownTopicOrPartition.Code},
			{ResourceName: "orders", Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Value: new("2")}}}}
	}
	return resp, nil
}

func TestTopicThatIsDeletedWhileTheStateIsReadIsLeftOut(t *testing.T) {
	var s State
	err := (&Cluster{}).readPartitions(t.Context(), endingTopic{}, &s)
	if err != nil || len(s.Partitions) != 1 || s.Partitions[0].Topic != "orders" || s.Partitions[0].MinISR != 2 {
		t.Errorf("%+v, %v", s.Partitions, err)
	}
}
