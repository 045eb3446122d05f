package mirror

import (
	"context"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// leaderLog implements localLog. It is made for each use, because a move between directories replaces the log.
type leaderLog struct {
	*log.Log
	partition *replication.Partition
	epoch     int32
}

// leaderLogOf returns the log of a partition if this broker leads it in the leader epoch of t. The topic is then in the state of t.
func (s *Service) leaderLogOf(t *metadata.Topic, n int32) (*leaderLog, error) {
	p := s.Replicas.GetByID(t.ID, n)
	if p == nil {
		return nil, protocol.ErrNotLeaderOrFollower
	}
	plog, role, err := p.Leader(t.Partitions[n].LeaderEpoch)
	if err != nil {
		return nil, err
	}
	if plog.LocalStartOffset() < plog.LogEndOffset() && plog.LatestEpoch() < 0 { // the copier would take the log for an empty one
		return nil, errors.New("the log has records without leader epochs")
	}
	return &leaderLog{Log: plog, partition: p, epoch: role.LeaderEpoch}, plog.Err()
}

func (l *leaderLog) lastBatch() (protocol.RecordBatch, bool, error) {
	data, err := l.ReadLocal(l.LogEndOffset()-1, 1, log.UpToLogEnd, true)
	if err != nil {
		return protocol.RecordBatch{}, false, err
	}
	defer data.Region.Release()
	batch, err := data.Region.AppendOpened(nil)
	if err != nil {
		return protocol.RecordBatch{}, false, err
	}
	return firstBatch(batch)
}

func (l *leaderLog) openTransactions() []log.ActiveProducer {
	return slices.DeleteFunc(l.ActiveProducers(), func(p log.ActiveProducer) bool { return p.TxnStartOffset < 0 })
}

func (l *leaderLog) hasOpenTransaction(producerID int64) bool {
	return slices.ContainsFunc(l.openTransactions(), func(p log.ActiveProducer) bool { return p.ProducerID == producerID })
}

func (l *leaderLog) append(batches []byte, records int64) error {
	return l.partition.AppendMirrored(l.epoch, batches, records)
}

func (l *leaderLog) restartAt(offset int64) error {
	return l.partition.CutMirror(l.epoch, offset, true)
}

func (l *leaderLog) raiseStart(offset int64) error {
	defer l.partition.Wake()
	_, err := l.RaiseLocalStartOffset(offset)
	return err
}

// abortTransactions ends the transactions that the source has left open. No coordinator of this cluster knows them.
func (l *leaderLog) abortTransactions(nowMs int64) error {
	for _, p := range l.openTransactions() {
		marker := protocol.AppendEndTxnBatch(nil, p.ProducerID, p.ProducerEpoch, nowMs, protocol.EndTxnMarker{CoordinatorEpoch: p.CoordinatorEpoch})
		opts := log.AppendOptions{LeaderEpoch: l.epoch, RequestVersion: internaltopic.NewestProduce, Origin: log.OriginCoordinator}
		if _, err := l.partition.Append(marker, -1, opts); err != nil {
			return err
		}
	}
	return nil
}

// ledPartitions returns the numbers of the partitions of a topic that this broker leads.
func (s *Service) ledPartitions(t *metadata.Topic) (led []int32) {
	for n, p := range t.Partitions {
		if p.Leader == s.NodeID {
			led = append(led, int32(n))
		}
	}
	return led
}

// highWatermarks asks the leaders of this cluster. The partitions of a leader that does not answer are missing.
func (s *Service) highWatermarks(ctx context.Context, image *metadata.Image, partitions map[protocol.TopicPartition]bool) map[protocol.TopicPartition]int64 {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout/4)
	defer cancel()
	found, remote := map[protocol.TopicPartition]int64{}, map[int32]map[protocol.TopicPartition]int32{}
	for tp := range partitions {
		if p := image.Partition(tp); p.Leader != s.NodeID {
			putNested(remote, p.Leader, tp, p.LeaderEpoch)
		} else if l, err := s.leaderLogOf(image.Topic(tp.Topic), tp.Partition); err == nil && l.partition.IsCaughtUp() {
			found[tp] = l.HighWatermark()
		}
	}
	for leader, epochs := range remote {
		conn, err := s.Peers.Connect(ctx, leader)
		if err != nil {
			continue
		}
		if resp, err := conn.ListOffsets(ctx, listOffsetsRequest(epochs, log.TimestampLatest, readUncommitted)); err == nil {
			listed := map[protocol.TopicPartition]listedOffset{}
			addListed(listed, resp) // the partitions with errors are left out
			for tp, o := range listed {
				found[tp] = o.Offset
			}
		}
		conn.Close()
	}
	return found
}

func putNested[K, L comparable, V any](m map[K]map[L]V, outer K, inner L, value V) {
	if m[outer] == nil {
		m[outer] = map[L]V{}
	}
	m[outer][inner] = value
}
