package zkstore

import (
	"context"
	"errors"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// createTopicsWithoutController creates topics that this broker needs, without the controller. It writes settings and assignments to
// ZooKeeper, as Apache Kafka's brokers do, and the controller brings the partitions online. createTopicsWithoutController returns once this
// broker knows the leaders of those partitions.
func (s *Store) createTopicsWithoutController(ctx context.Context, in metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	var results []metadata.CreateTopicResult
	var assigned []*metadata.Topic
	err := s.withLock(ctx, func() (err error) {
		results, assigned, err = s.writeAssignments(in)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, topic := range assigned {
		if err := s.waitForLeaders(ctx, topic.Name, len(topic.Partitions)); err != nil {
			return nil, err
		}
	}
	return results, nil
}

// writeAssignments writes the znodes of new topics, and returns the topics that the controller will bring online. The caller
// must hold mu.
func (s *Store) writeAssignments(in metadata.CreateTopics) (results []metadata.CreateTopicResult, assigned []*metadata.Topic, err error) {
	if err := s.catchUp(); err != nil {
		return nil, nil, err
	}
	image := s.Image()
	records, results := s.controller.CreateTopics(image, in)
	draft := metadata.NewDraft(image)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			return nil, nil, err
		}
	}
	_, delta := draft.Finish(image.Version() + 1)
	rejected := map[string]error{}
	for _, topic := range delta.TopicsCreated {
		t := &transaction{store: s}
		t.writeNewTopics(delta.After, []*metadata.Topic{topic})
		var lasting *rejectedError
		switch err := t.commit(); {
		case err == nil:
			assigned = append(assigned, topic)
		case errors.Is(err, zk.ErrNodeExists):
			rejected[topic.Name] = protocol.ErrTopicAlreadyExists
			// The topic exists and is not being deleted, so another broker created it first.
			if _, mark, err := s.session.get(markerPath(topic.Name)); err == nil && mark == nil {
				assigned = append(assigned, topic)
			}
		case errors.As(err, &lasting):
			rejected[topic.Name] = lasting.reason
		default:
			s.logger.Warn("a topic cannot be created in ZooKeeper", "topic", topic.Name, "err", err)
			rejected[topic.Name] = protocol.ErrRequestTimedOut
		}
	}
	for i := range results {
		if err := rejected[results[i].Name]; err != nil {
			results[i].Err = err
		}
	}
	return results, assigned, nil
}

// waitForLeaders waits until the image contains the named topic and the given number of its partitions have a leader.
func (s *Store) waitForLeaders(ctx context.Context, name string, partitions int) error {
	for {
		leaders := 0
		if t := s.Image().Topic(name); t != nil {
			for _, p := range t.Partitions {
				if p.Leader >= 0 {
					leaders++
				}
			}
		}
		if leaders >= partitions {
			return nil
		}
		select {
		case <-ctx.Done():
			return protocol.ErrRequestTimedOut
		case <-time.After(10 * time.Millisecond):
		}
	}
}
