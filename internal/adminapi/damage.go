package adminapi

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/metadata"
)

// The values of Damage.State.
const (
	DamageIsRepairing = "repairing"
	DamageIsWaiting   = "waiting" // a replica or an object store that has not responded may have a good copy
	DamageIsLost      = "lost"    // all of them have responded, and none has a good copy
	DamageIsBlocked   = "blocked" // one has the records, but its copy cannot be used yet; usually other damage has to end first
)

// DamagedPartition names a partition. The id tells it from a later topic of the same name, and is empty for a topic without one.
type DamagedPartition struct {
	Topic     string `json:"topic"`
	TopicID   string `json:"topicId,omitempty"`
	Partition int32  `json:"partition"`
}

func (p DamagedPartition) namedTopics() []string { return []string{p.Topic} }

// Damage is a range of offsets that one replica cannot serve.
type Damage struct {
	DamagedPartition
	metadata.OffsetRange
	State      string  `json:"state"`
	WaitingFor []int32 `json:"waitingFor,omitempty"` // brokers, in the state DamageIsWaiting; none if only the object store is missing
	Problem    string  `json:"problem,omitempty"`    // why the last attempt to repair it has failed
}

func (d Damage) key() string { return fmt.Sprintf("%s %010d %019d", d.Topic, d.Partition, d.From) }

// Loss is damage in the state DamageIsLost, with what else its loss would mean.
type Loss struct {
	DamagedPartition
	metadata.OffsetRange
	MayHoldMarker    bool         `json:"mayHoldMarker"`    // a transaction is open where the range begins, or was aborted in it
	MayHoldTombstone bool         `json:"mayHoldTombstone"` // the topic is compacted
	Markers          []LostMarker `json:"markers,omitempty"`
}

func (l Loss) changes() []Change {
	return []Change{{"Topic:" + l.Topic, fmt.Sprintf("partition=%d from=%d to=%d markers=%d", l.Partition, l.From, l.To, len(l.Markers))}}
}

// LostMarker is a marker that takes the place of a lost one, so that its transaction ends.
type LostMarker struct {
	Offset           int64  `json:"offset"`
	Outcome          string `json:"outcome"`     // "commit", "abort", or "unknown", which aborts too
	FirstOffset      int64  `json:"firstOffset"` // of the transaction
	ProducerID       int64  `json:"producerId"`
	ProducerEpoch    int16  `json:"producerEpoch"`
	CoordinatorEpoch int32  `json:"coordinatorEpoch"`
	TimestampMs      int64  `json:"timestampMs"`
}
