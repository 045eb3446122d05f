package producer

// Origin identifies the source of a batch. The source determines which checks the batch must pass.
type Origin int8

const (
	// OriginClient is a producer's request. Duplicates are detected, and sequence numbers and epochs are checked.
	OriginClient Origin = iota
	// OriginCoordinator is a group or transaction coordinator of this broker: its
	// batches carry no sequences, only epochs are checked.
	OriginCoordinator
	// OriginReplication is a batch that is copied from the leader or replayed from this log. It was checked when it was
	// first written, so its sequence numbers and epochs are not checked again.
	OriginReplication
)
