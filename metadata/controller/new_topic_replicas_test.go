package controller

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestReplicasOfNewTopics(t *testing.T) {
	brokers := func(running, down int32, file metadata.ReplicaDefaults, more ...metadata.Record) *metadata.Image {
		for id := range running + down {
			more = append(more, &metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: 1, Fenced: id >= running, Features: file.Ranges()}})
		}
		return imageAfter(metadata.EmptyImage(), more)
	}
	forCluster := func(key, value string) metadata.Record {
		return &metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.BrokerResource}, Name: key, Value: &value}
	}
	var unset metadata.ReplicaDefaults
	plain := metadata.NewTopic{Partitions: 6, ReplicationFactor: -1}
	for name, tt := range map[string]struct {
		image    *metadata.Image
		topic    metadata.NewTopic
		replicas int16
		minISR   string
	}{
		"one broker":           {brokers(1, 0, unset), plain, 1, ""},
		"two brokers":          {brokers(2, 0, unset), plain, 2, ""},
		"three brokers":        {brokers(3, 0, unset), plain, 3, "2"},
		"five brokers":         {brokers(5, 0, unset), plain, 3, "2"},
		"one of three is down": {brokers(2, 1, unset), plain, 3, "2"},
		"two are down":         {brokers(1, 2, unset), plain, 1, ""},
		"one is drained":       {brokers(3, 0, unset, forCluster(metadata.DrainedBrokersKey, "2")), plain, 2, ""},
		"factor of brokers":    {brokers(3, 0, metadata.ReplicaDefaults{Factor: 1}), plain, 1, ""},
		"minimum of brokers":   {brokers(3, 0, metadata.ReplicaDefaults{HasMinISR: true}), plain, 3, ""},
		"minimum of a cluster": {brokers(3, 0, unset, forCluster(minISRKey, "1")), plain, 3, ""},
		"own factor":           {brokers(4, 0, unset), metadata.NewTopic{Partitions: 1, ReplicationFactor: 4}, 4, "2"},
		"own minimum": {brokers(3, 0, unset),
			metadata.NewTopic{Partitions: 1, ReplicationFactor: -1, Configs: []metadata.ConfigEntry{{Name: minISRKey, Value: new("1")}}}, 3, "1"},
		"assignment": {brokers(3, 0, unset),
			metadata.NewTopic{Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{0, 1, 2}}}}, 3, "2"},
	} {
		tt.topic.Name = "t"
		c := New(Options{ChoosesReplicas: true, ChoosesMinISR: true})
		records, results := c.CreateTopics(tt.image, metadata.CreateTopics{Topics: []metadata.NewTopic{tt.topic}})
		minISR := imageAfter(tt.image, records).Config(metadata.TopicResource, "t")[minISRKey]
		if r := results[0]; r.Err != nil || r.ReplicationFactor != tt.replicas || minISR != tt.minISR {
			t.Errorf("%s: %d replicas and the minimum %q, want %d and %q: %v", name, r.ReplicationFactor, minISR, tt.replicas, tt.minISR, r.Err)
		}
	}
}

func TestTopicThatFitsOnlyWithOneReplicaGetsOne(t *testing.T) {
	var records []metadata.Record
	for id := range int32(3) {
		records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: 1}})
	}
	image, budget := imageAfter(metadata.EmptyImage(), records), metadata.Budget(16<<20)
	topic := metadata.NewTopic{Name: "t", Partitions: int32(budget.MaxReplicas(image)) + 1, ReplicationFactor: -1}
	c := New(Options{ChoosesReplicas: true, ChoosesMinISR: true, Budget: budget})
	if _, results := c.CreateTopics(image, metadata.CreateTopics{Topics: []metadata.NewTopic{topic}}); results[0].ReplicationFactor != 1 {
		t.Errorf("%+v", results[0])
	}
}

// A leader commits while its new replicas catch up. So one of them that leaves the ISR again must not stay eligible.
func TestAddedReplicasCountWhenAllAreInSync(t *testing.T) {
	image := imageAfter(metadata.EmptyImage(), []metadata.Record{
		&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1, Epoch: 1}},
		&metadata.TopicRecord{Name: "t", ID: protocol.UUID{1}},
		&metadata.ConfigRecord{Resource: topicResource("t"), Name: minISRKey, Value: new("2")},
	})
	for want, p := range map[int]*metadata.Partition{
		1: {Leader: 1, Replicas: []int32{1, 2, 3}, Adding: []int32{2, 3}, ISR: []int32{1, 2}},
		2: {Leader: 1, Replicas: []int32{1, 2, 3}, Adding: []int32{2, 3}, ISR: []int32{1, 2, 3}},
	} {
		if got := leaderMinISR(image, "t", p); got != want {
			t.Errorf("%+v needs %d replicas in sync, want %d", p, got, want)
		}
	}
}
