package replication

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// followSession is the follower's side of an incremental fetch session (KIP-227): a request names only the partitions
// whose state has changed since the last one. It does no I/O.
type followSession struct {
	id    int32
	epoch int32 // session epoch of the next request; 0 starts a new session
	// usesIDs is true if requests identify topics by id. They do so unless a topic has no id or the leader does not
	// support ids.
	usesIDs bool
	known   map[followKey]fetchState // the state last sent to the leader for each partition in the session

	request *kmsg.FetchRequest // the last one; its memory is reused
}

// followKey identifies a partition in a session: by topic id, or by topic name if the session does not use ids.
type followKey struct {
	name      string
	id        protocol.UUID
	partition int32
}

func (s *followSession) keyOf(p *Partition) followKey {
	if s.usesIDs {
		return followKey{id: p.TopicID, partition: p.Partition}
	}
	return followKey{name: p.Topic, partition: p.Partition}
}

// fetchState holds the values that a fetch request sends for one partition.
type fetchState struct {
	leaderEpoch  int32
	offset       int64
	lastEpoch    int32 // leader epoch of the last record before offset; -1 if unknown
	logStart     int64
	maxBytes     int32
	topic        string
	topicID      protocol.UUID
	isNotFetched bool // the partition is to leave the session
}

// The Fetch versions that followers send. Version 12 is the last that identifies topics by name. The replica state field
// needs version 15 or later.
const (
	fetchVersion        = 17
	fetchVersionByNames = 12
)

// isNew reports whether the next request begins a session, and must name every partition.
func (s *followSession) isNew() bool { return s.epoch == 0 }

// restart starts a new session with the next request. The leader closes the old one.
func (s *followSession) restart(usesIDs bool) {
	s.epoch, s.usesIDs, s.known = 0, usesIDs, map[followKey]fetchState{}
}

// beginRequest returns the next request, which addState fills. It is valid until the next call.
func (s *followSession) beginRequest() *kmsg.FetchRequest {
	if s.request == nil {
		s.request = new(kmsg.FetchRequest)
	}
	r := s.request
	*r = kmsg.FetchRequest{Topics: r.Topics[:0]}
	r.Default()
	r.Version = fetchVersion
	if !s.usesIDs {
		r.Version = fetchVersionByNames
	}
	r.SessionID, r.SessionEpoch = s.id, s.epoch
	return r
}

// addState adds the state of a partition to the request, if it differs from what the leader knows.
func (s *followSession) addState(key followKey, state fetchState) {
	known, inSession := s.known[key]
	switch {
	case state.isNotFetched && !inSession, inSession && known == state:
	case state.isNotFetched:
		delete(s.known, key)
		topic := s.forgottenTopic(state)
		topic.Partitions = append(topic.Partitions, key.partition)
	default:
		s.known[key] = state
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch, p.FetchOffset = key.partition, state.leaderEpoch, state.offset
		p.LastFetchedEpoch, p.LogStartOffset, p.PartitionMaxBytes = state.lastEpoch, state.logStart, state.maxBytes
		topic := s.fetchedTopic(state)
		topic.Partitions = append(topic.Partitions, p)
	}
}

// fetchedTopic returns the entry of the request to which a partition is added. The partitions of a topic come in a row.
func (s *followSession) fetchedTopic(state fetchState) *kmsg.FetchRequestTopic {
	topics := s.request.Topics
	if n := len(topics); n > 0 && topics[n-1].TopicID == state.topicID && topics[n-1].Topic == state.topic {
		return &topics[n-1]
	}
	s.request.Topics = slices.Grow(topics, 1)[:len(topics)+1]
	topic := &s.request.Topics[len(topics)]
	topic.Topic, topic.TopicID, topic.Partitions = state.topic, state.topicID, topic.Partitions[:0]
	return topic
}

// forgottenTopic is fetchedTopic for a partition that leaves the session.
func (s *followSession) forgottenTopic(state fetchState) *kmsg.FetchRequestForgottenTopic {
	topics := s.request.ForgottenTopics
	if n := len(topics); n == 0 || topics[n-1].TopicID != state.topicID || topics[n-1].Topic != state.topic {
		topics = append(topics, kmsg.FetchRequestForgottenTopic{Topic: state.topic, TopicID: state.topicID})
	}
	s.request.ForgottenTopics = topics
	return &topics[len(topics)-1]
}

// resendPartition makes the next fetch include a partition that got an error, even if its state has not changed. Otherwise the
// leader might keep skipping the partition.
func (s *followSession) resendPartition(key followKey) {
	if state, ok := s.known[key]; ok {
		state.offset = -1
		s.known[key] = state
	}
}

// handleResponse processes a response. It reports false if the leader has ended the session; the next request then begins
// another.
func (s *followSession) handleResponse(r *kmsg.FetchResponse) bool {
	if r.ErrorCode != 0 {
		if protocol.ErrorCode(r.ErrorCode) == protocol.ErrFetchSessionIDNotFound {
			s.id = 0
		}
		s.epoch = 0
		return false
	}
	if r.SessionID == 0 { // the leader has no room for a session
		s.id, s.epoch = 0, 0
		return true
	}
	s.id = r.SessionID
	s.epoch++
	if s.epoch <= 0 {
		s.epoch = 1
	}
	return true
}
