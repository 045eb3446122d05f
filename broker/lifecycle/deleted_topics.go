package lifecycle

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A broker that is cut off from the metadata goes on serving the partitions of which it is the only in-sync replica, because no other
// broker can take them over. But their topic can be deleted in that time, and a new topic can get its name. A producer with old
// metadata would then go on writing here, and its acknowledged records would never arrive in the new topic. So a broker that knows
// that it is fenced asks another broker about these topics, and stops serving those that are gone.

// IsTopicDeleted reports whether another broker has said that a topic no longer exists, although this broker's metadata still has it.
// It takes no lock.
func (n *Node) IsTopicDeleted(name string) bool {
	deleted := n.deletedTopics.Load()
	if deleted == nil {
		return false
	}
	id, isListed := (*deleted)[name]
	if !isListed {
		return false
	}
	topic := n.Image().Topic(name)
	return topic != nil && topic.ID == id
}

// findDeletedTopics asks a broker that no longer lists this one for the topics that this one leads alone. That broker has applied the
// fencing, so its metadata is newer than ours, and a topic that it lacks has been deleted. Only watchStanding calls this.
func (n *Node) findDeletedTopics(ctx context.Context, informant int32) {
	image := n.Image()
	var asked []kmsg.MetadataRequestTopic
	for topic := range image.Topics() {
		leadsAlone := slices.ContainsFunc(topic.Partitions, func(p *metadata.Partition) bool { return p.Leader == n.NodeID && len(p.ISR) == 1 })
		if leadsAlone && !n.IsTopicDeleted(topic.Name) {
			asked = append(asked, kmsg.MetadataRequestTopic{Topic: &topic.Name})
		}
	}
	if len(asked) == 0 {
		return
	}
	resp, err := n.metadataOf(ctx, informant, asked)
	// If the other broker lists this one again, nothing says any more that its metadata is the newer one.
	if err != nil || slices.ContainsFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == n.NodeID }) {
		return // the next survey asks again
	}
	deleted := map[string]protocol.UUID{}
	if known := n.deletedTopics.Load(); known != nil {
		maps.Copy(deleted, *known)
	}
	for i := range resp.Topics {
		theirs := &resp.Topics[i]
		if theirs.Topic == nil {
			continue
		}
		if ours := image.Topic(*theirs.Topic); ours != nil && showsDeletion(theirs, ours) {
			n.Logger.Warn("a topic was deleted while this broker is cut off from the metadata, and is no longer served", "topic", ours.Name)
			deleted[ours.Name] = ours.ID
		}
	}
	n.deletedTopics.Store(&deleted)
}

// showsDeletion reports whether newer metadata lacks our topic, or has another topic under its name. Other errors, such as a missing
// permission, say nothing. Neither does a missing id: Apache Kafka has topic ids only from version 2.8.
func showsDeletion(theirs *kmsg.MetadataResponseTopic, ours *metadata.Topic) bool {
	if protocol.ErrorCode(theirs.ErrorCode) == protocol.ErrUnknownTopicOrPartition {
		return true
	}
	theirID, ourID := protocol.UUID(theirs.TopicID), ours.GivenID()
	return !theirID.IsZero() && !ourID.IsZero() && theirID != ourID
}
