package rest

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// withAdminClient calls f with an admin client that has the caller's permissions. The context bypasses the client's metadata cache, which
// may predate the creation of a topic, and which would add an earlier denial of one topic to the list of all.
func withAdminClient[T any](c *apiRequest, f func(context.Context, *ops.Admin) (T, error)) (response T, err error) {
	client, done, err := c.acquireKafkaClient(topicShape{})
	if err != nil {
		return response, err
	}
	defer done()
	return f(kadm.WithAuthorizedOps(c.Context()), ops.NewAdmin(client, requestTimeout, nil))
}

func (c *apiRequest) brokers() (any, error) {
	return withAdminClient(c, func(ctx context.Context, a *ops.Admin) (any, error) {
		list, err := a.ListBrokers(ctx)
		return map[string][]int32{"brokers": slices.Sorted(slices.Values(list.NodeIDs()))}, err
	})
}

func (c *apiRequest) topics() (any, error) {
	return withAdminClient(c, func(ctx context.Context, a *ops.Admin) (any, error) {
		list, err := a.ListTopics(ctx)
		return append([]string{}, list.Names()...), err
	})
}

type replicaV2 struct {
	Broker int32 `json:"broker"`
	Leader bool  `json:"leader"`
	InSync bool  `json:"in_sync"`
}

type partitionV2 struct {
	Partition int32       `json:"partition"`
	Leader    int32       `json:"leader"`
	Replicas  []replicaV2 `json:"replicas"`
}

func toPartitionsV2(t kadm.TopicDetail) []partitionV2 {
	list := []partitionV2{}
	for _, p := range t.Partitions.Sorted() {
		out := partitionV2{Partition: p.Partition, Leader: p.Leader, Replicas: []replicaV2{}}
		for _, r := range p.Replicas {
			out.Replicas = append(out.Replicas, replicaV2{Broker: r, Leader: r == p.Leader, InSync: slices.Contains(p.ISR, r)})
		}
		list = append(list, out)
	}
	return list
}

// describeTopic returns the topic that the path names.
func (c *apiRequest) describeTopic() (kadm.TopicDetail, error) {
	return withAdminClient(c, func(ctx context.Context, a *ops.Admin) (kadm.TopicDetail, error) {
		name := c.PathValue("topic")
		m, err := a.TopicMetadata(ctx, name)
		return m.Topics[name], err
	})
}

// topicWithConfigs returns a topic with its settings. A caller that may not see the settings gets the topic without them.
func (c *apiRequest) topicWithConfigs() (any, error) {
	t, err := c.describeTopic()
	if err != nil {
		return nil, err
	}
	settings, err := withAdminClient(c, func(ctx context.Context, a *ops.Admin) (map[string]string, error) {
		settings := map[string]string{}
		if !c.who.MayQuietly(acl.DescribeConfigs, acl.Topic(t.Topic)) {
			return settings, nil
		}
		described, err := a.DescribeTopicConfigs(ctx, t.Topic)
		if err != nil {
			return nil, err
		}
		for _, r := range described {
			for _, s := range r.Configs {
				settings[s.Key] = s.MaybeValue()
			}
		}
		return settings, nil
	})
	return struct {
		Name       string            `json:"name"`
		Configs    map[string]string `json:"configs"`
		Partitions []partitionV2     `json:"partitions"`
	}{t.Topic, settings, toPartitionsV2(t)}, err
}

func (c *apiRequest) partitions() (any, error) {
	t, err := c.describeTopic()
	return toPartitionsV2(t), err
}

func (c *apiRequest) partition() (any, error) {
	t, err := c.describeTopic()
	if err != nil {
		return nil, err
	}
	n, err := parsePartition(c.PathValue("partition"))
	if err != nil {
		return nil, err
	}
	for _, p := range toPartitionsV2(t) {
		if p.Partition == n {
			return p, nil
		}
	}
	return nil, errorf(codePartitionNotFound, "Partition not found.")
}

func (c *apiRequest) partitionOffsets() (any, error) {
	start, end, err := c.logOffsets()
	return map[string]int64{"beginning_offset": start, "end_offset": end}, err
}

// logOffsets returns the log start offset and the high watermark of the partition that the path names.
func (c *apiRequest) logOffsets() (start, end int64, err error) {
	found, err := c.partition()
	if err != nil {
		return 0, 0, err
	}
	p := protocol.TopicPartition{Topic: c.PathValue("topic"), Partition: found.(partitionV2).Partition}
	offsets, err := withAdminClient(c, func(ctx context.Context, a *ops.Admin) ([2]int64, error) {
		first := ops.ListOffsets(ctx, a.AsClient(), []protocol.TopicPartition{p}, ops.EarliestOffset)[p]
		last := ops.ListOffsets(ctx, a.AsClient(), []protocol.TopicPartition{p}, ops.LatestOffset)[p]
		return [2]int64{first.Offset, last.Offset}, cmp.Or(first.Err, last.Err)
	})
	return offsets[0], offsets[1], err
}
