package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// newestProduceVersion is the Produce version under whose rules writeDeletionMarkers appends.
const newestProduceVersion = 13

// undeleteLogs restores the logs that were kept when a topic was deleted, if the commands undelete that topic.
//
// It ignores errors, because [Manager.openLog] reports them later. If a restore fails, the log manager marks the partition as offline and
// does not create an empty log in its place, so openLog fails too.
func (m *Manager) undeleteLogs(commands []Command) {
	var logs []log.NewLog
	var cfg *log.Config
	for i := range commands {
		c := &commands[i]
		if c.UndeletedEpoch == 0 || m.Get(c.Topic, c.Partition) != nil {
			continue
		}
		if cfg == nil {
			cfg = m.settingsOf(c.Topic).Log
		}
		if other := m.opts.Logs.Get(c.TopicPartition); other != nil && !other.TopicID().IsZero() && other.TopicID() != c.TopicID {
			_ = m.setAside(other, c.TopicID)
		}
		logs = append(logs, log.NewLog{Partition: c.TopicPartition, TopicID: c.TopicID, Config: cfg})
	}
	if len(logs) > 0 {
		_ = m.opts.Logs.Undelete(logs)
	}
}

// writeDeletionMarkers writes the missing transaction markers after an undelete. If a coordinator ended a transaction while the
// topic was deleted, it could not write the marker, and the outcome was stored in the metadata instead. Transactions without such
// an outcome stay open.
//
// The markers must precede any new record. Otherwise the producer's next transaction would join the old, open transaction in this log,
// and one marker would commit or abort the records of both.
//
// Each new leader calls this function, because the markers of the previous leader may not have been replicated.
func writeDeletionMarkers(l *log.Log, partition int32, role *Role, now time.Time) error {
	if first, err := l.FirstOpenTransaction(); err != nil || first < 0 {
		return err
	}
	producers := l.ActiveProducers()
	slices.SortFunc(producers, func(a, b log.ActiveProducer) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	lastEpoch := l.EpochForOffset(l.LogEndOffset() - 1)
	for _, p := range producers {
		if p.TxnStartOffset < 0 {
			continue
		}
		epoch := l.EpochForOffset(p.TxnStartOffset)
		if epoch < 0 { // retention has removed that record
			epoch = lastEpoch
		}
		i := slices.IndexFunc(role.DeletionMarkers, func(m metadata.DeletionMarker) bool {
			return m.IsFor(p.ProducerID) && epoch < m.LeaderEpoch && partition < m.Partitions
		})
		if i < 0 {
			continue
		}
		m := role.DeletionMarkers[i]
		marker := protocol.AppendEndTxnBatch(nil, p.ProducerID, max(p.ProducerEpoch, m.ProducerEpoch), now.UnixMilli(),
			protocol.EndTxnMarker{Commit: m.Commit, CoordinatorEpoch: max(0, p.CoordinatorEpoch)})
		opts := log.AppendOptions{LeaderEpoch: role.LeaderEpoch, RequestVersion: newestProduceVersion, Origin: log.OriginCoordinator}
		if _, err := l.Append(marker, opts); err != nil {
			return err
		}
	}
	return nil
}
