package metadata

// RemoteSummaryName is the name by which a tool asks DescribeConfigs for the [RemoteSummary] of a tiered topic, as JSON. It is
// not a setting, and is listed only if it is asked for.
const RemoteSummaryName = "barnabas.remote.summary"

// RemoteSummary says what the object store has of a topic.
type RemoteSummary struct {
	SizeBytes          int64 `json:"sizeBytes"`    // of the batches of all partitions
	MetadataSnapshotMs int64 `json:"checkpointMs"` // when the cluster wrote its newest metadata snapshot; 0 before the first
}

// RemoteSummary returns the summary of a topic.
func (m *Image) RemoteSummary(t *Topic) RemoteSummary {
	s := RemoteSummary{MetadataSnapshotMs: m.BucketOwnership().MetadataSnapshotMs}
	for n := range t.Partitions {
		s.SizeBytes += m.RemoteLog(PartitionID{t.ID, int32(n)}).Size
	}
	return s
}
