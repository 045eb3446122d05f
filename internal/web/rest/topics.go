package rest

import (
	"context"
	"net/http"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// withAdminClient calls f with an admin client that has the caller's rights. The context bypasses the client's metadata cache, which
// may predate the creation of a topic, and which would add an earlier refusal of one topic to the list of all.
func withAdminClient[T any](c *apiRequest, f func(context.Context, *kadm.Client) (T, error)) (answer T, err error) {
	client, done, err := c.acquireKafkaClient()
	if err != nil {
		return answer, err
	}
	defer done()
	return f(kadm.WithAuthorizedOps(c.Context()), kadm.NewClient(client))
}

// topicDetail returns the topic that the path names.
func (c *apiRequest) topicDetail(client *kgo.Client) (kadm.TopicDetail, error) {
	name := c.PathValue("topic")
	ctx := kadm.WithAuthorizedOps(c.Context()) // bypasses the client's metadata cache, which may predate the topic's creation
	topics, err := kadm.NewClient(client).ListTopicsWithInternal(ctx, name)
	if err == nil {
		err = topics[name].Err
	}
	if err == nil && !topics.Has(name) {
		err = kerr.UnknownTopicOrPartition
	}
	return topics[name], err
}

func (c *apiRequest) brokers() (any, error) {
	return withAdminClient(c, func(ctx context.Context, a *kadm.Client) (any, error) {
		list, err := a.ListBrokers(ctx)
		return map[string][]int32{"brokers": slices.Sorted(slices.Values(list.NodeIDs()))}, err
	})
}

func (c *apiRequest) topics() (any, error) {
	return withAdminClient(c, func(ctx context.Context, a *kadm.Client) (any, error) {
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
			out.Replicas = append(out.Replicas, replicaV2{r, r == p.Leader, slices.Contains(p.ISR, r)})
		}
		list = append(list, out)
	}
	return list
}

func (c *apiRequest) describeTopic() (kadm.TopicDetail, error) {
	return withAdminClient(c, func(_ context.Context, a *kadm.Client) (kadm.TopicDetail, error) {
		client, done, err := c.acquireKafkaClient()
		if err != nil {
			return kadm.TopicDetail{}, err
		}
		defer done()
		return c.topicDetail(client)
	})
}

// topicWithConfigs returns a topic with its settings. A caller that may not see the settings gets the topic without them.
func (c *apiRequest) topicWithConfigs() (any, error) {
	t, err := c.describeTopic()
	if err != nil {
		return nil, err
	}
	settings, err := withAdminClient(c, func(ctx context.Context, a *kadm.Client) (map[string]string, error) {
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
	n, err := parsePartition(c.PathValue("partition"))
	if err != nil {
		return nil, err
	}
	return withAdminClient(c, func(ctx context.Context, a *kadm.Client) (any, error) {
		topic := c.PathValue("topic")
		starts, err := a.ListStartOffsets(ctx, topic)
		if err != nil {
			return nil, err
		}
		ends, err := a.ListEndOffsets(ctx, topic)
		if err != nil {
			return nil, err
		}
		start, _ := starts.Lookup(topic, n)
		end, ok := ends.Lookup(topic, n)
		switch {
		case !ok && len(ends[topic]) > 0:
			return nil, errorf(codePartitionNotFound, "Partition not found.")
		case !ok:
			return nil, kerr.UnknownTopicOrPartition
		case start.Err != nil:
			return nil, start.Err
		}
		return map[string]int64{"beginning_offset": start.Offset, "end_offset": end.Offset}, end.Err
	})
}

// metadataV3 holds the URL and name that every v3 resource includes about itself.

type metadataV3 struct {
	Self string  `json:"self"`
	Next *string `json:"next,omitempty"`
	Name string  `json:"resource_name,omitempty"`
}

type listV3 struct {
	Kind     string     `json:"kind"`
	Metadata metadataV3 `json:"metadata"`
	Data     any        `json:"data"`
}

type relatedLink struct {
	Related string `json:"related"`
}

func (c *apiRequest) absoluteURL(path string) string {
	scheme := "http://"
	if c.TLS != nil {
		scheme = "https://"
	}
	return scheme + c.Host + path
}

type clusterV3 struct {
	Kind       string      `json:"kind"`
	Metadata   metadataV3  `json:"metadata"`
	ID         string      `json:"cluster_id"`
	Controller relatedLink `json:"controller"`
	Brokers    relatedLink `json:"brokers"`
	Topics     relatedLink `json:"topics"`
}

func (c *apiRequest) clusterResource() clusterV3 {
	id := c.who.Context.Image().ClusterID()
	self := c.absoluteURL("/v3/clusters/" + id)
	return clusterV3{"KafkaCluster", metadataV3{Self: self, Name: "crn:///kafka=" + id}, id, relatedLink{self + "/brokers/"}, relatedLink{self + "/brokers"}, relatedLink{self + "/topics"}}
}

func (c *apiRequest) clustersV3() (any, error) {
	return listV3{"KafkaClusterList", metadataV3{Self: c.absoluteURL("/v3/clusters")}, []clusterV3{c.clusterResource()}}, nil
}

func (c *apiRequest) clusterV3() (any, error) {
	_, err := c.checkPathClusterID()
	return c.clusterResource(), err
}

// checkPathClusterID returns the id of the cluster, which the path has to name.
func (c *apiRequest) checkPathClusterID() (string, error) {
	id := c.who.Context.Image().ClusterID()
	if c.PathValue("cluster") != id {
		return "", errorf(http.StatusNotFound, "Cluster %.100s cannot be found.", c.PathValue("cluster"))
	}
	return id, nil
}

type topicV3 struct {
	Kind        string      `json:"kind"`
	Metadata    metadataV3  `json:"metadata"`
	Cluster     string      `json:"cluster_id"`
	Name        string      `json:"topic_name"`
	Internal    bool        `json:"is_internal"`
	Replication int         `json:"replication_factor"`
	Count       int         `json:"partitions_count"`
	Partitions  relatedLink `json:"partitions"`
}

func (c *apiRequest) topicResource(cluster string, t kadm.TopicDetail) topicV3 {
	self := c.absoluteURL("/v3/clusters/" + cluster + "/topics/" + t.Topic)
	return topicV3{"KafkaTopic", metadataV3{Self: self, Name: "crn:///kafka=" + cluster + "/topic=" + t.Topic}, cluster, t.Topic, t.IsInternal,
		t.Partitions.NumReplicas(), len(t.Partitions), relatedLink{self + "/partitions"}}
}

func (c *apiRequest) topicsV3() (any, error) {
	cluster, err := c.checkPathClusterID()
	if err != nil {
		return nil, err
	}
	return withAdminClient(c, func(ctx context.Context, a *kadm.Client) (any, error) {
		all, err := a.ListTopicsWithInternal(ctx)
		data := []topicV3{}
		for _, t := range all.Sorted() {
			data = append(data, c.topicResource(cluster, t))
		}
		return listV3{"KafkaTopicList", metadataV3{Self: c.absoluteURL("/v3/clusters/" + cluster + "/topics")}, data}, err
	})
}

func (c *apiRequest) topicV3() (any, error) {
	cluster, err := c.checkPathClusterID()
	if err != nil {
		return nil, err
	}
	t, err := c.describeTopic()
	return c.topicResource(cluster, t), err
}

func (c *apiRequest) partitionsV3() (any, error) {
	cluster, err := c.checkPathClusterID()
	if err != nil {
		return nil, err
	}
	t, err := c.describeTopic()
	if err != nil {
		return nil, err
	}
	type partition struct {
		Kind     string     `json:"kind"`
		Metadata metadataV3 `json:"metadata"`
		Cluster  string     `json:"cluster_id"`
		Topic    string     `json:"topic_name"`
		ID       int32      `json:"partition_id"`
		Leader   int32      `json:"leader_id"`
	}
	self := c.absoluteURL("/v3/clusters/" + cluster + "/topics/" + t.Topic + "/partitions")
	data := []partition{}
	for _, p := range t.Partitions.Sorted() {
		data = append(data, partition{"KafkaPartition", metadataV3{Self: self}, cluster, t.Topic, p.Partition, p.Leader})
	}
	return listV3{"KafkaPartitionList", metadataV3{Self: self}, data}, nil
}

func (c *apiRequest) createTopicV3() (any, error) {
	cluster, err := c.checkPathClusterID()
	if err != nil {
		return nil, err
	}
	req := struct {
		Name        string `json:"topic_name"`
		Partitions  int32  `json:"partitions_count"`
		Replication int16  `json:"replication_factor"`
		Configs     []struct {
			Name  string  `json:"name"`
			Value *string `json:"value"`
		} `json:"configs"`
		ValidateOnly bool `json:"validate_only"`
	}{Partitions: -1, Replication: -1}
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	return withAdminClient(c, func(ctx context.Context, a *kadm.Client) (any, error) {
		settings := map[string]*string{}
		for _, s := range req.Configs {
			settings[s.Name] = s.Value
		}
		create := a.CreateTopics
		if req.ValidateOnly {
			create = a.ValidateCreateTopics
		}
		all, err := create(ctx, req.Partitions, req.Replication, settings, req.Name)
		if err != nil {
			return nil, err
		}
		made := all[req.Name]
		if err := made.Err; err != nil {
			if made.ErrMessage != "" {
				return nil, errorf(clientError(err).Code, "%s", made.ErrMessage)
			}
			return nil, err
		}
		t := c.topicResource(cluster, kadm.TopicDetail{Topic: req.Name})
		t.Count, t.Replication = int(made.NumPartitions), int(made.ReplicationFactor)
		return createdResponse{t}, nil
	})
}

func (c *apiRequest) deleteTopicV3() (any, error) {
	if _, err := c.checkPathClusterID(); err != nil {
		return nil, err
	}
	return withAdminClient(c, func(ctx context.Context, a *kadm.Client) (any, error) {
		_, err := a.DeleteTopic(ctx, c.PathValue("topic"))
		return noContent{}, err
	})
}

// topicPartition names a partition in requests and answers.
type topicPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}
