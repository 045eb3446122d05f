package console

import (
	"slices"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// addRemoteSummary adds what the object store has of a topic whose settings say that it is tiered.
func (v *pageRequest) addRemoteSummary(p *topicPage) error {
	if !slices.ContainsFunc(p.Settings, func(s settingRow) bool { return s.Name == "remote.storage.enable" && s.Value == "true" }) {
		return nil
	}
	summaries, err := ops.RemoteSummaries(v.cluster.ctx, brokerRequestor{v.cluster, anyBroker}, []string{p.Name})
	if err != nil {
		return err
	}
	if s := summaries[p.Name]; s != nil {
		p.RemoteBytes, p.CheckpointAge = s.SizeBytes, ops.FormatMetadataSnapshotAge(s.MetadataSnapshotMs)
	}
	return nil
}
