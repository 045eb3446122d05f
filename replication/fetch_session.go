package replication

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FetchSession is the client's side of an incremental fetch session (KIP-227): a request names only the partitions
// whose state has changed since the last one. Followers and mirrors use it. It does no I/O, and is not safe for concurrent use.
//
// Call [FetchSession.Restart] before the first request. For each request, call BeginRequest, then Set for each partition that may
// have changed, and finally HandleResponse. If IsNew reports true, call Restart before BeginRequest, and call Set for all
// partitions.
type FetchSession struct {
	id    int32
	epoch int32 // session epoch of the next request; 0 starts a new session
	// usesIDs is true if requests identify topics by id. They do so unless a topic has no id or the leader does not
	// support ids.
	usesIDs bool
	known   map[FetchKey]FetchState // the state last sent to the leader for each partition in the session

	request *kmsg.FetchRequest // the last request; its memory is reused
}

// FetchKey identifies a partition in a session: by topic id, or by topic name if the session does not use ids.
type FetchKey struct {
	Topic     string
	TopicID   protocol.UUID
	Partition int32
}

func (s *FetchSession) keyOf(p *Partition) FetchKey {
	if s.usesIDs {
		return FetchKey{TopicID: p.TopicID, Partition: p.Partition}
	}
	return FetchKey{Topic: p.Topic, Partition: p.Partition}
}

// FetchState holds the values that a fetch request sends for one partition.
type FetchState struct {
	LeaderEpoch    int32
	Offset         int64
	LastEpoch      int32 // leader epoch of the last record before Offset; -1 if unknown
	LogStartOffset int64 // -1 unless the client is a follower
	MaxBytes       int32
	Topic          string
	TopicID        protocol.UUID
	IsNotFetched   bool // the partition must be removed from the session, or stay out of it
}

// The Fetch versions that followers send. Version 12 is the last that identifies topics by name. The replica state field
// needs version 15 or later.
const (
	fetchVersion        = 17
	fetchVersionByNames = 12
)

// IsNew reports whether the next request begins a session, and must name every partition.
func (s *FetchSession) IsNew() bool { return s.epoch == 0 }

// Restart starts a new session with the next request. The leader closes the old one.
func (s *FetchSession) Restart(usesIDs bool) {
	s.epoch, s.usesIDs, s.known = 0, usesIDs, map[FetchKey]FetchState{}
}

// Sent returns the state that the leader has for a partition. It reports false if the partition is not in the session.
func (s *FetchSession) Sent(key FetchKey) (FetchState, bool) {
	state, isInSession := s.known[key]
	return state, isInSession
}

// BeginRequest returns the next request, which [FetchSession.Set] fills. It is valid until the next call.
func (s *FetchSession) BeginRequest() *kmsg.FetchRequest {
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

// Set adds the state of a partition to the request, if it differs from what the leader knows. The request is smallest if the
// partitions of one topic are set consecutively.
func (s *FetchSession) Set(key FetchKey, state FetchState) {
	known, inSession := s.known[key]
	switch {
	case state.IsNotFetched && !inSession, inSession && known == state:
	case state.IsNotFetched:
		delete(s.known, key)
		topic := s.forgottenTopic(state)
		topic.Partitions = append(topic.Partitions, key.Partition)
	default:
		s.known[key] = state
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch, p.FetchOffset = key.Partition, state.LeaderEpoch, state.Offset
		p.LastFetchedEpoch, p.LogStartOffset, p.PartitionMaxBytes = state.LastEpoch, state.LogStartOffset, state.MaxBytes
		topic := s.fetchedTopic(state)
		topic.Partitions = append(topic.Partitions, p)
	}
}

// fetchedTopic returns the topic entry of the request to which a partition is added: the last entry if it has the same topic, and
// otherwise a new entry.
func (s *FetchSession) fetchedTopic(state FetchState) *kmsg.FetchRequestTopic {
	topics := s.request.Topics
	if n := len(topics); n > 0 && topics[n-1].TopicID == state.TopicID && topics[n-1].Topic == state.Topic {
		return &topics[n-1]
	}
	s.request.Topics = slices.Grow(topics, 1)[:len(topics)+1]
	topic := &s.request.Topics[len(topics)]
	topic.Topic, topic.TopicID, topic.Partitions = state.Topic, state.TopicID, topic.Partitions[:0]
	return topic
}

// forgottenTopic is like fetchedTopic, for a partition that leaves the session.
func (s *FetchSession) forgottenTopic(state FetchState) *kmsg.FetchRequestForgottenTopic {
	topics := s.request.ForgottenTopics
	if n := len(topics); n == 0 || topics[n-1].TopicID != state.TopicID || topics[n-1].Topic != state.Topic {
		topics = append(topics, kmsg.FetchRequestForgottenTopic{Topic: state.Topic, TopicID: state.TopicID})
	}
	s.request.ForgottenTopics = topics
	return &topics[len(topics)-1]
}

// resendPartition makes the next fetch include a partition that got an error, even if its state has not changed. Otherwise the
// leader might keep skipping the partition.
func (s *FetchSession) resendPartition(key FetchKey) {
	if state, ok := s.known[key]; ok {
		state.Offset = -1
		s.known[key] = state
	}
}

// HandleResponse updates the session id and epoch from a response. If the response has a top-level error instead of partitions,
// isServed is false, and the next request begins a new session. err is then that top-level error. But if the error only says that the
// leader has ended the session, err is nil.
func (s *FetchSession) HandleResponse(r *kmsg.FetchResponse) (isServed bool, err error) {
	switch code := protocol.ErrorCode(r.ErrorCode); code {
	case protocol.None:
	case protocol.ErrFetchSessionIDNotFound:
		s.id, s.epoch = 0, 0
		return false, nil
	case protocol.ErrInvalidFetchSessionEpoch:
		s.epoch = 0
		return false, nil
	default:
		s.epoch = 0
		return false, code
	}
	s.id = r.SessionID
	if s.id == 0 { // the leader has no room for a session
		s.epoch = 0
	} else {
		s.epoch = max(1, s.epoch+1) // 2147483647 is followed by 1
	}
	return true, nil
}
