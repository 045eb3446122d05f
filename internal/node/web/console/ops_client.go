package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// opsClient implements ops.Client on the connections of one page request. It therefore has the bounds of the page: its
// deadline, one request at a time to each broker, and no retries. The contexts that its methods get are not used.
type opsClient struct {
	cluster *cluster
	topics  map[string]*topicMetadata // the topics whose leaders have been looked up
}

// newOpsClient returns a client for one operation of package ops. It looks up the leaders of each topic once, unless they are
// known. RequestSharded is not safe for concurrent use.
func (c *cluster) newOpsClient(known ...*topicMetadata) *opsClient {
	client := &opsClient{cluster: c, topics: map[string]*topicMetadata{}}
	for _, t := range known {
		client.topics[t.name] = t
	}
	return client
}

// Request implements ops.Client.
func (c *opsClient) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.RequestBroker(ctx, anyBroker, req)
}

// RequestBroker implements ops.Client.
func (c *opsClient) RequestBroker(_ context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	switch req.(type) {
	case *kmsg.OffsetFetchRequest, *kmsg.OffsetCommitRequest:
		req.SetVersion(9) // later versions name topics by id
	case *kmsg.ListOffsetsRequest:
		req.SetVersion(8) // the first that knows the local start offset
	default:
		req.SetVersion(req.MaxVersion())
	}
	return sendRequest[kmsg.Response](c.cluster, id, req)
}

// RequestSharded implements ops.Client for the requests about groups, offsets, settings and the quorum.
func (c *opsClient) RequestSharded(ctx context.Context, req kmsg.Request) []kgo.ResponseShard {
	shards, err := c.split(req)
	if err != nil {
		return []kgo.ResponseShard{{Req: req, Err: err}}
	}
	responses, errs := ops.AskEach(shards, func(s kgo.ResponseShard) (kmsg.Response, error) {
		if s.Err != nil {
			return nil, s.Err
		}
		return c.RequestBroker(ctx, s.Meta.NodeID, s.Req)
	})
	for i := range shards {
		shards[i].Resp, shards[i].Err = responses[i], errs[i]
	}
	return shards
}

// split returns the parts of a request. Each has the broker that must handle it, or the reason why there is none.
func (c *opsClient) split(req kmsg.Request) ([]kgo.ResponseShard, error) {
	switch req := req.(type) {
	case *kmsg.ListOffsetsRequest:
		return c.splitByLeader(req)
	case *kmsg.DeleteRecordsRequest:
		return c.splitDeletion(req)
	case *kmsg.DescribeConfigsRequest:
		return forOwnerOfSettings(req, req.Resources[0].ResourceType, req.Resources[0].ResourceName), nil
	case *kmsg.IncrementalAlterConfigsRequest:
		return forOwnerOfSettings(req, req.Resources[0].ResourceType, req.Resources[0].ResourceName), nil
	case *kmsg.DescribeQuorumRequest:
		return []kgo.ResponseShard{{Meta: kgo.BrokerMetadata{NodeID: c.cluster.options.NodeID}, Req: req}}, nil
	case *kmsg.ListGroupsRequest:
		return c.splitByBroker(func() kmsg.Request { return new(*req) })
	case *kmsg.DeleteGroupsRequest:
		return splitByCoordinator(c.cluster, req.Groups, func(id string) string { return id },
			func(ids []string) kmsg.Request { return &kmsg.DeleteGroupsRequest{Groups: ids} })
	case *kmsg.OffsetCommitRequest:
		return splitByCoordinator(c.cluster, []string{req.Group}, func(id string) string { return id },
			func([]string) kmsg.Request { return req })
	case *kmsg.DescribeGroupsRequest:
		return splitByCoordinator(c.cluster, req.Groups, func(id string) string { return id },
			func(ids []string) kmsg.Request { return &kmsg.DescribeGroupsRequest{Groups: ids} })
	case *kmsg.OffsetFetchRequest:
		return splitByCoordinator(c.cluster, req.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group },
			func(groups []kmsg.OffsetFetchRequestGroup) kmsg.Request {
				return &kmsg.OffsetFetchRequest{Groups: groups}
			})
	case *kmsg.DescribeShareGroupOffsetsRequest:
		return splitByCoordinator(c.cluster, req.Groups, func(g kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID },
			func(groups []kmsg.DescribeShareGroupOffsetsRequestGroup) kmsg.Request {
				return &kmsg.DescribeShareGroupOffsetsRequest{Groups: groups}
			})
	}
	return nil, fmt.Errorf("the console cannot split a %s request among brokers", kmsg.NameForKey(req.Key()))
}

// forOwnerOfSettings sends a request about the settings of one broker to that broker. The console names no second broker in it.
func forOwnerOfSettings(req kmsg.Request, kind kmsg.ConfigResourceType, name string) []kgo.ResponseShard {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil || kind != kmsg.ConfigResourceTypeBroker {
		id = anyBroker
	}
	return []kgo.ResponseShard{{Meta: kgo.BrokerMetadata{NodeID: int32(id)}, Req: req}}
}

// splitDeletion makes one request for each leader of the one topic in a request.
func (c *opsClient) splitDeletion(req *kmsg.DeleteRecordsRequest) (shards []kgo.ResponseShard, _ error) {
	t, err := c.cluster.topic(req.Topics[0].Topic)
	if err != nil {
		return nil, err
	}
	byLeader := map[int32][]kmsg.DeleteRecordsRequestTopicPartition{}
	for _, p := range req.Topics[0].Partitions {
		leader, err := t.leader(p.Partition)
		if err != nil {
			return nil, err
		}
		byLeader[leader] = append(byLeader[leader], p)
	}
	for leader, partitions := range byLeader {
		part := *req
		part.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: t.name, Partitions: partitions}}
		shards = append(shards, kgo.ResponseShard{Meta: kgo.BrokerMetadata{NodeID: leader}, Req: &part})
	}
	return shards, nil
}

