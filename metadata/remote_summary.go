package metadata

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
