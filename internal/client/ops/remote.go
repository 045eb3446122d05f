package ops

import (
	"context"
	"encoding/json"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
)

// RemoteSummaryResource asks DescribeConfigs what the object store has of a topic.
func RemoteSummaryResource(topic string) kmsg.DescribeConfigsRequestResource {
	return kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{metadata.RemoteSummaryName}}
}

// RemoteSummaries returns the answers to [RemoteSummaryResource] by topic. Apache Kafka gives none.
func RemoteSummaries(resources []kmsg.DescribeConfigsResponseResource) map[string]*metadata.RemoteSummary {
	all := map[string]*metadata.RemoteSummary{}
	for _, r := range resources {
		for _, c := range r.Configs {
			var s metadata.RemoteSummary
			if c.Name == metadata.RemoteSummaryName && c.Value != nil && json.Unmarshal([]byte(*c.Value), &s) == nil {
				all[r.ResourceName] = &s
			}
		}
	}
	return all
}

// FormatMetadataSnapshotAge returns a text such as "12s ago".
func FormatMetadataSnapshotAge(s *metadata.RemoteSummary) string {
	if s.MetadataSnapshotMs == 0 {
		return "none yet"
	}
	return max(0, time.Since(time.UnixMilli(s.MetadataSnapshotMs))).Round(time.Second).String() + " ago"
}

func (a *Admin) addRemoteSummaries(ctx context.Context, topics []TopicDescription) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, t := range topics {
		if metadata.IsTrue(t.Configs[metadata.RemoteStorageKey]) {
			req.Resources = append(req.Resources, RemoteSummaryResource(t.Name))
		}
	}
	if len(req.Resources) == 0 {
		return nil
	}
	described, err := a.DescribeConfigs(ctx, req)
	summaries := RemoteSummaries(described)
	for i := range topics {
		topics[i].Remote = summaries[topics[i].Name]
	}
	return err
}
