package zkstore

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// markerNode is the content of the marker of a deletion. Apache Kafka leaves that znode empty, and does not read it.
type markerNode struct {
	// RemovedBrokers have been removed from the cluster, so that no controller waits for them any more.
	RemovedBrokers []int32 `json:"removed_brokers"`
}

func markerPath(topic string) string { return deleteTopicsPath + "/" + topic }

// publishAwaitedBrokers updates what ZooKeeperStatus says about the deletions. The caller must hold mu, and calls it after each
// change of a deletedTopic.waitsFor.
func (s *Store) publishAwaitedBrokers() {
	awaited := map[int32]metadata.AwaitedBroker{}
	for _, name := range slices.Sorted(maps.Keys(s.deletions)) {
		d := s.deletions[name]
		for _, id := range d.waitsFor {
			b := awaited[id]
			b.Topics = append(b.Topics, name)
			if b.Since.IsZero() || d.began.Before(b.Since) {
				b.Since = d.began
			}
			awaited[id] = b
		}
	}
	s.awaitedBrokers.Store(&awaited)
}

// rejectCreation returns the error for a new topic that has the name of this one. The first sentence is Apache Kafka's. The
// caller must hold Store.mu.
func (d *deletedTopic) rejectCreation(image *metadata.Image) error {
	text := fmt.Sprintf("Topic '%s' is marked for deletion.", d.topic.Name)
	for _, id := range slices.Sorted(slices.Values(d.waitsFor)) {
		text += fmt.Sprintf(" The deletion waits for broker %d", id)
		if image.Broker(id) == nil {
			text += fmt.Sprintf(", which is down: start it, or run `barnabas cluster remove %d --execute` if it will not return", id)
		}
		text += "."
	}
	return &protocol.Error{Code: protocol.ErrTopicAlreadyExists, Message: text}
}

// stopWaitingFor lets the deletions go on without a broker, and reports whether any has waited for it. The caller must hold mu.
//
// A deletion may still wait for other brokers, and the next controller would then wait for all replicas again. So the removal is
// first written into the markers.
//
// The broker keeps its logs. If it returns after all, their topic id keeps it from serving them: a start sets them aside, and
// so does a broker that was only cut off; see hasMissedDeletion.
func (s *Store) stopWaitingFor(broker int32) (hasWaited bool, err error) {
	var waiting []*deletedTopic
	for _, d := range s.deletions {
		if slices.Contains(d.waitsFor, broker) {
			waiting = append(waiting, d)
		}
	}
	if len(waiting) == 0 {
		return false, nil
	}
	fence := s.fence()
	err = parallel(len(waiting), func(i int) error {
		path := markerPath(waiting[i].topic.Name)
		marker, stat, err := s.readMarker(path)
		if err != nil || stat == nil { // without a marker, no other controller resumes the deletion
			return err
		}
		marker.RemovedBrokers = append(marker.RemovedBrokers, broker)
		_, err = s.session.commit(fence, []step{{&zk.SetDataRequest{Path: path, Data: encode(&marker), Version: -1}}})
		return err
	})
	if err != nil {
		return true, err
	}
	for _, d := range waiting {
		d.stopWaitingFor(broker)
	}
	s.logger.Warn("deletions of topics no longer wait for a removed broker, which keeps their records on its disks", "broker", broker, "topics", len(waiting))
	s.publishAwaitedBrokers()
	s.wakeRemoval()
	return true, nil
}

// stopWaitingFor takes brokers out of waitsFor. The caller must hold Store.mu.
func (d *deletedTopic) stopWaitingFor(brokers ...int32) {
	d.waitsFor = slices.DeleteFunc(d.waitsFor, func(id int32) bool { return slices.Contains(brokers, id) })
}

// readMarker reads the marker of a deletion. A tool may have written anything into it, so other content counts as none.
func (s *Store) readMarker(path string) (marker markerNode, stat *zk.Stat, err error) {
	data, stat, err := s.session.peek(path)
	if err == nil && decode(path, data, &marker) != nil {
		marker = markerNode{}
	}
	return marker, stat, err
}

// stopsWithoutController reports whether a broker that is not the controller executes a command that follows from its own image.
// It then stops the replica, and keeps the log. The controller sends all other commands.
//
// mayBeReplaced is true if the broker has lost its session, and has not got its roles since.
func stopsWithoutController(c metadata.ReplicaCommand, image *metadata.Image, broker int32, mayBeReplaced bool) bool {
	switch {
	case c.State != nil:
		return false
	case !c.TopicDeleted:
		// The replica was moved away. If the controller fails before it has stopped the replica, the next controller does not
		// know about it, and it would remain a leader.
		return true
	case mayBeReplaced:
		// The broker may have been removed while it was cut off. No controller then stops the replica, and it would serve its
		// old records to the clients of a new topic with the same name.
		return true
	}
	// If the broker still has this partition, the topic may only have got another id, for example after an old tool has rewritten its
	// znode. The controller's command decides then.
	p := image.Partition(c.TopicPartition)
	return p == nil || !p.HasReplica(broker)
}

// readDeletionsWithoutUs returns the names of the topics whose deletions are under way, and no longer wait for this broker because an
// operator has removed it. The broker treats these topics as gone although their znodes still exist. No controller will tell it to
// delete their logs, which would otherwise be in the way of a new topic with the same name.
func (s *Store) readDeletionsWithoutUs() (map[string]bool, error) {
	names, err := s.session.list(deleteTopicsPath)
	if errors.Is(err, zk.ErrNoAuth) {
		names, err = nil, nil
	}
	if err != nil {
		return nil, err
	}
	markers, err := s.readMarkers(names)
	if err != nil {
		return nil, err
	}
	deleted := map[string]bool{}
	for i, name := range names {
		if slices.Contains(markers[i].RemovedBrokers, s.opts.NodeID) {
			deleted[name] = true
		}
	}
	return deleted, nil
}

// readMarkers reads the markers of the named topics, in the same order.
func (s *Store) readMarkers(names []string) ([]markerNode, error) {
	markers := make([]markerNode, len(names))
	err := parallel(len(names), func(i int) (err error) {
		markers[i], _, err = s.readMarker(markerPath(names[i]))
		if errors.Is(err, zk.ErrNoAuth) { // the name alone requests the deletion
			return nil
		}
		return err
	})
	return markers, err
}

// hasMissedDeletion reports whether a command stops the replica of a topic that was deleted while this broker had no session. The
// broker then sets the log aside, as a start does. image is the one that the command follows from. The caller must hold mu.
//
// That needs a proof: the marker of the deletion, or a new topic with the same name on other brokers. A missing znode is none. An
// operator may have deleted it by mistake, and may put it back. The broker would then lead the partition with an empty log.
func (s *Store) hasMissedDeletion(c metadata.ReplicaCommand, image *metadata.Image) bool {
	isFirstRead := s.deletedWithoutUs != nil
	if !isFirstRead || !c.TopicDeleted {
		return false
	}
	successor := image.Partition(c.TopicPartition)
	return s.deletedWithoutUs[c.Topic] || (successor != nil && !successor.HasReplica(s.opts.NodeID))
}
