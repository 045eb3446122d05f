package metadata

// RemoteSummary says what the object store has of a topic.
type RemoteSummary struct {
	SizeBytes          int64 `json:"sizeBytes"`    // of the batches of all partitions
	Offsets            int64 `json:"offsets"`      // how many offsets those batches span
	MetadataSnapshotMs int64 `json:"checkpointMs"` // when the cluster wrote its newest metadata snapshot; 0 before the first
}

// RemoteSummary returns the summary of a topic.
func (m *Image) RemoteSummary(t *Topic) RemoteSummary {
	s := RemoteSummary{MetadataSnapshotMs: m.BucketOwnership().Newest.TimeMs}
	for n := range t.Partitions {
		l := m.RemoteLog(PartitionID{t.ID, int32(n)})
		s.SizeBytes += l.Size()
		s.Offsets += l.EndOffset() - l.StartOffset
	}
	return s
}
