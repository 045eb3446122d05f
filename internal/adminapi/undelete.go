package adminapi

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/metadata"
)

// DeletedTopic is a topic that can be undeleted. Its id is in base64, as all ids in this file.
type DeletedTopic struct {
	Name       string `json:"name"`
	ID         string `json:"id"`
	Partitions int    `json:"partitions"`
	metadata.DeletionTimes
	IsTiered bool `json:"tiered"`
	HasKeys  bool `json:"hasKeys"` // the metadata keeps keys that open its records
}

func (d DeletedTopic) key() string { return fmt.Sprintf("%s %019d %s", d.Name, d.DeletedMs, d.ID) }

// KeptLogsQuestion asks a broker for the logs that it keeps of a deleted topic.
type KeptLogsQuestion struct {
	ID    string `json:"id"`
	Holds bool   `json:"holds,omitempty"` // an undelete follows, so the logs must stay
}

// KeptLog is the offsets of a deleted partition that a broker has.
type KeptLog struct {
	Partition int32 `json:"partition"`
	metadata.OffsetRange
	LastEpoch  int32 `json:"lastEpoch"`            // the leader epoch of the last record, or -1
	MayBeShort bool  `json:"mayBeShort,omitempty"` // a power cut may have taken its end
}

// TopicUndelete asks for a deleted topic to come back under a name.
type TopicUndelete struct {
	ID           string `json:"id"`
	DeletedName  string `json:"deletedName"` // for the audit log
	Name         string `json:"name"`
	AcceptLoss   bool   `json:"acceptLoss,omitempty"` // although a partition may lack records
	ValidateOnly bool   `json:"validateOnly,omitempty"`
}

func (u TopicUndelete) changes() []Change {
	what := fmt.Sprintf("id=%.22s from=%.249s as=%.249s acceptLoss=%t validateOnly=%t", u.ID, u.DeletedName, u.Name, u.AcceptLoss, u.ValidateOnly)
	changes := []Change{{Resource: fmt.Sprintf("Topic:%.249s", u.DeletedName), What: what}}
	if u.Name != u.DeletedName {
		changes = append(changes, Change{Resource: fmt.Sprintf("Topic:%.249s", u.Name), What: what})
	}
	return changes
}

// UndeletePlan says what a deleted topic gets back.
type UndeletePlan struct {
	Partitions    []UndeletedPartition `json:"partitions"`
	AbsentBrokers []int32              `json:"absentBrokers"` // they have replicas, and have not responded
}

// UndeletedPartition says what one partition gets back.
type UndeletedPartition struct {
	Partition            int32   `json:"partition"`
	metadata.OffsetRange         // From equals To if it gets no record
	Brokers              []int32 `json:"brokers"` // those whose files it continues
	Remote               int64   `json:"remote"`  // how many of the offsets come only from the object store
	// IsComplete is true if a replica that had all committed records still has its files.
	IsComplete bool `json:"complete"`
}

// RecordsUndelete asks for the remote records that a tiered topic has dropped.
type RecordsUndelete struct {
	Topic          string `json:"topic"`
	SinceMs        int64  `json:"sinceMs,omitempty"`        // leaves out what was dropped well before this time
	KeepsRetention bool   `json:"keepsRetention,omitempty"` // although it drops some of the records again
	ValidateOnly   bool   `json:"validateOnly,omitempty"`
}

func (u RecordsUndelete) changes() []Change {
	return []Change{{Resource: fmt.Sprintf("Topic:%.249s", u.Topic),
		What: fmt.Sprintf("sinceMs=%d keepsRetention=%t validateOnly=%t", u.SinceMs, u.KeepsRetention, u.ValidateOnly)}}
}

// RecordsUndeletePlan says which dropped records come back.
type RecordsUndeletePlan struct {
	Ranges []UndeletedRange `json:"ranges"` // in the order of partitions
	// Settings are the values that the topic needs, so that its retention keeps the records.
	Settings map[string]string `json:"settings"`
}

// UndeletedRange is the offsets that come back in front of a partition's log.
type UndeletedRange struct {
	Partition int32 `json:"partition"`
	metadata.OffsetRange
	Missing  int64 `json:"missing"` // how many of them the store lacks; consumers pass over those
	Bytes    int64 `json:"bytes"`
	OldestMs int64 `json:"oldestMs"`
}

// TopicPurge asks for the end of a deleted topic.
type TopicPurge struct {
	ID   string `json:"id"`
	Name string `json:"name"` // for the audit log
	// AwaitsObjects makes the response wait a moment for the deletion of the objects of all purged topics.
	AwaitsObjects bool `json:"awaitsObjects,omitempty"`
}

func (p TopicPurge) changes() []Change {
	return []Change{{Resource: fmt.Sprintf("Topic:%.249s", p.Name), What: fmt.Sprintf("id=%.22s", p.ID)}}
}

// PurgeResult says what is left of a purged topic.
type PurgeResult struct {
	AbsentBrokers []int32 `json:"absentBrokers"` // they have not confirmed that its files are gone
	UsesStore     bool    `json:"usesStore"`     // the cluster has an object store
	AwaitsStore   bool    `json:"awaitsStore"`   // the deletion of objects goes on in the background
}
