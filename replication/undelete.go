package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// newestProduceVersion is the version with which this package appends.
const newestProduceVersion = 13

// undeleteLogs puts the kept logs of a topic that has come back in service. It ignores errors: a log that has failed cannot be
// created either, so [Manager.openLog] reports why.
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

// abortDeletedTransactions writes an abort marker for each transaction that was open when the topic was deleted. A coordinator
// writes no marker for a topic that does not exist, so the outcome is not known. The markers must come before any new record:
// the next commit of the same producer would cover the old records too.
//
// Each leader checks, because the markers of the one before may not have been replicated.
func abortDeletedTransactions(l *log.Log, role *Role, now time.Time) error {
	if first, err := l.FirstOpenTransaction(); err != nil || first < 0 {
		return err
	}
	producers := l.ActiveProducers()
	slices.SortFunc(producers, func(a, b log.ActiveProducer) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	hasNewRecords := l.EpochForOffset(l.LogEndOffset()-1) >= role.UndeletedEpoch
	for _, p := range producers {
		if p.TxnStartOffset < 0 {
			continue
		}
		epoch := l.EpochForOffset(p.TxnStartOffset) // unknown if retention has removed that record
		isNew := epoch >= role.UndeletedEpoch || (epoch < 0 && hasNewRecords)
		if isNew {
			continue
		}
		marker := protocol.AppendEndTxnBatch(nil, p.ProducerID, p.ProducerEpoch, now.UnixMilli(),
			protocol.EndTxnMarker{CoordinatorEpoch: max(0, p.CoordinatorEpoch)})
		opts := log.AppendOptions{LeaderEpoch: role.LeaderEpoch, RequestVersion: newestProduceVersion, Origin: log.OriginCoordinator}
		if _, err := l.Append(marker, opts); err != nil {
			return err
		}
	}
	return nil
}
