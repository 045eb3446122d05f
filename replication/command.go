package replication

import (
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Action is the operation that a [Command] applies to a replica.
type Action int8

// The actions correspond to Kafka's LeaderAndIsr and StopReplica requests.
const (
	// BecomeLeader makes this broker the leader of the partition.
	BecomeLeader Action = iota
	// BecomeFollower makes this broker follow the command's leader, or wait for one.
	BecomeFollower
	// Stop stops serving the replica and keeps its log.
	Stop
	// StopAndDelete stops serving the replica and deletes its log.
	StopAndDelete
)

// Command is the controller's decision for one replica on this broker. Commands look the same whether they are derived
// from the metadata log or arrive in a request from the controller.
type Command struct {
	protocol.TopicPartition
	TopicID protocol.UUID // zero if the topic has no id
	Action  Action

	ControllerEpoch int32
	LeaderEpoch     int32 // -1 in Stop and StopAndDelete matches any epoch

	// For BecomeLeader and BecomeFollower.
	Leader          int32 // -1 if the partition has no leader
	PartitionEpoch  int32
	Replicas        []int32
	Adding          []int32 // the members of Replicas that a reassignment is adding
	ISR             []int32
	Eligible        *metadata.EligibleReplicas // may be nil
	Mirror          metadata.ReplicaMirror
	UndeletedEpoch  int32 // see [metadata.Topic]
	DeletionMarkers []metadata.DeletionMarker
	// IsNew is true if this broker has not hosted the replica before. If it is false and the log is missing, the log may
	// be in a data directory that is offline.
	IsNew bool

	// TopicDeleted, for StopAndDelete, says that the whole topic is deleted.
	TopicDeleted bool
	// KeepsFiles, with TopicDeleted, says that the topic can be undeleted, so the files of its logs must be kept.
	KeepsFiles bool
}

// TopicSettings are the topic settings that apply to the topic's replicas.
type TopicSettings struct {
	Log               *log.Config
	MinInSyncReplicas int // min.insync.replicas
	// HasForeignEligible is true if controllers of Apache Kafka keep eligible leader replicas; see Role.requiredInSync.
	HasForeignEligible bool
}

// CommandsFor converts the metadata package's replica commands into Commands for the broker brokerID.
func CommandsFor(asked []metadata.ReplicaCommand, brokerID int32) []Command {
	commands := make([]Command, len(asked))
	for i := range asked {
		a, c := &asked[i], &commands[i]
		*c = Command{TopicPartition: a.TopicPartition, TopicID: a.TopicID, ControllerEpoch: a.ControllerEpoch, IsNew: a.IsNew,
			TopicDeleted: a.TopicDeleted, KeepsFiles: a.KeepsFiles}
		p := a.State
		switch {
		case p == nil && a.Delete:
			c.Action, c.LeaderEpoch = StopAndDelete, a.LeaderEpoch
			continue
		case p == nil:
			c.Action, c.LeaderEpoch = Stop, a.LeaderEpoch
			continue
		case p.Leader == brokerID:
			c.Action = BecomeLeader
		default:
			c.Action = BecomeFollower
		}
		c.Leader = p.Leader
		c.LeaderEpoch = p.LeaderEpoch
		c.PartitionEpoch = p.PartitionEpoch
		c.Replicas = p.Replicas
		c.Adding = p.Adding
		c.ISR = p.ISR
		c.Eligible = p.Eligible
		c.Mirror = a.Mirror
		c.UndeletedEpoch, c.DeletionMarkers = a.UndeletedEpoch, a.DeletionMarkers
	}
	return commands
}

// isOfSameTopic reports whether applyToTopic can apply two commands together. It also compares KeepsFiles, because one metadata change
// can delete a topic and undelete it again. The commands for both have the same name and id, but the deletion must be finished before
// the undelete begins.
func (c *Command) isOfSameTopic(other *Command) bool {
	return c.Topic == other.Topic && c.TopicID == other.TopicID && c.KeepsFiles == other.KeepsFiles
}
