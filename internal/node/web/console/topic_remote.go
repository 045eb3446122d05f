package console

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// addRemoteSummary adds what the object store has of a topic whose settings say that it is tiered.
func (v *pageRequest) addRemoteSummary(p *topicPage) error {
	if !slices.ContainsFunc(p.Settings, func(s settingRow) bool { return s.Name == "remote.storage.enable" && s.Value == "true" }) {
		return nil
	}
	req := withLatestVersion(kmsg.NewPtrDescribeConfigsRequest())
	req.Resources = append(req.Resources, ops.RemoteSummaryResource(p.Name))
	resp, err := sendRequest[*kmsg.DescribeConfigsResponse](v.cluster, topicConfigResource(p.Name).broker, req)
	if err != nil {
		return err
	}
	if s := ops.RemoteSummaries(resp.Resources)[p.Name]; s != nil {
		p.RemoteBytes, p.CheckpointAge = s.SizeBytes, ops.FormatMetadataSnapshotAge(s)
	}
	return nil
}
