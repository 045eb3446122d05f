package brokerclient

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// OffsetSearch is a search for the first offset at or after a timestamp, in a partition that any broker may lead. If there
// is no such record, the result is the partition's end offset. Done is called once.
type OffsetSearch struct {
	Partition protocol.TopicPartition
	Timestamp int64 // in milliseconds, or one of the special timestamps of ListOffsets
	IsForLag  bool  // the leader need not prove that it leads
	Done      func(int64, error)
}

// OffsetSearcher runs offset searches. It combines searches for the same leader and timestamp into one request.
type OffsetSearcher struct {
	p      *Pool
	remote *Sender[OffsetSearch]
}

// NewOffsetSearcher returns a searcher.
func NewOffsetSearcher(p *Pool) *OffsetSearcher {
	s := &OffsetSearcher{p: p}
	s.remote = NewSender(p, SenderOptions[OffsetSearch]{Request: offsetsRequest, OnResponse: s.completeSearches,
		Together: func(taken []OffsetSearch, next *OffsetSearch) bool {
			return taken[0].Timestamp == next.Timestamp && taken[0].IsForLag == next.IsForLag
		}})
	return s
}

// Close ends idle connections.
func (o *OffsetSearcher) Close() { o.remote.Close() }

// Search runs a search on this broker if it leads the partition, otherwise at the leader.
func (o *OffsetSearcher) Search(s OffsetSearch) {
	if p := o.p.Image().Partition(s.Partition); p != nil && p.Leader >= 0 && p.Leader != o.p.NodeID && o.p.IsClustered() {
		o.remote.AddForLeader(p.Leader, s.Partition, s)
		return
	}
	p := o.p.Replicas.Get(s.Partition.Topic, s.Partition.Partition)
	if p == nil {
		s.Done(0, protocol.ErrNotLeaderOrFollower)
		return
	}
	if s.Timestamp == log.TimestampEarliest || (s.IsForLag && p.IsCaughtUp()) {
		o.searchLog(p, s)
		return
	}
	o.p.Replicas.BeginConfirmation(p).Then(o.p.Ctx, func(confirmation *replication.Confirmation) {
		if err := confirmation.CheckEnd(p); err != nil {
			s.Done(0, err)
			return
		}
		o.searchLog(p, s)
	})
}

func (o *OffsetSearcher) searchLog(p *replication.Partition, s OffsetSearch) {
	l, _, err := p.Leader(-1)
	if err != nil {
		s.Done(0, err)
		return
	}
	found, err := l.OffsetForClient(s.Timestamp, log.UpToHighWatermark, l.Codecs(""))
	switch _, isPending := errors.AsType[*log.PendingError](err); {
	case isPending:
		go func() {
			if log.AwaitPending(o.p.Ctx, err) {
				o.Search(s)
			} else {
				s.Done(0, err)
			}
		}()
	case err != nil:
		s.Done(0, err)
	case found.Offset < 0:
		s.Done(l.HighWatermark(), nil)
	default:
		s.Done(found.Offset, nil)
	}
}

func offsetsRequest(searches []OffsetSearch) kmsg.Request {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 7, -1
	at, asked := map[string]int{}, map[protocol.TopicPartition]struct{}{}
	for _, s := range searches {
		if _, again := asked[s.Partition]; again {
			continue
		}
		asked[s.Partition] = struct{}{}
		i, ok := at[s.Partition.Topic]
		if !ok {
			i = len(req.Topics)
			at[s.Partition.Topic] = i
			topic := kmsg.NewListOffsetsRequestTopic()
			topic.Topic = s.Partition.Topic
			req.Topics = append(req.Topics, topic)
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp, p.CurrentLeaderEpoch = s.Partition.Partition, s.Timestamp, -1
		if s.IsForLag {
			p.UnknownTags.Set(protocol.TagUnconfirmed, nil)
		}
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
	}
	return req
}

func (o *OffsetSearcher) completeSearches(searches []OffsetSearch, response kmsg.Response, err error) {
	type found struct {
		offset int64
		code   protocol.ErrorCode
	}
	offsets := map[protocol.TopicPartition]found{}
	if err == nil {
		for _, t := range response.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				offsets[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = found{p.Offset, protocol.ErrorCode(p.ErrorCode)}
			}
		}
	}
	for _, s := range searches {
		f, ok := offsets[s.Partition]
		switch {
		case err != nil:
			s.Done(0, protocol.ErrNetworkException)
		case !ok:
			s.Done(0, protocol.ErrUnknownServerError)
		case f.code != protocol.None:
			s.Done(0, f.code)
		case f.offset < 0: // no record has that timestamp or a later one
			s.Timestamp = log.TimestampLatest
			o.Search(s)
		default:
			s.Done(f.offset, nil)
		}
	}
}
