package ops

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the requests that list brokers, topics and partitions.

// metadataRequest asks for the named topics, and creates none. Without names it asks for no topic.
func metadataRequest(names ...string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: mapSlice(names, func(name string) kmsg.MetadataRequestTopic { return kmsg.MetadataRequestTopic{Topic: &name} })}
}

// ListBrokers returns metadata without topics. It has the brokers that are not fenced.
func ListBrokers(ctx context.Context, from kmsg.Requestor) (*kmsg.MetadataResponse, error) {
	return request(ctx, from, metadataRequest())
}

// BrokerIDs returns the ids of the brokers of [ListBrokers].
func BrokerIDs(ctx context.Context, from kmsg.Requestor) ([]int32, error) {
	m, err := ListBrokers(ctx, from)
	return brokerIDsOf(m), err
}

func brokerIDsOf(m *kmsg.MetadataResponse) []int32 {
	return mapSlice(m.Brokers, func(b kmsg.MetadataResponseBroker) int32 { return b.NodeID })
}

// DescribeCluster returns the registered brokers, also those that are fenced.
func DescribeCluster(ctx context.Context, from kmsg.Requestor) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType, req.IncludeFencedBrokers = 1, true
	resp, err := request(ctx, from, req)
	return resp, requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot list brokers")
}

// allTopics asks for the metadata of all topics.
func allTopics(ctx context.Context, from kmsg.Requestor) (*kmsg.MetadataResponse, error) {
	m, err := request(ctx, from, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, wrapError(err, "cannot list topics")
	}
	for _, t := range m.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil || t.Topic == nil {
			return nil, wrapError(cmp.Or(err, errNoResponse), "cannot read a topic")
		}
	}
	return m, nil
}

// LookUpTopics returns the metadata of the named topics, each with its own error code. It creates none.
func LookUpTopics(ctx context.Context, from kmsg.Requestor, names []string) ([]kmsg.MetadataResponseTopic, error) {
	if len(names) == 0 {
		return nil, nil
	}
	resp, err := request(ctx, from, metadataRequest(names...))
	return resp.Topics, err
}

// LookUpTopic returns the metadata of a topic, or its error code as the error. With mayCreate, the broker may create the topic
// as it does for a producer, and reports an error that can be retried until it is there.
func LookUpTopic(ctx context.Context, from kmsg.Requestor, name string, mayCreate bool) (*kmsg.MetadataResponseTopic, error) {
	req := metadataRequest(name)
	req.AllowAutoTopicCreation = mayCreate
	resp, err := request(ctx, from, req)
	t, err := only(resp.Topics, err)
	return &t, cmp.Or(err, kerr.ErrorForCode(t.ErrorCode))
}

// PartitionsOf returns all partitions of the topics. It leaves out topics that do not exist.
func PartitionsOf(ctx context.Context, client Client, topics []string) ([]protocol.TopicPartition, error) {
	described, err := LookUpTopics(ctx, client, topics)
	if err != nil {
		return nil, wrapError(err, "cannot list topics")
	}
	var all []protocol.TopicPartition
	for _, t := range described {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil, wrapError(err, "cannot read topic %s", orEmpty(t.Topic))
		}
		for _, p := range t.Partitions {
			all = append(all, protocol.TopicPartition{Topic: orEmpty(t.Topic), Partition: p.Partition})
		}
	}
	return all, nil
}

// WalkPartitions calls f, in the order of names, for each of the named topics that exists and that the user may see. For a topic with
// many partitions, f is called several times, each time with some of them. The brokers must know DescribeTopicPartitions.
func WalkPartitions(ctx context.Context, from kmsg.Requestor, names []string, f func(*kmsg.DescribeTopicPartitionsResponseTopic)) error {
	if len(names) == 0 {
		return nil // a request without names would return all topics
	}
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	for {
		resp, err := req.RequestWith(ctx, from)
		if err != nil {
			return err
		}
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.ErrorCode == 0 && t.Topic != nil {
				f(t)
			}
		}
		if resp.NextCursor == nil {
			return nil
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: resp.NextCursor.Topic, Partition: resp.NextCursor.Partition}
	}
}
