package adminapi

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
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
	// Incomplete counts the partitions of which no running broker has all files.
	Incomplete int `json:"incompletePartitions"`
	// Offsets counts what would come back now. It includes the markers of transactions, and what compaction has removed.
	Offsets   int64 `json:"offsets"`
	SumOfEnds int64 `json:"sumOfEndOffsets"`
	// IsLost is true for a tiered topic after the cluster has left its object store.
	IsLost bool `json:"lost,omitempty"`
	// IsExpired marks a [metadata.ExpiredTopic], which has only Name and ID.
	IsExpired bool `json:"expired,omitempty"`
}

func (d DeletedTopic) key() string { return fmt.Sprintf("%s %019d %s", d.Name, d.DeletedMs, d.ID) }

// DeletedTopicsQuestion selects deleted topics by name. Without names it selects all.
type DeletedTopicsQuestion struct {
	Names []string `json:"names,omitempty"`
	// MustBeCurrent makes the list fail if no controller confirms the broker's metadata.
	MustBeCurrent bool `json:"mustBeCurrent,omitempty"`
}

// TopicUsers is what one broker knows of the present use of a topic.
type TopicUsers struct {
	Clients   []trafficapi.TopicClient `json:"clients,omitempty"` // those that are still connected
	Groups    []string                 `json:"groups,omitempty"`  // those with a member that subscribes to it
	HasOthers bool                     `json:"others,omitempty"`  // there are more, or the caller may not describe them
	Creator   *trafficapi.Creator      `json:"creator,omitempty"`

	IsUndeleted bool  `json:"undeleted,omitempty"`
	KeptMs      int64 `json:"keptMs"`              // for how long its files would stay after a deletion
	LacksRoom   bool  `json:"lacksRoom,omitempty"` // a disk with a replica is so full that they may go at once
}

// DeletedTopicID names a deleted topic.
type DeletedTopicID struct {
	ID string `json:"id"`
}

// KeptPosition is where a group continues after an undelete.
type KeptPosition struct {
	Group   string  `json:"group"`
	IsShare bool    `json:"share,omitempty"`
	Offsets []int64 `json:"offsets"` // by partition; -1 if the group has none
}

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

// TopicUndelete asks for a deleted topic to come back.
type TopicUndelete struct {
	ID           string `json:"id"`
	Name         string `json:"name"`
	Replaces     string `json:"replaces,omitempty"`   // the id of the topic that has taken the name; it is deleted
	AcceptLoss   bool   `json:"acceptLoss,omitempty"` // although a partition may lack records
	ValidateOnly bool   `json:"validateOnly,omitempty"`
}

func (u TopicUndelete) changes() []Change {
	return []Change{{Resource: fmt.Sprintf("Topic:%.249s", u.Name),
		What: fmt.Sprintf("id=%.22s replaces=%.22s acceptLoss=%t validateOnly=%t", u.ID, u.Replaces, u.AcceptLoss, u.ValidateOnly)}}
}

// UndeletePlan says what a deleted topic gets back.
type UndeletePlan struct {
	Partitions    []UndeletedPartition `json:"partitions"`
	AbsentBrokers []int32              `json:"absentBrokers"` // they have replicas, and have not responded
	// AbortsTransactions is true if the outcomes of some transactions are not known.
	AbortsTransactions bool `json:"abortsTransactions,omitempty"`
	IsCompacted        bool `json:"compacted,omitempty"`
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
	Topic        string `json:"topic"`
	SinceMs      int64  `json:"sinceMs,omitempty"` // leaves out what was dropped well before this time
	ValidateOnly bool   `json:"validateOnly,omitempty"`
}

func (u RecordsUndelete) changes() []Change {
	return []Change{{Resource: fmt.Sprintf("Topic:%.249s", u.Topic),
		What: fmt.Sprintf("sinceMs=%d validateOnly=%t", u.SinceMs, u.ValidateOnly)}}
}

// RecordsUndeletePlan says which dropped records come back.
type RecordsUndeletePlan struct {
	Ranges []UndeletedRange `json:"ranges"` // in the order of partitions
	// Settings are the values that the topic needs, so that its retention keeps the records. Until it has them, the undelete is rejected.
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
