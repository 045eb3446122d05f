package mirror

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	errIncomplete = errors.New("the source's response is incomplete")
	errCollected  = errors.New("the source has not been asked yet")
)

// sourceLogs resolves the questions of many partitions with few requests. The first question of a kind is asked for all
// partitions that are expected to ask it. It serves one response or one step, and is not safe for concurrent use.
//
// A copier asks as if it were alone. On a long link, a request for each of 200 partitions would take most of a minute.
type sourceLogs struct {
	ctx             context.Context
	source          *source
	tombstoneLifeMs func(topic string) (int64, error)

	expectedBounds map[protocol.TopicPartition]leader // not asked for yet
	starts, ends   map[protocol.TopicPartition]listedOffset
	boundsErr      error

	// collectsEpochs makes a new question about an epoch fail with errCollected, until sendCollectedQueries has asked it.
	collectsEpochs bool
	expectedEpochs map[string][]epochQuestion // by address; not asked for yet
	epochEnds      map[epochQuestion]epochEnd
}

// epochQuestion asks where a leader epoch ends.
type epochQuestion struct {
	protocol.TopicPartition
	leader leader
	epoch  int32
}

// epochEnd is the result of an epochQuestion: the source's newest epoch up to the asked one, and its end. Both are -1 if the
// source knows no such epoch.
type epochEnd struct {
	epoch  int32
	offset int64
	err    error
}

// expectBounds adds a partition to the next question for log start offsets and high watermarks.
func (s *sourceLogs) expectBounds(tp protocol.TopicPartition, at leader) {
	if s.expectedBounds == nil {
		s.expectedBounds = map[protocol.TopicPartition]leader{}
	}
	s.expectedBounds[tp] = at
}

// expectEpoch adds a question to the next request to its leader.
func (s *sourceLogs) expectEpoch(q epochQuestion) {
	if s.expectedEpochs == nil {
		s.expectedEpochs, s.epochEnds = map[string][]epochQuestion{}, map[epochQuestion]epochEnd{}
	}
	s.expectedEpochs[q.leader.address] = append(s.expectedEpochs[q.leader.address], q)
}

func (s *sourceLogs) of(tp protocol.TopicPartition, at leader) sourcePartition {
	return sourcePartition{all: s, tp: tp, leader: at}
}

// sourcePartition implements sourceLog.
type sourcePartition struct {
	all    *sourceLogs
	tp     protocol.TopicPartition
	leader leader
}

func (p sourcePartition) leaderEpoch() int32 { return p.leader.epoch }

func (p sourcePartition) tombstoneLifeMs() (int64, error) { return p.all.tombstoneLifeMs(p.tp.Topic) }

// bounds needs a call of expectBounds for the partition.
func (p sourcePartition) bounds() (start, highWatermark int64, err error) {
	s := p.all
	if leaders := s.expectedBounds; leaders != nil {
		s.expectedBounds = nil
		var startErr, endErr error
		s.starts, startErr = s.source.listOffsets(s.ctx, leaders, log.TimestampEarliest, readUncommitted)
		s.ends, endErr = s.source.listOffsets(s.ctx, leaders, log.TimestampLatest, readUncommitted)
		s.boundsErr = cmp.Or(startErr, endErr)
	}
	first, hasStart := s.starts[p.tp]
	last, hasEnd := s.ends[p.tp]
	if !hasStart || !hasEnd {
		return 0, 0, cmp.Or(s.boundsErr, errIncomplete)
	}
	return first.Offset, last.Offset, nil
}

func (p sourcePartition) endOfEpoch(epoch int32) (int32, int64, error) {
	s, q := p.all, epochQuestion{TopicPartition: p.tp, leader: p.leader, epoch: epoch}
	if _, isKnown := s.epochEnds[q]; !isKnown {
		s.expectEpoch(q)
		if s.collectsEpochs {
			return 0, 0, errCollected
		}
		s.askForEpochs(p.leader.address)
	}
	end := s.epochEnds[q]
	return end.epoch, end.offset, end.err
}

// sendCollectedQueries asks all leaders the collected questions, and reports whether there were any.
func (s *sourceLogs) sendCollectedQueries() bool {
	addresses := sortedKeys(s.expectedEpochs)
	for _, address := range addresses {
		s.askForEpochs(address)
	}
	return len(addresses) > 0
}

// askForEpochs asks one broker all that is expected of it. A request can have one question for each partition, so the
// last counts.
//
// Each asked question gets a response or an error, so none is asked twice, and the passes of step.planTruncations end.
func (s *sourceLogs) askForEpochs(address string) {
	questions := map[protocol.TopicPartition]epochQuestion{}
	for _, q := range s.expectedEpochs[address] {
		questions[q.TopicPartition] = q
	}
	delete(s.expectedEpochs, address)
	byTopic := map[string][]kmsg.OffsetForLeaderEpochRequestTopicPartition{}
	for _, q := range questions {
		byTopic[q.Topic] = append(byTopic[q.Topic], kmsg.OffsetForLeaderEpochRequestTopicPartition{
			Partition: q.Partition, CurrentLeaderEpoch: q.leader.epoch, LeaderEpoch: q.epoch})
	}
	req := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1}
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: topic, Partitions: partitions})
	}
	resp, err := ask[*kmsg.OffsetForLeaderEpochResponse](s.ctx, s.source, address, req)
	for _, q := range questions {
		s.epochEnds[q] = epochEnd{err: cmp.Or(err, errIncomplete)}
	}
	if err != nil {
		return
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if q, ok := questions[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}]; ok {
				s.epochEnds[q] = epochEnd{epoch: p.LeaderEpoch, offset: p.EndOffset, err: errorOf(p.ErrorCode)}
			}
		}
	}
}

// tombstoneLifeMs returns delete.retention.ms, or math.MaxInt64 if a topic with these settings is not compacted.
func tombstoneLifeMs(settings map[string]string) int64 {
	life, _ := strconv.ParseInt(strings.TrimSpace(settings["delete.retention.ms"]), 10, 64) // an unknown life counts as none
	if !strings.Contains(settings["cleanup.policy"], "compact") || life < 0 {
		return math.MaxInt64
	}
	return life
}
