package metadata

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Broker is one registered broker. It is immutable.
type Broker struct {
	ID int32
	// Epoch identifies this registration. It fences requests that an earlier process of the same broker is still sending. It
	// may be UnknownEpoch.
	Epoch int64
	// Incarnation is an id that changes each time the broker process starts.
	Incarnation protocol.UUID
	Endpoints   []Endpoint
	// Rack is empty if the broker has none.
	Rack string
	// Features lists the feature levels that the broker supports.
	Features []FeatureRange
	// LogDirs are the ids of the online log directories, and of missing directories that may still hold partitions of the
	// broker.
	LogDirs []protocol.UUID
	// Fenced is true if the broker is fenced. A fenced broker leads no partition and cannot join an ISR.
	Fenced bool
	// InControlledShutdown is true while the broker is shutting down. It is then not elected as a leader.
	InControlledShutdown bool
	// Budget is how much metadata the broker can hold, or 0 if that is not known.
	Budget Budget
	// Demotion is the fault for which the broker is demoted, or nil. A demoted broker leads only the partitions that no other can
	// lead. If it delays writers as a follower too, it is only in the ISRs that cannot spare it.
	Demotion *Fault
}

// UnknownEpoch is used when the controller does not send a broker's epoch, as with Apache Kafka in ZooKeeper mode.
const UnknownEpoch int64 = -1

// HasDirectory reports whether the broker can serve a replica in the directory dir, as far as is known.
func (b *Broker) HasDirectory(dir protocol.UUID) bool {
	switch {
	case !IsDirectoryKnown(dir):
		return true
	case dir == DirectoryLost:
		return false
	}
	// If a broker registered no directories at all, there is no way to know which ones are online.
	return len(b.LogDirs) == 0 || slices.Contains(b.LogDirs, dir)
}

// Endpoint returns the endpoint of the listener called name.
func (b *Broker) Endpoint(name string) (Endpoint, bool) {
	for _, e := range b.Endpoints {
		if e.Name == name {
			return e, true
		}
	}
	return Endpoint{}, false
}

// SecurityProtocol is Kafka's numeric id for a listener's security protocol.
type SecurityProtocol int16

// Kafka's security protocols.
const (
	Plaintext     SecurityProtocol = 0
	SSL           SecurityProtocol = 1
	SASLPlaintext SecurityProtocol = 2
	SASLSSL       SecurityProtocol = 3
)

// String returns Kafka's name of the protocol.
func (p SecurityProtocol) String() string {
	switch p {
	case Plaintext:
		return "PLAINTEXT"
	case SSL:
		return "SSL"
	case SASLPlaintext:
		return "SASL_PLAINTEXT"
	case SASLSSL:
		return "SASL_SSL"
	}
	return "UNKNOWN"
}

// Endpoint is one advertised listener of a broker.
type Endpoint struct {
	Name             string // listener name, as in advertised.listeners
	Host             string
	Port             int32
	SecurityProtocol SecurityProtocol
}

// FeatureRange is the span of levels of one feature that a broker supports.
type FeatureRange struct {
	Name     string
	Min, Max int16
}

// BrokerRegistration is what a broker sends to register when it starts.
type BrokerRegistration struct {
	ID          int32
	ClusterID   string // must match the store's cluster id, or be empty
	Incarnation protocol.UUID
	Endpoints   []Endpoint
	Rack        string
	Features    []FeatureRange
	LogDirs     []protocol.UUID
	// Fenced registers the broker without letting it lead; a Heartbeat unfences it. The only broker of a cluster may
	// register unfenced, which saves a round trip.
	Fenced bool
	// PreviousEpoch is the epoch of the broker's previous registration if the broker knows that it shut down cleanly, and
	// -1 otherwise (KIP-966). After an unclean shutdown, the partitions that only this broker can lead get a new leader
	// epoch.
	PreviousEpoch int64
	// Logs are all logs that the broker has loaded. It is nil if the broker does not list them. The controller uses them for
	// [EligibleReplicas].
	Logs []ReplicaLog
	// Budget becomes [Broker.Budget]. The embedded store fills it in.
	Budget Budget
}

// BrokerHeartbeat keeps a registration alive and asks for changes of its state.
type BrokerHeartbeat struct {
	ID           int32
	Epoch        int64
	ImageVersion int64 // version of the metadata [Image] that the broker currently uses
	WantFence    bool
	WantShutDown bool
	OfflineDirs  []protocol.UUID
	// FailedReplicas are in-sync replicas that the broker cannot serve, though their directories may be online.
	FailedReplicas []protocol.TopicPartition
	// RecoveredReplicas counts the failed replicas that have returned to service since the broker started.
	RecoveredReplicas int64
	// AsksToStop asks whether the cluster can do without the broker now. The broker sets WantShutDown after that.
	AsksToStop bool
	// Progress is nil if the broker does not observe it. Only the embedded store uses it.
	Progress *Progress
	// Logs are those of partitions without a leader, for which the broker is neither in sync nor in [EligibleReplicas.Leaders].
	Logs []ReplicaLog
	// CanHandOver is true if the broker obeys [BrokerHeartbeatResult.HandOvers]. HandOvers are those that it has begun.
	CanHandOver bool
	HandOvers   []HandOver
}

// HandOverID names the leadership that a hand-over ends: one leader epoch of a partition.
type HandOverID struct {
	PartitionID
	LeaderEpoch int32
}

// HandOver is a leader's promise to acknowledge only replicated records for the rest of a leadership.
type HandOver struct {
	HandOverID
	// Behind are the followers that lack records which may have been acknowledged. Any other in-sync replica has them all.
	Behind []FollowerLag
}

// FollowerLag is the number of offsets that a follower lacks.
type FollowerLag struct {
	Broker  int32
	Offsets int64
}

// BrokerHeartbeatResult is the controller's view of the broker that sent a heartbeat.
type BrokerHeartbeatResult struct {
	IsCaughtUp     bool
	IsFenced       bool
	ShouldShutDown bool
	// MayStop and WaitReason are the response to AsksToStop. If neither is set, the controller has not decided: Apache Kafka's
	// controllers never do.
	MayStop    bool
	WaitReason string
	// IsDemoted is true while the broker has a [Broker.Demotion]. IsStale is true while it is also fenced because its metadata
	// stays behind. The broker's image is then not current when the heartbeat returns.
	IsDemoted, IsStale bool
	// HandOvers are the leaderships that the controller waits to move. The broker begins a [HandOver] for each, and sends its next
	// heartbeat soon. They are valid also if the heartbeat fails because the broker's image stays behind.
	HandOvers []HandOverID
}
