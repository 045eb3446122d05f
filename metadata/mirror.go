package metadata

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Mirror is a link over which this cluster copies topics of another one, the source. It is immutable. See
// docs/decisions/0009-mirror.md.
type Mirror struct {
	Name          string `json:"name"`
	From          string `json:"from"`          // the source's bootstrap addresses
	SourceCluster string `json:"sourceCluster"` // the source's cluster id; it never changes
	// Client has the properties with which brokers log in to the source. They are secret.
	Client map[string]string `json:"-"`

	Topics            []string `json:"topics"` // names, or patterns with * and ?
	Groups            []string `json:"groups"` // the same
	ACLs              bool     `json:"acls"`
	ReplicationFactor int16    `json:"replicationFactor"` // -1: the cluster's default
	BytesPerSecond    int64    `json:"bytesPerSecond"`    // for each broker; 0: no limit
	RefreshMs         int64    `json:"refreshMs"`         // how often topics and groups are read

	Paused  bool     `json:"paused"`
	Closed  bool     `json:"closed"`            // the whole mirror was promoted or failed over, so it takes no new topics
	Deleted []string `json:"deleted,omitempty"` // topics that were deleted here, and are not created again
	// Barrier is a version of the metadata that all brokers must have before a topic is created, or 0. A mirror can bring a deleted
	// topic's id back, and a broker that has missed the deletion would keep the old log.
	Barrier int64 `json:"-"`
	// Kept has the own settings of topics that are being copied anew, by "topic/key".
	Kept map[string]string `json:"-"`
}

// MirrorState is the state of a mirror topic, in the words of KIP-1279. Each change of it begins a new leader epoch in all
// partitions, which ends the work that began in the old state.
type MirrorState string

// A topic goes back and forth between the first two states. It then goes through the other two. A promotion during which a log
// loses records ends in MirrorFailed.
const (
	Mirroring      MirrorState = "mirroring" // its leaders copy batches
	MirrorFailed   MirrorState = "failed"    // it may differ from the source, and stays as it is
	MirrorStopping MirrorState = "stopping"  // open transactions are aborted, and committed offsets are lowered
	MirrorStopped  MirrorState = "stopped"   // clients may write
)

// TopicMirror is what the metadata knows of a topic that is or was a mirror. It is immutable.
type TopicMirror struct {
	Mirror  string      `json:"mirror"` // empty after the mirror was deleted
	State   MirrorState `json:"state"`
	Version int64       `json:"version"` // rises with each change of State
	// Reason says why the topic has failed, or what the source has got after a promotion.
	Reason  string `json:"reason,omitempty"`
	Anew    bool   `json:"anew,omitempty"`    // a failed topic cannot be repaired by a truncation
	Planned bool   `json:"planned,omitempty"` // it was stopped by a promotion, and not by a failover

	SinceMs  int64             `json:"-"` // when it became a mirror
	Settings map[string]string `json:"-"` // as last taken from the source; a topic setting that differs is the target's own
	// Partitions are indexed by number. Those that were added after the stop are missing.
	Partitions []PartitionMirror `json:"-"`
}

// PartitionMirror is a partition's part of a [TopicMirror].
type PartitionMirror struct {
	CurrentMs int64 // the mirror topic has all that the source had at this time; kept up only for compacted topics
	OwnEpoch  int32 // from MirrorStopping on: the first leader epoch in which this cluster writes
	End       int64 // in MirrorStopped: the offset after the last copied batch; during a promotion: the source's end
}

// IsMirror reports whether the topic exists and refuses the writes of clients.
func (t *Topic) IsMirror() bool {
	return t != nil && t.Mirror != nil && t.Mirror.State != MirrorStopped
}

// BelongsTo reports whether the topic exists and is part of a mirror, in any state.
func (t *Topic) BelongsTo(mirror string) bool {
	return t != nil && t.Mirror != nil && t.Mirror.Mirror == mirror
}

// ReplicaMirror is what a replica needs of a [TopicMirror]. It is zero if the partition has never been a mirror.
type ReplicaMirror struct {
	State   MirrorState
	End     int64
	Planned bool
}

// IsReadOnly reports whether the log takes only batches of the source.
func (m ReplicaMirror) IsReadOnly() bool { return m.State == Mirroring || m.State == MirrorFailed }

