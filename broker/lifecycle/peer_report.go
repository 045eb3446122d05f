package lifecycle

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A broker that is cut off from ZooKeeper goes on serving the partitions of which it is the only in-sync replica, because no other
// broker can take them over. But two things can happen in that time. Their topic can be deleted, and a new topic can get its name. Or
// a copy of this broker can register with its id. In both cases a producer with old metadata would go on writing here, and consumers
// would never get its acknowledged records. So a broker that knows that it is fenced asks another broker, and stops serving what the
// cluster has replaced.
//
// This is safe only on ZooKeeper. There the controller sends its metadata to all brokers even during an outage, so a broker that lags
// behind corrects its report within moments. On the embedded store it would lag for as long as the quorum is lost, and we would stop
// serving a new topic that it has not heard of.

// peerReport is what another broker has said that no longer lists this one. A report never changes.
type peerReport struct {
	informant int32
	// isDisplaced is true if the informant has this broker's id at another address.
	isDisplaced bool
	// deleted has, by name, the ids of our topics that the informant no longer has.
	deleted map[string]protocol.UUID
}

// IsReplaced reports whether another broker has said that a topic was deleted, or that another process serves under this broker's id,
// although this broker's metadata does not show that. It takes no lock.
func (n *Node) IsReplaced(topic string) bool {
	report := n.peerReport.Load()
	if report == nil {
		return false
	}
	id, isDeleted := report.deleted[topic]
	if isDeleted {
		ours := n.Image().Topic(topic)
		isDeleted = ours != nil && ours.ID == id
	}
	return isDeleted || report.isDisplaced
}

// renewPeerReport follows a survey, and asks a broker that has not listed this one. If there is none, it asks the last informant again,
// which may have caught up since. If the question fails, the last report stays. Only watchStanding calls this.
func (n *Node) renewPeerReport(ctx context.Context, s survey) {
	last, informant := n.peerReport.Load(), s.informant
	if !n.IsDirected() || (s.fencing == 0 && last == nil) {
		return
	}
	if s.fencing == 0 {
		informant = last.informant
	}
	image := n.Image()
	asked := []kmsg.MetadataRequestTopic{} // nil would ask for all topics
	for topic := range image.Topics() {
		if slices.ContainsFunc(topic.Partitions, func(p *metadata.Partition) bool { return p.Leader == n.NodeID && len(p.ISR) == 1 }) {
			asked = append(asked, kmsg.MetadataRequestTopic{Topic: &topic.Name})
		}
	}
	resp, err := n.metadataOf(ctx, informant, asked)
	if err != nil {
		return
	}
	isListed, isDisplaced := n.findSelf(resp)
	if isListed {
		n.peerReport.Store(nil)
		return
	}
	report := &peerReport{informant: informant, isDisplaced: isDisplaced, deleted: map[string]protocol.UUID{}}
	for i := range resp.Topics {
		theirs := &resp.Topics[i]
		if theirs.Topic == nil {
			continue
		}
		if ours := image.Topic(*theirs.Topic); ours != nil && showsDeletion(theirs, ours) {
			report.deleted[ours.Name] = ours.ID
		}
	}
	n.peerReport.Store(report)
	last = cmp.Or(last, &peerReport{})
	if isDisplaced && !last.isDisplaced {
		n.Logger.Error("another broker reports this broker's id at another address, so this broker stops serving; stop the process that is the copy")
	}
	if len(report.deleted) > len(last.deleted) {
		n.Logger.Warn("topics were deleted while this broker is cut off from ZooKeeper, and are no longer served", "topics", len(report.deleted))
	}
}

// findSelf reports whether the metadata of another broker lists this broker, or has its id at an address that is not this broker's.
// The second happens only on ZooKeeper, where any process can register with an id that has no znode.
func (n *Node) findSelf(resp *kmsg.MetadataResponse) (isListed, isDisplaced bool) {
	i := slices.IndexFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == n.NodeID })
	if i < 0 {
		return false, false
	}
	listed, self := resp.Brokers[i], n.Image().Broker(n.NodeID)
	if !n.IsDirected() || self == nil {
		return true, false
	}
	isListed = slices.ContainsFunc(self.Endpoints, func(e metadata.Endpoint) bool { return e.Host == listed.Host && e.Port == listed.Port })
	return isListed, !isListed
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
