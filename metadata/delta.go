package metadata

import "github.com/barnabas-broker/barnabas/protocol"

// Delta is the difference between two images. It is immutable. Topics are in no particular order; the partitions of one
// topic are in ascending order.
//
// A topic that was deleted and created again under its name between the two images appears
// in both TopicsDeleted and TopicsCreated, with different ids: handle deletions first. So does an undeleted
// topic, with the same id.
type Delta struct {
	// Before and After are the two images. Before is an empty image in the first delta of
	// a subscriber.
	Before, After *Image

	TopicsCreated []*Topic // the topics as they are in the image After
	TopicsDeleted []*Topic // the topics as they were in the image Before
	// Partitions are the created and the changed ones, including those of created topics. Partitions of deleted topics
	// are not listed. An existing topic never loses partitions.
	Partitions []PartitionDelta

	// Configs are the resources whose keys changed. A deleted topic that had some is listed too, and so is a topic
	// with a new Cipher or MirrorState.
	Configs []ConfigResource
	// Brokers are the ids of brokers that were registered, changed or removed, ascending.
	Brokers []int32

	Quotas           []QuotaEntity   // entities whose quotas changed
	ScramCredentials []ScramDeletion // user and mechanism of credentials that were changed or removed
	ACLsAdded        []*ACL
	ACLsRemoved      []*ACL
	DelegationTokens []string // ids of tokens that were changed or removed
	Features         bool     // finalized features changed
	Controller       bool     // controller id or epoch changed
}

// PartitionDelta is one partition that was created or changed.
type PartitionDelta struct {
	Topic     *Topic // the topic as it is in the new image
	Partition int32
	Before    *Partition // nil if the partition is new
	After     *Partition
}

// TopicPartition returns topic name and partition number.
func (d PartitionDelta) TopicPartition() protocol.TopicPartition {
	return protocol.TopicPartition{Topic: d.Topic.Name, Partition: d.Partition}
}

// LeaderChanged reports whether the partition is new, or its leader or leader epoch has changed.
func (d PartitionDelta) LeaderChanged() bool {
	return d.Before == nil || d.Before.Leader != d.After.Leader || d.Before.LeaderEpoch != d.After.LeaderEpoch
}

// WithSecurityOf returns the same change, made to another image. That image may differ from d.Before only in its security data: ACLs,
// SCRAM credentials, quotas and delegation tokens. The delta itself must change none of these, and no secret may be sealed.
func (d *Delta) WithSecurityOf(before *Image) *Delta {
	after := *d.After
	after.acls = before.acls
	after.scram = before.scram
	after.quotas = before.quotas
	after.tokens = before.tokens
	after.size[AccessShare] = before.size[AccessShare]
	after.size[TokensShare] = before.size[TokensShare]
	after.version = max(after.version, before.version+1)
	moved := *d
	moved.Before, moved.After = before, &after
	return &moved
}
