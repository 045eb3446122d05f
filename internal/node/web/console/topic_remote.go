package console

import "github.com/barnabas-broker/barnabas/internal/client/ops"

// addRemoteSummary adds what the object store has of a tiered topic.
func (v *pageRequest) addRemoteSummary(p *topicPage) error {
	if !p.Marks.Tiered {
		return nil
	}
	summaries, err := ops.RemoteSummaries(v.cluster.ctx, v.newOpsClient(), []string{p.Name})
	if err != nil {
		return err
	}
	if s := summaries[p.Name]; s != nil {
		p.RemoteBytes, p.CheckpointAge = s.SizeBytes, ops.FormatMetadataSnapshotAge(s.MetadataSnapshotMs)
	}
	return nil
}
