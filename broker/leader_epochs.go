package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// leaderEpochs implements [coordinator.Leaders]. It asks other brokers with OffsetForLeaderEpoch, which Apache Kafka serves too.
type leaderEpochs struct {
	b      *Broker
	clean  cleanEpochs
	remote *brokerclient.Sender[epochSearch]
}

type epochSearch struct {
	coordinator.EpochQuery
	done func(int64, error)
}

func newLeaderEpochs(b *Broker) *leaderEpochs {
	e := &leaderEpochs{b: b, clean: cleanEpochs{ranges: map[protocol.TopicPartition]epochRange{}}}
	e.remote = brokerclient.NewSender(b.peers, brokerclient.SenderOptions[epochSearch]{Request: e.request, OnResponse: completeEpochSearches,
		// A response does not repeat the question, so a request has only one for each partition.
		Together: func(taken []epochSearch, next *epochSearch) bool {
			return !slices.ContainsFunc(taken, func(s epochSearch) bool {
				return s.Partition == next.Partition && s.Topic == next.Topic && s.EpochQuery != next.EpochQuery
			})
		}})
	return e
}

// Stamp implements [coordinator.Leaders].
func (e *leaderEpochs) Stamp(tp protocol.TopicPartition, offset int64) (_ coordinator.Stamp, isCompared bool) {
	epoch := e.LeaderEpoch(tp)
	if epoch < 0 || e.b.durabilityOf(e.b.Image(), tp.Topic) == log.DurableOn {
		return 0, true
	}
	p := e.b.Replicas.Get(tp.Topic, tp.Partition)
	if p == nil {
		return coordinator.StampOf(epoch), false
	}
	l, role, err := p.Leader(-1)
	switch {
	case err != nil:
		return coordinator.StampOf(max(epoch, role.LeaderEpoch)), false
	case offset > l.LogEndOffset():
		return 0, true
	}
	return coordinator.StampOf(role.LeaderEpoch), true
}

// LeaderEpoch implements [coordinator.Leaders].
func (e *leaderEpochs) LeaderEpoch(tp protocol.TopicPartition) int32 {
	image := e.b.Image()
	p := image.Partition(tp)
	if p == nil {
		return -1
	}
	if mirror := image.Topic(tp.Topic).Mirror; mirror != nil && !mirror.IsOpened() {
		return -1
	}
	return p.LeaderEpoch
}

// IsIntact implements [coordinator.Leaders].
func (e *leaderEpochs) IsIntact(q coordinator.EpochQuery) bool {
	return e.clean.contains(q.TopicPartition, q.Stamp.LeaderEpoch(), q.LeaderEpoch)
}

// FindEpochEnd implements [coordinator.Leaders].
func (e *leaderEpochs) FindEpochEnd(q coordinator.EpochQuery, done func(int64, error)) {
	switch p := e.b.Image().Partition(q.TopicPartition); {
	case p == nil || p.Leader < 0:
		done(0, protocol.ErrLeaderNotAvailable)
	case p.Leader != e.b.NodeID && e.b.peers.IsClustered():
		e.remote.AddForLeader(p.Leader, q.TopicPartition, epochSearch{q, done})
	default:
		done(e.findLocally(q))
	}
}

func (e *leaderEpochs) findLocally(q coordinator.EpochQuery) (int64, error) {
	p, err := e.b.HostedPartition(q.Topic, q.Partition)
	if err != nil {
		return 0, err
	}
	l, _, err := p.Leader(q.LeaderEpoch)
	if err != nil {
		return 0, err
	}
	_, end := l.EndOffsetForEpoch(q.Stamp.LeaderEpoch())
	return end, nil
}

// request asks as a replica, so that the leader does not first prove that it leads. A group has read only committed records, and a
// replaced leader has those of the epochs before its own too.
func (e *leaderEpochs) request(searches []epochSearch) kmsg.Request {
	req := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: e.b.NodeID}
	at, asked := map[string]int{}, map[protocol.TopicPartition]bool{}
	for _, s := range searches {
		if asked[s.TopicPartition] {
			continue
		}
		asked[s.TopicPartition] = true
		i, ok := at[s.Topic]
		if !ok {
			i = len(req.Topics)
			at[s.Topic] = i
			req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: s.Topic})
		}
		req.Topics[i].Partitions = append(req.Topics[i].Partitions,
			kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: s.Partition, CurrentLeaderEpoch: s.LeaderEpoch, LeaderEpoch: s.Stamp.LeaderEpoch()})
	}
	return req
}

func completeEpochSearches(searches []epochSearch, response kmsg.Response, err error) {
	results := map[protocol.TopicPartition]kmsg.OffsetForLeaderEpochResponseTopicPartition{}
	if err == nil {
		for _, t := range response.(*kmsg.OffsetForLeaderEpochResponse).Topics {
			for _, p := range t.Partitions {
				results[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p
			}
		}
	}
	for _, s := range searches {
		switch result, ok := results[s.TopicPartition]; {
		case !ok:
			s.done(0, protocol.ErrNetworkException)
		case result.ErrorCode != 0:
			s.done(0, protocol.ErrorCode(result.ErrorCode))
		default:
			s.done(result.EndOffset, nil)
		}
	}
}
