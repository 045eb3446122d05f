package metadata

import "github.com/barnabas-broker/barnabas/protocol"

// CopyRequest asks another broker for the offsets [From, To) of a partition, because they are damaged on the caller.
type CopyRequest struct {
	Broker    int32         `json:"broker"` // the caller
	Topic     string        `json:"topic"`
	TopicID   protocol.UUID `json:"topicId"` // zero if the topic has none
	Partition int32         `json:"partition"`
	From      int64         `json:"from"`
	To        int64         `json:"to"`
}

// ReplicaCopy is the response to a [CopyRequest]. Its fields are those of log.Copy.
type ReplicaCopy struct {
	HasFrom       int64  `json:"hasFrom"`
	HasTo         int64  `json:"hasTo"`
	Batches       []byte `json:"batches"`
	Next          int64  `json:"next"`
	AnchorOffset  int64  `json:"anchorOffset"`
	AnchorEpoch   int32  `json:"anchorEpoch"`
	LastOffset    int64  `json:"lastOffset"`
	LastEpoch     int32  `json:"lastEpoch"`
	HighWatermark int64  `json:"highWatermark"`
	CleanBelow    int64  `json:"cleanBelow"`
	RemovedBelow  int64  `json:"removedBelow"`
}