// splitByBroker makes one request for each live broker.
func (c *opsClient) splitByBroker(newRequest func() kmsg.Request) (shards []kgo.ResponseShard, _ error) {
	brokers, err := ops.BrokerIDs(c.cluster.ctx, c)
	for _, id := range brokers {
		shards = append(shards, kgo.ResponseShard{Meta: kgo.BrokerMetadata{NodeID: id}, Req: newRequest()})
	}
	return shards, err
}

// splitByCoordinator makes one request for each coordinator from the entries of its groups.
func splitByCoordinator[G any](c *cluster, groups []G, idOf func(G) string, requestFor func([]G) kmsg.Request) ([]kgo.ResponseShard, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	byID := map[string]G{}
	for _, g := range groups {
		byID[idOf(g)] = g
		req.CoordinatorKeys = append(req.CoordinatorKeys, idOf(g))
	}
	resp, err := req.RequestWith(c.ctx, c.newOpsClient())
	if err != nil {
		return nil, err
	}
	var shards []kgo.ResponseShard
	byCoordinator := map[int32][]G{}
	for _, co := range resp.Coordinators {
		if err := kerr.ErrorForCode(co.ErrorCode); err != nil {
			shards = append(shards, kgo.ResponseShard{Req: requestFor([]G{byID[co.Key]}), Err: err})
			continue
		}
		byCoordinator[co.NodeID] = append(byCoordinator[co.NodeID], byID[co.Key])
	}
	for id, groups := range byCoordinator {
		shards = append(shards, kgo.ResponseShard{Meta: kgo.BrokerMetadata{NodeID: id}, Req: requestFor(groups)})
	}
	return shards, nil
}

// splitByLeader makes one request for each leader, and one for each error that keeps partitions from having a leader.
func (c *opsClient) splitByLeader(req *kmsg.ListOffsetsRequest) ([]kgo.ResponseShard, error) {
	var unknown []string
	for _, t := range req.Topics {
		if c.topics[t.Topic] == nil {
			unknown = append(unknown, t.Topic)
		}
	}
	found, err := c.cluster.topics(unknown)
	if err != nil {
		return nil, err
	}
	maps.Copy(c.topics, found)

	type destination struct {
		leader int32
		err    error
	}
	parts := map[destination]*kmsg.ListOffsetsRequest{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			var to destination
			to.leader, to.err = c.topics[t.Topic].leader(p.Partition)
			if parts[to] == nil {
				parts[to] = &kmsg.ListOffsetsRequest{ReplicaID: req.ReplicaID, IsolationLevel: req.IsolationLevel}
			}
			part := parts[to]
			if n := len(part.Topics); n == 0 || part.Topics[n-1].Topic != t.Topic {
				part.Topics = append(part.Topics, kmsg.ListOffsetsRequestTopic{Topic: t.Topic})
			}
			last := &part.Topics[len(part.Topics)-1]
			last.Partitions = append(last.Partitions, p)
		}
	}
	var shards []kgo.ResponseShard
	for to, part := range parts {
		shards = append(shards, kgo.ResponseShard{Meta: kgo.BrokerMetadata{NodeID: to.leader}, Req: part, Err: to.err})
	}
	return shards, nil
}

// errNoLeader is the error of a partition that has no leader in the metadata.
var errNoLeader = fmt.Errorf("there is no leader: %w", kerr.LeaderNotAvailable)

// leader returns the leader of a partition. t may be nil.
func (t *topicMetadata) leader(partition int32) (int32, error) {
	if t == nil {
		return -1, kerr.UnknownTopicOrPartition
	}
	if t.err != nil {
		return -1, t.err
	}
	i, found := slices.BinarySearchFunc(t.partitions, partition, func(p kmsg.MetadataResponseTopicPartition, n int32) int { return cmp.Compare(p.Partition, n) })
	switch {
	case !found:
		return -1, kerr.UnknownTopicOrPartition
	case t.partitions[i].Leader < 0:
		return -1, errNoLeader
	}
	return t.partitions[i].Leader, nil
}

// opsError converts the first rejection among the errors of package ops into the errors that pages explain. op on the resource is
// the permission that the request needs.
func opsError(err error, op acl.Operation, resource acl.Resource) error {
	if failed, isOurs := errors.AsType[*ops.Error](err); isOurs {
		if code, isRejected := errors.AsType[*kerr.Error](failed); isRejected {
			return responseError(code.Code, &failed.Message, op, resource)
		}
	}
	return err
}

// groupError converts the first error of an operation of package ops on a group into the errors that pages explain. For an
// authorization failure it names the missing permission: op on the group, or on the topic that failed.
func groupError(err error, op acl.Operation, group string) error {
	var failed *ops.Error
	var code *kerr.Error
	switch {
	case !errors.As(err, &failed):
		return err
	case failed.Err == nil:
		return inputError(failed.Error())
	case errors.Is(failed, errNoLeader):
		return inputError(failed.Op + " now, because there is no leader: try again later")
	case !errors.As(failed, &code):
		return failed.Err
	case code != kerr.TopicAuthorizationFailed:
		return responseError(code.Code, nil, op, acl.Group(group))
	case failed.Topic == "": // the broker does not say which of the group's topics is hidden
		return protocol.ErrTopicAuthorizationFailed
	}
	return responseError(code.Code, nil, op, acl.Topic(failed.Topic))
}
