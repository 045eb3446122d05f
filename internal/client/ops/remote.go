package ops

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// RemoteSummaries returns what the object store has of tiered topics, by name. Apache Kafka gives none.
func RemoteSummaries(ctx context.Context, broker kmsg.Requestor, topics []string) (map[string]*metadata.RemoteSummary, error) {
	all := map[string]*metadata.RemoteSummary{}
	for names := range slices.Chunk(topics, adminapi.MaxTopics) {
		summaries, err := adminapi.RemoteSummaries.Call(ctx, broker, adminapi.Topics{Names: names})
		if err != nil && !errors.Is(err, adminapi.ErrNotSupported) {
			return all, wrapCallError(err, "cannot read what the object store has")
		}
		maps.Copy(all, summaries)
	}
	return all, nil
}

// FormatMetadataSnapshotAge returns a text such as "12s ago".
func FormatMetadataSnapshotAge(s *metadata.RemoteSummary) string {
	if s.MetadataSnapshotMs == 0 {
		return "none yet"
	}
	return max(0, time.Since(time.UnixMilli(s.MetadataSnapshotMs))).Round(time.Second).String() + " ago"
}

func (a *Admin) addRemoteSummaries(ctx context.Context, topics []TopicDescription) error {
	var tiered []string
	for _, t := range topics {
		if metadata.IsTrue(t.Configs[metadata.RemoteStorageKey]) {
			tiered = append(tiered, t.Name)
		}
	}
	summaries, err := RemoteSummaries(ctx, a.target, tiered)
	for i := range topics {
		topics[i].Remote = summaries[topics[i].Name]
	}
	return err
}
