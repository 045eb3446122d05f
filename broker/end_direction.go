package broker

import (
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// EndDirection makes a broker that leaves ZooKeeper derive the roles of its replicas from the metadata, from the next change on.
// It must be called after the last command and the last image of the old store, and before the first image of the new one. The
// broker keeps its registration, which has this epoch.
func (b *Broker) EndDirection(brokerEpoch int64) {
	_ = b.updates.wait(b.Ctx) // it fails only if the broker stops
	b.node.EndDirection(brokerEpoch)
	b.mustReconcile.Store(true)
}

// reconcileReplicas applies the first image after EndDirection. The last controller sent roles and metadata in separate requests,
// and may have been deposed before either arrived. So the delta does not say what the replicas lack, and each gets its whole state.
// No log is deleted here.
func (b *Broker) reconcileReplicas(d *metadata.Delta, image *metadata.Image) {
	changes := d.ReplicaCommands(b.NodeID) // only these know which replicas are new, and which can be undeleted
	for i := range changes {
		changes[i].Delete = changes[i].KeepsFiles
	}
	b.applyControllerCommands(image, changes)

	all := metadata.Diff(metadata.EmptyImage(), image).ReplicaCommands(b.NodeID)
	for p := range b.Replicas.All() {
		if known := image.Partition(p.TopicPartition); known == nil || !known.HasReplica(b.NodeID) {
			all = append(all, metadata.ReplicaCommand{TopicPartition: p.TopicPartition, TopicID: p.TopicID,
				ControllerEpoch: image.ControllerEpoch(), LeaderEpoch: -1})
		}
	}
	b.applyControllerCommands(image, all)
	b.node.SetAsideStrays(image)
}

// ReplicaWithoutRole returns a partition for which this broker has accepted no command from the controller, if there is one. The
// controller may then not have noticed the broker's restart, and the broker may be in an ISR although it has lost records.
func (b *Broker) ReplicaWithoutRole() (_ protocol.TopicPartition, found bool) {
	for t := range b.Image().Topics() {
		for i, p := range t.Partitions {
			hosted := b.Replicas.Get(t.Name, int32(i))
			if p.HasReplica(b.NodeID) && (hosted == nil || hosted.TopicID != t.ID) {
				return protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}, true
			}
		}
	}
	return protocol.TopicPartition{}, false
}
