package adminapi

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/metadata"
)

// RemoteStoreStatus is what one broker sees of the object store.
type RemoteStoreStatus struct {
	// State is "owned" if all is well. docs/guides/tiered-storage.md lists the others. Text says it in a sentence.
	State string `json:"state"`
	Text  string `json:"text"`

	Generation   int32 `json:"generation"`   // rises with each takeover
	CheckpointMs int64 `json:"checkpointMs"` // of the cluster's newest metadata snapshot; 0 before the first
	// OtherCheckpointMs is the time of the newest metadata snapshot that a competing cluster has written, or 0.
	OtherCheckpointMs int64 `json:"otherCheckpointMs,omitempty"`
	IsEmpty           bool  `json:"isEmpty,omitempty"` // no cluster has used the store

	// The bytes of the batches that the metadata lists.
	TieredBytes int64 `json:"tieredBytes"`
	BackupBytes int64 `json:"backupBytes"`
}

// RemoteTakeOver asks for a new generation of the object store.
type RemoteTakeOver struct {
	Force         bool `json:"force,omitempty"`         // although another cluster may still run
	LeaveOutNewer bool `json:"leaveOutNewer,omitempty"` // although the store has newer records that the cluster lacks
	ValidateOnly  bool `json:"validateOnly,omitempty"`
}

func (r RemoteTakeOver) changes() []Change {
	detail := fmt.Sprintf("force=%t leaveOutNewer=%t validateOnly=%t", r.Force, r.LeaveOutNewer, r.ValidateOnly)
	return []Change{{"Cluster", detail}}
}

// RemoteLeave asks the cluster to leave its object store.
type RemoteLeave struct {
	ValidateOnly bool `json:"validateOnly,omitempty"`
}

func (r RemoteLeave) changes() []Change {
	return []Change{{"Cluster", fmt.Sprintf("validateOnly=%t", r.ValidateOnly)}}
}

// RemoteLoss is a range of lost offsets in a tiered partition.
type RemoteLoss struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	metadata.OffsetRange
}

func (l RemoteLoss) key() string { return fmt.Sprintf("%s %010d %019d", l.Topic, l.Partition, l.From) }

func (l RemoteLoss) namedTopics() []string { return []string{l.Topic} }

func (l RemoteLoss) changes() []Change {
	return []Change{{"Topic:" + l.Topic, fmt.Sprintf("partition=%d from=%d to=%d", l.Partition, l.From, l.To)}}
}
