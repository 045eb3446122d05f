package replication

import (
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Action is what a [Command] asks of a replica.
type Action int8

// The actions that a controller asks for: those of Kafka's LeaderAndIsr and StopReplica.
const (
	// BecomeLeader makes this broker the leader of the partition.
	BecomeLeader Action = iota
	// BecomeFollower makes this broker follow the command's leader, or wait for one.
	BecomeFollower
	// Stop ends the replica's service and keeps its log.
	Stop
	// StopAndDelete ends the replica's service and deletes its log.
	StopAndDelete
)

// Command is what the controller decided for one replica of this broker. It does not depend on where the decision was
// stored: the embedded metadata log, and a controller that sends requests, lead to the same commands.
type Command struct {
	protocol.TopicPartition
	TopicID protocol.UUID // zero for a topic that has none
	Action  Action

	ControllerEpoch int32
	LeaderEpoch     int32 // -1 in Stop and StopAndDelete matches any epoch

	// For BecomeLeader and BecomeFollower.
	Leader         int32 // -1: there is none
	PartitionEpoch int32
	Replicas       []int32
	Adding         []int32 // those of Replicas that a reassignment adds
	ISR            []int32
	// IsNew is true if this broker has not hosted the replica before. If the log of an old replica is missing, it may be
	// in a directory that is offline.
	IsNew bool

	// TopicDeleted, for StopAndDelete, says that the whole topic is deleted.
	TopicDeleted bool
}

// TopicSettings are the settings of a topic that its replicas follow.
type TopicSettings struct {
	Log               *log.Config
	MinInSyncReplicas int // min.insync.replicas
}

// CommandsFor converts the controller's commands for the replicas of one broker.
func CommandsFor(asked []metadata.ReplicaCommand, brokerID int32) []Command {
	commands := make([]Command, len(asked))
	for i := range asked {
		a, c := &asked[i], &commands[i]
		*c = Command{TopicPartition: a.TopicPartition, TopicID: a.TopicID, ControllerEpoch: a.ControllerEpoch, IsNew: a.IsNew, TopicDeleted: a.TopicDeleted}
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
		c.LeaderEpoch, c.PartitionEpoch, c.Leader, c.Replicas, c.Adding, c.ISR = p.LeaderEpoch, p.PartitionEpoch, p.Leader, p.Replicas, p.Adding, p.ISR
	}
	return commands
}
