package cli

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// migration is a snapshot of a KRaft cluster on its way from Apache Kafka to Barnabas. Its methods decide and do no I/O.
type migration struct {
	*ops.State                          // Invariant: Quorum is not nil
	Nodes      map[int32]*migratingNode // the brokers that are live
	Levels     map[string]int16         // the finalized features
	TopicKeys  map[string][]string      // by setting that has no effect in Barnabas, the topics that have it
	Supported  []metadata.FeatureRange  // by this program
}

// migratingNode is what a running broker tells about itself.
type migratingNode struct {
	IsOurs        bool
	MetadataLevel int16             // the highest metadata.version that it supports, which tells the release of Apache Kafka
	Settings      map[string]string // those that are set, in its file or dynamically; a secret has the value ""
	NotInFile     []string          // settings that were changed while it ran, and that Barnabas reads only from the file
	Dirs          []dirSpace
	Topics        []string // those with a log in Dirs, whether or not this user may describe them
}

// dirSpace is the size of a data directory. Total and Free are -1 if the broker does not tell them.
type dirSpace struct {
	Path              string
	Failed            bool
	Data, Total, Free int64 // in bytes
}

// ownKey is a setting that every Barnabas shows with its value. Apache Kafka hides the value of a key that it does not know.
const ownKey = "barnabas.shutdown.wait.ms"

// migration reads the state of the cluster and of each live broker.
func (a *admin) migration(ctx context.Context, supported []metadata.FeatureRange) (*migration, error) {
	s, err := a.cluster().State(ctx)
	if err != nil {
		return nil, err
	}
	if s.Quorum == nil {
		return nil, &failure{what: "this cluster keeps its metadata in ZooKeeper", do: "Run: barnabas migrate plan server.properties, with a file that sets zookeeper.connect"}
	}
	m := &migration{State: s, Nodes: map[int32]*migratingNode{}, Levels: map[string]int16{}, Supported: supported}
	newest := int64(-2)
	for _, b := range s.Brokers {
		if !b.Live {
			continue
		}
		broker, err := a.cluster().At(b.Address)
		if err != nil {
			return nil, err
		}
		answer, err := broker.Request(ctx, ops.APIVersionsRequest())
		if err != nil {
			return nil, failed(err, "cannot read the features of broker %d", b.ID)
		}
		n, versions := &migratingNode{}, answer.(*kmsg.ApiVersionsResponse)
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
	m.TopicKeys, err = a.ineffectiveTopicKeys(ctx, s)
	return m, err
}

func (n *migratingNode) readSettings(ctx context.Context, broker kmsg.Requestor, id int32) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: number(id)}}
	req.IncludeSynonyms = true
	answer, err := broker.Request(ctx, req)
	if err != nil {
		return failed(err, "cannot read the settings of broker %d", id)
	}
	resources := answer.(*kmsg.DescribeConfigsResponse).Resources
	n.Settings = map[string]string{}
	for _, r := range resources {
		for _, c := range r.Configs {
			n.IsOurs = n.IsOurs || c.Name == ownKey && c.Value != nil
			if listenersDifferFromFile(&c) {
				n.NotInFile = append(n.NotInFile, c.Name)
			}
			if c.Source == kmsg.ConfigSourceDefaultConfig {
				continue
			}
			if n.Settings[c.Name] = ""; c.Value != nil {
				n.Settings[c.Name] = *c.Value
			}
		}
	}
	return ops.ConfigsError(resources)
}

func (n *migratingNode) readDirs(ctx context.Context, broker kmsg.Requestor, id int32) error {
	answer, err := broker.Request(ctx, kmsg.NewPtrDescribeLogDirsRequest())
	if err != nil {
		return failed(err, "cannot read the data directories of broker %d", id)
	}
	resp := answer.(*kmsg.DescribeLogDirsResponse)
	for _, d := range resp.Dirs {
		dir := dirSpace{Path: d.Dir, Failed: d.ErrorCode != 0, Total: d.TotalBytes, Free: d.UsableBytes}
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
	return refused(resp.ErrorCode, nil, "cannot read the data directories of broker %d", id)
}

// ineffectiveTopicKeys returns the topics by those of their own settings that have no effect in Barnabas.
func (a *admin) ineffectiveTopicKeys(ctx context.Context, s *ops.State) (map[string][]string, error) {
	var keys []string
	for _, k := range config.Keys(config.ScopeTopic) {
		if k.Tier != config.TierHonoured {
			keys = append(keys, k.Name)
		}
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, p := range s.Partitions {
		if p.Partition == 0 {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.Topic, ConfigNames: keys})
		}
	}
	topics := map[string][]string{}
	if len(req.Resources) == 0 {
		return topics, nil
	}
	resp, err := request[*kmsg.DescribeConfigsResponse](ctx, a, req)
	if err != nil {
		return nil, failed(err, "cannot read the settings of topics")
	}
	for _, r := range resp.Resources { // a topic that has just been created or deleted has an error and no settings
		for _, c := range r.Configs {
			if k := config.Lookup(config.ScopeTopic, c.Name); k != nil && k.Tier != config.TierHonoured &&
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

// settingsFile is a server.properties.
type settingsFile struct {
	Path     string
	Settings map[string]string
}

func readSettingsFiles(paths []string) (files []settingsFile, err error) {
	for _, path := range paths {
		data, err := os.ReadFile(path)
		var properties []config.Property
		if err == nil {
			properties, err = config.ParseProperties(data)
		}
		if err != nil {
			return nil, &failure{what: "cannot read " + path, why: err.Error()}
		}
		file := settingsFile{Path: path, Settings: map[string]string{}}
		for _, p := range properties {
			file.Settings[p.Name] = p.Value
		}
		files = append(files, file)
	}
	return files, nil
}
