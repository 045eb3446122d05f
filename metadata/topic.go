package metadata

import (
	"crypto/sha256"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Constants for topics and partitions.
const (
	// MaxTopicNameLength is the longest legal topic name, in bytes.
	MaxTopicNameLength = 249
	// NoLeader is the leader id of a partition without a leader.
	NoLeader int32 = -1
)

// Topic is one topic. It is immutable; a change makes a new one.
type Topic struct {
	Name string
	ID   protocol.UUID
	// Partitions are indexed by partition number, without gaps.
	Partitions []*Partition
	// Cipher holds the keys of an encrypted topic. It is nil if the topic is not encrypted. Keys are never removed from a topic.
	Cipher *keys.Cipher
	// SealedOnly is true if the topic has been encrypted since its creation.
	SealedOnly bool
	// Mirror is nil unless the topic mirrors or has mirrored a topic of another cluster.
	Mirror *TopicMirror
	// ObjectKey encrypts the topic's remote segments. It is nil until the first segment is uploaded, and stays nil in a cluster without
	// an encryption key.
	ObjectKey *keys.Key
	// UndeletedEpoch is the leader epoch that the partitions got when the topic was last undeleted. It is 0 if the topic never was.
	UndeletedEpoch int32
	// DeletionMarkers are in the order of their arrival. They stay after an undelete, because each new leader checks them.
	DeletionMarkers []DeletionMarker
}

// IsEncrypted reports whether the topic exists and has a key.
func (t *Topic) IsEncrypted() bool { return t != nil && t.Cipher != nil }

// IDOfName derives an id from a topic's name. Images use it for topics that have no id in the cluster: an Apache Kafka
// controller assigns none while inter.broker.protocol.version is below 2.8. The derived id never leaves this broker.
// Clients, other brokers, ZooKeeper and files on disk get [Topic.GivenID] instead.
func IDOfName(name string) (id protocol.UUID) {
	sum := sha256.Sum256([]byte(name))
	copy(id[:], sum[:])
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // UUID version 8; Kafka's ids are version 4
	return id
}

// IsIDOfName reports whether an id was made by [IDOfName].
func IsIDOfName(id protocol.UUID) bool { return id[6]>>4 == 8 && id[8]>>6 == 2 }

// GivenID returns the id that the cluster has given the topic, zero if there is none.
func (t *Topic) GivenID() protocol.UUID {
	if IsIDOfName(t.ID) {
		return protocol.UUID{}
	}
	return t.ID
}

// Partition returns partition number n, or nil if there is none.
func (t *Topic) Partition(n int32) *Partition {
	if t == nil || n < 0 || int(n) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[n]
}

// LeaderRecoveryState says whether a partition's leader is recovering from an unclean election (KIP-704). It stays
// LeaderRecovering until the new leader reports that it has recovered.
type LeaderRecoveryState int8

// The two states of Kafka.
const (
	LeaderRecovered  LeaderRecoveryState = 0
	LeaderRecovering LeaderRecoveryState = 1
)

// Partition is the state of one partition. It is immutable; a change makes a new one. At
// all times
//
//	Leader is in ISR, or is NoLeader
//	ISR is a subset of Replicas
//	Adding and Removing are subsets of Replicas
//
// LeaderEpoch and PartitionEpoch never go back during the life of a topic id.
type Partition struct {
	// Replicas are the assigned brokers in order of preference; Replicas[0] is the preferred leader. During a reassignment
	// the list contains both the target replicas and the original ones.
	Replicas []int32
	// ISR are the in-sync replicas. Under our own controller at least one replica stays in sync, even while it is offline.
	// Controllers of Apache Kafka may empty the list, see EligibleReplicas.
	ISR []int32
	// Adding and Removing are the replicas that a reassignment in progress adds and removes. Otherwise they are nil.
	Adding, Removing []int32
	// Directories are the log directories of Replicas, index by index (KIP-858). nil means that none is known. The zero id,
	// DirectoryMigrating, means that the directory of that one replica is unknown.
	Directories []protocol.UUID

	Leader int32
	// LeaderEpoch increases by one with each election.
	LeaderEpoch int32
	// PartitionEpoch increases by one with each change of the partition's state.
	PartitionEpoch int32
	Recovery       LeaderRecoveryState
	// Eligible is nil if both of its lists are empty.
	Eligible *EligibleReplicas
}

// IsReassigning reports whether a reassignment is in progress.
func (p *Partition) IsReassigning() bool { return len(p.Adding) > 0 || len(p.Removing) > 0 }

// HasReplica reports whether broker is assigned the partition.
func (p *Partition) HasReplica(broker int32) bool { return containsID(p.Replicas, broker) }

// InISR reports whether broker is in sync.
func (p *Partition) InISR(broker int32) bool { return containsID(p.ISR, broker) }

// Directory returns the log directory that broker's replica is assigned to, the zero id
// if none.
func (p *Partition) Directory(broker int32) protocol.UUID {
	for i, id := range p.Replicas {
		if id == broker && i < len(p.Directories) {
			return p.Directories[i]
		}
	}
	return protocol.UUID{}
}

func containsID(ids []int32, id int32) bool {
	for _, x := range ids {
		if x == id {
			return true
		}
	}
	return false
}

// Log directory ids that Kafka reserves (KIP-858), with the numbers of Apache Kafka.
//
// This program itself writes only the zero id, for a replica whose broker has not reported its directory yet. The other
// ids come from Apache Kafka's metadata. See docs/decisions/0006-directory-ids.md.
var (
	// DirectoryMigrating: nothing is known. Apache Kafka uses it while a cluster migrates from ZooKeeper.
	DirectoryMigrating = protocol.UUID{}
	// DirectoryUnassigned: the broker has several directories and has not reported yet which one it has chosen.
	DirectoryUnassigned = protocol.UUID{15: 1}
	// DirectoryLost: the replica is in a directory that went offline.
	DirectoryLost = protocol.UUID{15: 2}
)

// IsDirectoryKnown reports whether a directory id says where the replica is, or that it is lost.
func IsDirectoryKnown(id protocol.UUID) bool {
	return id != DirectoryMigrating && id != DirectoryUnassigned
}
