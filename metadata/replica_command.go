package metadata

import "github.com/barnabas-broker/barnabas/protocol"

// ReplicaCommand is an instruction to a broker about one of its replicas. In clusters on ZooKeeper the controller sends these
// commands. Elsewhere each broker derives them from the metadata, see [Delta.ReplicaCommands].
type ReplicaCommand struct {
	protocol.TopicPartition
	TopicID         protocol.UUID // zero if the controller knows none
	ControllerEpoch int32

	// State is the partition state under which the replica leads or follows. If it is nil, the replica is stopped.
	State *Partition
	// IsNew is true if the broker did not have the replica before.
	IsNew bool
	// Mirror changes only together with the leader epoch.
	Mirror ReplicaMirror
	// UndeletedEpoch and DeletionMarkers are those of the [Topic].
	UndeletedEpoch  int32
	DeletionMarkers []DeletionMarker

	// The remaining fields apply only when the replica is stopped.
	LeaderEpoch  int32 // the controller's leader epoch for the partition; -1 stops the replica in any epoch
	Delete       bool  // also delete the log
	TopicDeleted bool
	KeepsFiles   bool // the deleted topic can come back
	SetsAside    bool // rename the log to *-stray and keep its files; never set together with Delete
}

// ReplicaCommands returns the commands for the replicas of one broker that follow from a change of the metadata.
func (d *Delta) ReplicaCommands(broker int32) []ReplicaCommand {
	var commands []ReplicaCommand
	epoch := d.After.ControllerEpoch()
	for _, t := range d.TopicsDeleted {
		for n, p := range t.Partitions {
			if p.HasReplica(broker) {
				commands = append(commands, ReplicaCommand{
					TopicPartition: PartitionDelta{Topic: t, Partition: int32(n)}.TopicPartition(), TopicID: t.ID,
					ControllerEpoch: epoch, LeaderEpoch: -1, Delete: true, TopicDeleted: true, KeepsFiles: d.After.KeepsLogsOf(t.ID),
				})
			}
		}
	}
	for _, change := range d.Partitions {
		p := change.After
		c := ReplicaCommand{TopicPartition: change.TopicPartition(), TopicID: change.Topic.ID, ControllerEpoch: epoch, State: p,
			Mirror: change.Topic.Mirror.ofReplica(change.Partition), UndeletedEpoch: change.Topic.UndeletedEpoch, DeletionMarkers: change.Topic.DeletionMarkers,
			IsNew: d.Before.Version() != 0 && (change.Before == nil || !change.Before.HasReplica(broker))}
		switch {
		case !p.HasReplica(broker) && (change.Before == nil || !change.Before.HasReplica(broker)):
			continue
		case !p.HasReplica(broker):
			c.State, c.LeaderEpoch, c.Delete = nil, p.LeaderEpoch, true
		}
		commands = append(commands, c)
	}
	return commands
}
