package kraft

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Migration is a snapshot of a KRaft cluster on its way from Apache Kafka to Barnabas. Its methods decide and do no I/O.
type Migration struct {
	*ops.State                         // Invariant: Quorum is not nil
	Nodes      map[int32]*Node         // the brokers that are live
	Levels     map[string]int16        // the finalized features
	TopicKeys  map[string][]string     // by setting that has no effect in Barnabas, the topics that have it
	Supported  []metadata.FeatureRange // by this program
}

// Node is what a running broker reports about itself.
type Node struct {
	IsOurs        bool
	MetadataLevel int16             // the highest metadata.version that it supports, which identifies the release of Apache Kafka
	Settings      map[string]string // those that are set, in its file or dynamically; a secret has the value ""
	NotInFile     []string          // settings that were changed while it ran, and that Barnabas reads only from the file
	Dirs          []DirSpace
	Topics        []string // those with a log in Dirs, whether or not this user may describe them
}

// DirSpace is the size of a data directory. Total and Free are -1 if the broker does not report them.
type DirSpace struct {
	Path              string
	Failed            bool
	Data, Total, Free int64 // in bytes
}

// ownKey is a setting that every Barnabas shows with its value. Apache Kafka hides the value of a key that it does not know.
const ownKey = "barnabas.shutdown.wait.ms"

// ErrZooKeeper means that the cluster is not in KRaft mode.
var ErrZooKeeper = errors.New("this cluster keeps its metadata in ZooKeeper")

// Read reads the state of the cluster and of each live broker. client is the client of cluster, and supported are the
// feature levels of this program's broker. A request that fails yields an [ops.Error].
func Read(ctx context.Context, cluster *ops.Cluster, client kmsg.Requestor, supported []metadata.FeatureRange) (*Migration, error) {
	s, err := cluster.State(ctx)
	if err != nil {
		return nil, err
	}
	if s.Quorum == nil {
		return nil, ErrZooKeeper
	}
	m := &Migration{State: s, Nodes: map[int32]*Node{}, Levels: map[string]int16{}, Supported: supported}
	newest := int64(-2)
	for _, b := range s.Brokers {
		if !b.Live {
			continue
		}
		broker := cluster.At(b.Address)
		resp, err := broker.Request(ctx, ops.APIVersionsRequest())
		if err != nil {
			return nil, &ops.Error{Op: fmt.Sprintf("cannot read the features of broker %d", b.ID), Err: err}
		}
		n, versions := &Node{}, resp.(*kmsg.ApiVersionsResponse)
		for _, f := range versions.SupportedFeatures {
			if f.Name == metadataVersion {
				n.MetadataLevel = f.MaxVersion
			}
		}
		if versions.FinalizedFeaturesEpoch > newest {
			newest = versions.FinalizedFeaturesEpoch
			clear(m.Levels)
			for _, f := range versions.FinalizedFeatures {
				m.Levels[f.Name] = f.MaxVersionLevel
			}
		}
		if err := errors.Join(n.readSettings(ctx, broker, b.ID), n.readDirs(ctx, broker, b.ID)); err != nil {
			return nil, err
		}
		m.Nodes[b.ID] = n
	}
	m.TopicKeys, err = ineffectiveTopicKeys(ctx, client, s)
	return m, err
}

func (n *Node) readSettings(ctx context.Context, broker kmsg.Requestor, id int32) error {
	req := ops.ConfigsRequest(kmsg.ConfigResourceTypeBroker, []string{fmt.Sprint(id)})
	req.IncludeSynonyms = true
	resp, err := broker.Request(ctx, req)
	if err != nil {
		return &ops.Error{Op: fmt.Sprintf("cannot read the settings of broker %d", id), Err: err}
	}
	resources := resp.(*kmsg.DescribeConfigsResponse).Resources
	n.Settings = map[string]string{}
	for _, r := range resources {
		for _, c := range r.Configs {
			n.IsOurs = n.IsOurs || (c.Name == ownKey && c.Value != nil)
			if listenersDifferFromFile(&c) {
				n.NotInFile = append(n.NotInFile, c.Name)
			}
			if c.Source == kmsg.ConfigSourceDefaultConfig {
				continue
			}
			n.Settings[c.Name] = ""
			if c.Value != nil {
				n.Settings[c.Name] = *c.Value
			}
		}
	}
	return ops.ConfigsError(resources)
}

func (n *Node) readDirs(ctx context.Context, broker kmsg.Requestor, id int32) error {
	raw, err := broker.Request(ctx, kmsg.NewPtrDescribeLogDirsRequest())
	if err != nil {
		return &ops.Error{Op: fmt.Sprintf("cannot read the data directories of broker %d", id), Err: err}
	}
	resp := raw.(*kmsg.DescribeLogDirsResponse)
	for _, d := range resp.Dirs {
		dir := DirSpace{Path: d.Dir, Failed: d.ErrorCode != 0, Total: d.TotalBytes, Free: d.UsableBytes}
		for _, t := range d.Topics {
			if len(t.Partitions) > 0 {
				n.Topics = append(n.Topics, t.Topic)
			}
			for _, p := range t.Partitions {
				dir.Data += p.Size
			}
		}
		n.Dirs = append(n.Dirs, dir)
	}
	return ops.ResponseError(resp.ErrorCode, nil, "cannot read the data directories of broker %d", id)
}

// ineffectiveTopicKeys returns the topics by those of their own settings that have no effect in Barnabas, and by tieredKey.
func ineffectiveTopicKeys(ctx context.Context, client kmsg.Requestor, s *ops.State) (map[string][]string, error) {
	var keys []string
	for _, k := range config.Keys(config.ScopeTopic) {
		if k.Tier != config.TierHonoured || k.Name == tieredKey {
			keys = append(keys, k.Name)
		}
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, p := range s.Partitions {
		if p.Partition == 0 {
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.Topic, ConfigNames: keys})
		}
	}
	topics := map[string][]string{}
	if len(req.Resources) == 0 {
		return topics, nil
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, &ops.Error{Op: "cannot read the settings of topics", Err: err}
	}
	for _, r := range resp.Resources { // a topic that has just been created or deleted has an error and no settings
		for _, c := range r.Configs {
			if k := config.Lookup(config.ScopeTopic, c.Name); slices.Contains(keys, c.Name) &&
				c.Source == kmsg.ConfigSourceDynamicTopicConfig && c.Value != nil && *c.Value != k.Default {
				topics[c.Name] = append(topics[c.Name], r.ResourceName)
			}
		}
	}
	for _, names := range topics {
		slices.Sort(names)
	}
	return topics, nil
}

// SettingsFile is a server.properties.
type SettingsFile struct {
	Path     string
	Settings map[string]string
}
