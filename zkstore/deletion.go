package zkstore

import (
	"errors"
	"fmt"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
)

// deletedTopic is a topic that has been removed from the metadata. Its znodes stay until all other brokers have deleted their
// replicas of it. Otherwise a new topic with the same name would find the old logs.
//
// A deletion has three steps, and a new controller resumes it from the marker:
//
//  1. A marker znode is created under deleteTopicsPath, and the topic leaves the image.
//  2. Each other broker with a replica acknowledges the deletion, and leaves waitsFor.
//  3. The topic's znodes are removed, and the marker last.
type deletedTopic struct {
	topic    *metadata.Topic
	waitsFor []int32
}

// beginDeletion starts to track the deletion of a topic, and records which other brokers have replicas of it.
func (s *Store) beginDeletion(topic *metadata.Topic) {
	d := &deletedTopic{topic: topic}
	s.deletions[topic.Name] = d
	if s.opts.Dial == nil {
		return
	}
	seen := map[int32]bool{s.opts.NodeID: true}
	for _, p := range topic.Partitions {
		for _, id := range p.Replicas {
			if !seen[id] {
				seen[id] = true
				d.waitsFor = append(d.waitsFor, id)
			}
		}
	}
}

// removeAcknowledgedDeletions removes the znodes of each deleted topic whose replicas all other brokers have deleted.
func (s *Store) removeAcknowledgedDeletions() (err error) {
	for name, d := range s.deletions {
		if len(d.waitsFor) == 0 {
			err = errors.Join(err, s.removeDeletedTopicZnodes(name))
		}
	}
	return err
}

// removeDeletedTopicZnodes removes the znodes of a deleted topic. Until that succeeds, the topic stays in s.deletions, so that the store
// ignores its remaining znodes when it reads ZooKeeper.
func (s *Store) removeDeletedTopicZnodes(name string) error {
	if err := s.deleteTopic(name); err != nil {
		return fmt.Errorf("remove the znodes of the deleted topic %s: %w", name, err)
	}
	delete(s.deletions, name)
	return nil
}

// deleteMarkedTopics deletes the topics that a tool or an earlier controller has marked for deletion under deleteTopicsPath.
// It also retries the topics whose znodes could not be removed earlier.
func (s *Store) deleteMarkedTopics() error {
	names, err := s.session.children(deleteTopicsPath)
	if err != nil {
		return err
	}
	if s.opts.NoTopicDeletion {
		for _, name := range names {
			s.logger.Warn("An admin tool requested a topic deletion, but delete.topic.enable is false", "topic", name)
			err = errors.Join(err, s.deleteAsController(deleteTopicsPath+"/"+name))
		}
		return err
	}
	var records []metadata.Record
	for _, name := range names {
		if s.deletions[name] != nil {
			continue
		}
		t := s.Image().Topic(name)
		if t != nil {
			records = append(records, &metadata.RemoveTopicRecord{ID: t.ID})
		} else {
			t = &metadata.Topic{Name: name}
		}
		s.beginDeletion(t)
	}
	if err := s.apply(records); err != nil {
		return err
	}
	return errors.Join(err, s.removeAcknowledgedDeletions()) // also ends deletions whose marker znode was removed but the response lost
}

// deleteTopic removes a topic's znodes. The znode that marks the topic for deletion is removed last, so that an
// interrupted deletion is resumed.
func (s *Store) deleteTopic(name string) error {
	for _, path := range []string{topicsPath + "/" + name, configPath + "/topics/" + name, deleteTopicsPath + "/" + name} {
		if err := s.deleteTree(path); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) deleteTree(path string) error {
	names, err := s.session.children(path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := s.deleteTree(path + "/" + name); err != nil {
			return err
		}
	}
	err = (&transaction{store: s, operations: []any{&zk.DeleteRequest{Path: path, Version: -1}}}).commit()
	if errors.Is(err, zk.ErrNoNode) {
		return nil
	}
	return err
}
