package adminapi

import (
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The lag in seconds. Only the leader of a partition knows it. A response has one entry for each offset of the request. Describe
// on the topic is enough, because ListOffsets also gives the timestamps of records for it.
var (
	LagSeconds = newMethod[LogOffsets, []int64](Info{
		Name: "lag.seconds", Doc: "the age of the first record from each of some offsets on",
		OnTopics: acl.Describe, Filters: []Permission{{acl.Describe, acl.GroupResource}},
		IsCharged: true,
	}, nil)

	Backlogs = newMethod[PeerLogOffsets, []Backlog](Info{
		Name: "lag.backlogs", Doc: "reports to another broker the first record from each of some offsets on, and how near its deletion is",
		OnCluster: all(acl.ClusterAction),
	}, nil)
)

// These keep the JSON of [LogOffsets] below MaxRequestBytes, whatever the names are.
const (
	MaxLogOffsets      = 128
	maxShareGroupBytes = 255
)

// LogOffset is an offset in a partition.
type LogOffset struct {
	protocol.TopicPartition
	Offset int64
	// ShareGroup may have unfinished records below Offset. The leader takes the first of them, if it has the group's state in memory.
	ShareGroup string `json:",omitempty"`
	// Reader asks for the fetches of a client; see reading.Client.Key. A negative Offset then stands for Fetches.Start.
	Reader uint64 `json:",omitempty"`
}

// SharedLogOffset returns the first unfinished offset of a share group, from its stored start offset and the number of finished
// offsets above that. The start offset alone will not do: it is one write behind, as in Apache Kafka.
func SharedLogOffset(groupID string, tp protocol.TopicPartition, start, finished int64) LogOffset {
	o := LogOffset{TopicPartition: tp, Offset: start + finished}
	if len(groupID) <= maxShareGroupBytes {
		o.ShareGroup = groupID
	}
	return o
}

// LogOffsets is the request of [LagSeconds].
type LogOffsets struct {
	Offsets []LogOffset `json:"offsets"`
}

// PeerLogOffsets is the request of [Backlogs], which needs no permission on its topics.
type PeerLogOffsets LogOffsets

func (in LogOffsets) namedTopics() (topics []string) {
	for _, o := range in.Offsets {
		topics = append(topics, o.Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// BacklogState says whether records follow an offset. Transaction markers and aborted records do not count.
type BacklogState int8

// The states of a [Backlog]. Brokers send these numbers to each other.
const (
	BacklogUnknown  BacklogState = iota
	BacklogEmpty                 // no record follows
	BacklogUnstable              // an open transaction keeps the first record from readers of committed records
	BacklogReadable              // every consumer can read the first record
)

// Backlog describes the first record from an offset on. The zero value means that nothing is known.
type Backlog struct {
	State  BacklogState `json:"state"`
	Offset int64        `json:"offset,omitempty"`
	// AgeSeconds is at least 1, or 0 if the record's timestamp is missing or lies in the future. If IsLate is set, the record has
	// arrived later than its timestamp says, and the age counts from its arrival.
	AgeSeconds int64 `json:"ageSeconds,omitempty"`
	IsLate     bool  `json:"late,omitempty"`
	// Retention deletes the record when one of these reaches 100: the used parts of retention.ms and retention.bytes.
	TimePercent int8 `json:"timePercent,omitempty"`
	SizePercent int8 `json:"sizePercent,omitempty"`
	// These describe the partition: its log start offset, its last stable offset, and the epoch of the leader that reports them.
	LogStart    int64   `json:"logStart,omitempty"`
	LogEnd      int64   `json:"logEnd,omitempty"`
	LeaderEpoch int32   `json:"leaderEpoch,omitempty"`
	Expired     Expired `json:"expired,omitzero"`

	// What the leader has seen of LogOffset.Reader or LogOffset.ShareGroup.
	Fetches   Fetches `json:"fetches,omitzero"`
	Skip      Skip    `json:"skip,omitzero"` // only a recent one, of a share group
	Jobs      Jobs    `json:"jobs,omitzero"`
	RenewedMs int64   `json:"renewedMs,omitempty"` // changes whenever a worker renews a lock
}

// Fetches describes what a client has fetched from a partition. The times are by the leader's clock, so only their changes count.
type Fetches struct {
	IsSeen     bool  `json:"seen,omitempty"`
	IsHidden   bool  `json:"hidden,omitempty"`  // the client fetches from a follower, or the leader has no room to observe it
	IsWaiting  bool  `json:"waiting,omitempty"` // it has all records, and keeps asking for more
	Next       int64 `json:"next,omitempty"`    // the first offset that it has not fetched
	AdvancedMs int64 `json:"advancedMs,omitempty"`
	// OpenNext is like Next, but counts only open connections. IsOpen is false if there is none.
	OpenNext int64 `json:"openNext,omitempty"`
	IsOpen   bool  `json:"open,omitempty"`
	// From is the offset from which it has fetched without a gap. If its fetches have not reached the log start offset,
	// it is 0 unless the client has exactly one open connection.
	From int64 `json:"from,omitempty"`
	// Passed counts the offsets that its connections have left out between two fetches.
	Passed int64 `json:"passed,omitempty"`
	// Start is the offset at which it has begun to get records, or to which it has last returned. StartedMs is 0 if there is none.
	Start     int64 `json:"start,omitempty"`
	StartedMs int64 `json:"startedMs,omitempty"`
	// RanMs is how long that connection has gone on fetching since StartedMs.
	RanMs int64 `json:"ranMs,omitempty"`
}

// Skip says that a group wanted the offset From, which was deleted, and went on at To.
type Skip struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	AtMs int64 `json:"atMs"`
}

// Expired is the last range of offsets whose records were older than retention.ms when the leader appended them.
type Expired struct {
	From        int64 `json:"from"`
	To          int64 `json:"to"`          // not included
	TimestampMs int64 `json:"timestampMs"` // of one of the last records
}

// Jobs counts the records of a partition that a share group has in flight.
type Jobs struct {
	Acquired int64 `json:"acquired"`
	Delayed  int64 `json:"delayed"`
	IsFull   bool  `json:"windowIsFull"` // share.partition.max.record.locks is reached
}

// Seconds returns the lag in seconds: 0 only if no record is left, and -1 if it is not known.
func (b Backlog) Seconds() int64 {
	if b.AgeSeconds == 0 && b.State != BacklogEmpty {
		return -1
	}
	return b.AgeSeconds
}
