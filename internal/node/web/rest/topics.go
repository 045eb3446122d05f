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

func (q query) brokersV2(noBody) (any, error) {
	list, err := q.admin.ListBrokers(q.ctx)
	return map[string][]int32{"brokers": slices.Sorted(slices.Values(list.NodeIDs()))}, err
}

func (q query) topicsV2(noBody) (any, error) {
	list, err := q.admin.ListTopics(q.ctx)
	return append([]string{}, list.Names()...), err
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
func (q query) describeTopic() (kadm.TopicDetail, error) {
	name := q.PathValue("topic")
	m, err := q.admin.TopicMetadata(q.ctx, name)
	return m.Topics[name], err
}

// topicWithConfigs returns a topic with its settings. A caller that may not see the settings gets the topic without them.
func (q query) topicWithConfigs(noBody) (any, error) {
	t, err := q.describeTopic()
	if err != nil {
		return nil, err
	}
	settings := map[string]string{}
	if q.who.MayQuietly(acl.DescribeConfigs, acl.Topic(t.Topic)) {
		var described kadm.ResourceConfigs
		described, err = q.admin.DescribeTopicConfigs(q.ctx, t.Topic)
		for _, r := range described {
			for _, s := range r.Configs {
				settings[s.Key] = s.MaybeValue()
			}
		}
	}
	return struct {
		Name       string            `json:"name"`
		Configs    map[string]string `json:"configs"`
		Partitions []partitionV2     `json:"partitions"`
	}{t.Topic, settings, toPartitionsV2(t)}, err
}

func (q query) partitionsV2(noBody) (any, error) {
	t, err := q.describeTopic()
	return toPartitionsV2(t), err
}

func (q query) partition(noBody) (none partitionV2, _ error) {
	t, err := q.describeTopic()
	if err != nil {
		return none, err
	}
	n, err := parsePartition(q.PathValue("partition"))
	if err != nil {
		return none, err
	}
	for _, p := range toPartitionsV2(t) {
		if p.Partition == n {
			return p, nil
		}
	}
	return none, errorf(codePartitionNotFound, "Partition not found.")
}

func (q query) partitionOffsets(noBody) (any, error) {
	start, end, err := q.logOffsets()
	return map[string]int64{"beginning_offset": start, "end_offset": end}, err
}

// logOffsets returns the log start offset and the high watermark of the partition that the path names.
func (q query) logOffsets() (start, end int64, err error) {
	found, err := q.partition(noBody{})
	if err != nil {
		return 0, 0, err
	}
	p := protocol.TopicPartition{Topic: q.PathValue("topic"), Partition: found.Partition}
	first := ops.ListOffsets(q.ctx, q.admin.AsClient(), []protocol.TopicPartition{p}, ops.EarliestOffset)[p]
	last := ops.ListOffsets(q.ctx, q.admin.AsClient(), []protocol.TopicPartition{p}, ops.LatestOffset)[p]
	return first.Offset, last.Offset, cmp.Or(first.Err, last.Err)
}
