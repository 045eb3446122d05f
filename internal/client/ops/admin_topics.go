package ops

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// FormatTopicID writes a topic's id as Kafka does; "" for none.
func FormatTopicID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// TopicDescription is one topic as describe shows it.
type TopicDescription struct {
	Name              string                 `json:"name"`
	ID                string                 `json:"id,omitempty"`
	Internal          bool                   `json:"internal"`
	ReplicationFactor int                    `json:"replicationFactor"`
	SizeBytes         int64                  `json:"sizeBytes"` // total size of all replicas; -1 if not known
	Configs           map[string]string      `json:"configs"`   // topic-level overrides, and the encryption
	Partitions        []PartitionDescription `json:"partitions"`

	Remote *metadata.RemoteSummary `json:"remote,omitempty"` // nil unless the topic is tiered
	Mirror metadata.MirrorState    `json:"mirror,omitempty"` // empty unless the topic is a read-only mirror

	Clients *trafficapi.TopicClients `json:"clients,omitempty"` // nil if not known; see [Admin.AddTraffic]
}

func (t *TopicDescription) addConfigsAndSizes(configs []kmsg.DescribeConfigsResponseResource, dirs kadm.DescribedAllLogDirs) {
	for _, r := range configs {
		if r.ResourceName != t.Name {
			continue
		}
		for _, c := range r.Configs {
			// A topic stays encrypted whatever becomes of the cluster's default, so that counts as its own.
			isEncryption := c.Name == metadata.EncryptionKey && metadata.IsTrue(orEmpty(c.Value))
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig || isEncryption {
				t.Configs[c.Name] = FormatConfigEntry(new(NewConfigEntry(&c, false)))
			}
		}
	}
	dirs.Each(func(d kadm.DescribedLogDir) {
		for _, replica := range d.Topics[t.Name] {
			if replica.IsFuture {
				continue
			}
			t.SizeBytes = max(t.SizeBytes, 0) + replica.Size
			for i := range t.Partitions {
				if p := &t.Partitions[i]; p.Partition == replica.Partition && p.Leader == d.Broker {
					p.SizeBytes = replica.Size
				}
			}
		}
	})
}

// PartitionDescription is one partition of a [TopicDescription].
type PartitionDescription struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"` // -1 if there is no leader
	LeaderEpoch int32   `json:"leaderEpoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	Offline     []int32 `json:"offlineReplicas"`
	SizeBytes   int64   `json:"sizeBytes"` // size of the leader's replica; -1 if not known
	Error       string  `json:"error,omitempty"`

	Rates *trafficapi.Rates `json:"rates,omitempty"` // nil if not known; see [Admin.AddTraffic]
}

// DescribeTopics combines the metadata, settings and sizes of topics. Sizes remain unknown if the user may not describe log
// directories.
func (a *Admin) DescribeTopics(ctx context.Context, names []string) ([]TopicDescription, error) {
	m, err := a.TopicMetadata(ctx, names...)
	if err != nil {
		return nil, err
	}
	all := []TopicDescription{}
	set := kadm.TopicsSet{}
	for _, d := range m.Topics.Sorted() {
		t := TopicDescription{Name: d.Topic, ID: FormatTopicID(d.ID), Internal: d.IsInternal,
			ReplicationFactor: d.Partitions.NumReplicas(), SizeBytes: -1, Configs: map[string]string{}}
		for _, p := range d.Partitions.Sorted() {
			out := PartitionDescription{Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
				Replicas: p.Replicas, ISR: p.ISR, Offline: p.OfflineReplicas, SizeBytes: -1, Error: ""}
			if p.Err != nil {
				out.Error = p.Err.Error()
			}
			t.Partitions = append(t.Partitions, out)
			set.Add(d.Topic, p.Partition)
		}
		all = append(all, t)
	}
	if len(all) == 0 {
		return all, nil
	}
	sizes := make(chan kadm.DescribedAllLogDirs, 1)
	go func() {
		dirs, _ := a.DescribeAllLogDirs(ctx, set)
		sizes <- dirs
	}()
	described, err := a.DescribeConfigs(ctx, ConfigsRequest(kmsg.ConfigResourceTypeTopic, m.Topics.Names()))
	if err != nil {
		return nil, err
	}
	dirs := <-sizes
	mirrors, err := a.MirrorStates(ctx, m.Topics.Names())
	for i := range all {
		all[i].addConfigsAndSizes(described, dirs)
		all[i].Mirror = mirrors[all[i].Name]
	}
	if err != nil {
		return all, err
	}
	return all, a.addRemoteSummaries(ctx, all)
}

// MirrorStates returns the states of the topics that are read-only mirrors. The user needs DescribeConfigs on each of the
// named topics. Apache Kafka gives none.
func (a *Admin) MirrorStates(ctx context.Context, topics []string) (map[string]metadata.MirrorState, error) {
	states, err := forAnyTopics(adminapi.MirrorTopicStates)(ctx, a.target, topics)
	all := map[string]metadata.MirrorState{}
	for name, s := range states {
		if s.State != metadata.MirrorWritable {
			all[name] = s.State
		}
	}
	if errors.Is(err, adminapi.ErrNotSupported) {
		return all, nil
	}
	return all, wrapCallError(err, "cannot ask which topics are mirrors")
}

// CheckPartitions returns an error for the first of the wanted partitions that does not exist.
func CheckPartitions(topic string, there, wanted []int32) error {
	for _, p := range wanted {
		if !slices.Contains(there, p) {
			return &Error{Op: fmt.Sprintf("topic %s has no partition %d", topic, p), Reason: "it has " + FormatCount(len(there), "partition")}
		}
	}
	return nil
}