func (m *TopicMirror) ofReplica(partition int32) ReplicaMirror {
	if m == nil || int(partition) >= len(m.Partitions) {
		return ReplicaMirror{}
	}
	return ReplicaMirror{State: m.State, End: m.Partitions[partition].End, Planned: m.Planned}
}

// ProducerIDRange is the size of a cluster's range of producer ids. A cluster leaves the first range with its first mirror.
const ProducerIDRange = 1 << 40

// LowestProducerID returns the lowest id that a new producer may get. Copied batches may have any lower one.
func (m *Image) LowestProducerID() int64 { return m.nextProducerID &^ (ProducerIDRange - 1) }

// Mirrors returns all mirrors in the order of their names.
func (m *Image) Mirrors() []*Mirror { return m.mirrors }

// Mirror returns a mirror, or nil.
func (m *Image) Mirror(name string) *Mirror {
	if i := slices.IndexFunc(m.mirrors, func(x *Mirror) bool { return x.Name == name }); i >= 0 {
		return m.mirrors[i]
	}
	return nil
}

// ErrMirrorTopic refuses a change that only the source can make.
var ErrMirrorTopic error = &protocol.Error{Code: protocol.ErrPolicyViolation,
	Message: "The topic is a mirror, and is read-only until `barnabas mirror promote` or `barnabas mirror failover`."}

// MirrorCommands change mirrors. They need the capability [Mirrors].
type MirrorCommands interface {
	// ChangeMirror is a command, see [Store]. It has a result for each topic.
	ChangeMirror(ctx context.Context, c MirrorChange) ([]error, error)
}

// MirrorOp says what a [MirrorChange] does.
type MirrorOp string

// Changes of a whole mirror.
const (
	PutMirror      MirrorOp = "put" // creates or replaces it; the topics are only checked, as for SyncTopics
	DeleteMirror   MirrorOp = "delete"
	PauseMirror    MirrorOp = "pause"
	ResumeMirror   MirrorOp = "resume"
	ThrottleMirror MirrorOp = "throttle"
	CloseMirror    MirrorOp = "close"
	SyncACLs       MirrorOp = "sync-acls"
)

// Changes of topics.
const (
	SyncTopics     MirrorOp = "sync-topics"  // creates them, adds partitions, takes over settings
	ReverseTopics  MirrorOp = "reverse"      // a writable topic with the source's id becomes MirrorFailed
	RaiseEpochs    MirrorOp = "raise-epochs" // Values has the source's leader epochs
	NoteCurrent    MirrorOp = "note-current" // Values has PartitionMirror.CurrentMs
	NoteLateWrite  MirrorOp = "note-late-write"
	FailTopics     MirrorOp = "fail"
	RestartTopics  MirrorOp = "restart"  // from MirrorFailed to Mirroring
	DropTopics     MirrorOp = "drop"     // deletes failed topics, so that they are created again
	PromoteTopics  MirrorOp = "promote"  // to MirrorStopping; Values has PartitionMirror.End
	FailOverTopics MirrorOp = "failover" // to MirrorStopping
	OpenTopics     MirrorOp = "open"     // to MirrorStopped; Values has PartitionMirror.End
)

// MirrorChange is one change of a mirror.
type MirrorChange struct {
	Op           MirrorOp            `json:"op"`
	Mirror       Mirror              `json:"mirror"` // most operations read only its name
	Topics       []MirrorTopicChange `json:"topics,omitempty"`
	ACLs         []ACL               `json:"-"`
	ValidateOnly bool                `json:"-"`
}

// MirrorTopicChange is a topic's part of a [MirrorChange].
type MirrorTopicChange struct {
	Name string `json:"name"`
	// Version is the TopicMirror.Version on which the change is based. SyncTopics and ReverseTopics go by ID instead.
	Version int64           `json:"version"`
	Values  map[int32]int64 `json:"values,omitempty"` // by partition
	Reason  string          `json:"reason,omitempty"`
	Anew    bool            `json:"anew,omitempty"`

	ID         protocol.UUID     `json:"-"`
	Partitions int32             `json:"-"`
	Settings   map[string]string `json:"-"`
}
