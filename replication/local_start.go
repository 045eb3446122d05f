package replication

import (
	"context"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AttachProducers adds the producers that have no batch at or above the offset of a response.
func AttachProducers(l *log.Log, response *kmsg.ListOffsetsResponseTopicPartition) error {
	snapshot, err := l.ProducersBelow(response.Offset)
	response.UnknownTags.Set(protocol.TagProducers, snapshot)
	return err
}

// restartAtLocalStart begins the log of a tiered partition again where the leader's local part begins. It takes over the
// producers of the earlier batches, so that their retries stay duplicates if this replica becomes the leader.
func (f *fetcher) restartAtLocalStart(ctx context.Context, p *followedPartition) (err, connErr error) {
	found, err, connErr := f.askForOffset(ctx, p, log.TimestampEarliestLocal)
	if err != nil || connErr != nil {
		return err, connErr
	}
	var snapshot []byte
	found.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == protocol.TagProducers {
			snapshot = value
		}
	})
	return p.withFollowerLog(func(l *log.Log) error {
		if found.Offset >= l.LogEndOffset() || p.mayHaveMissedFailback(l, found.Offset) {
			return l.StartWithProducers(found.Offset, snapshot, p.leaderEpoch)
		}
		if p.compared >= 0 {
			p.compared = max(p.compared, found.Offset)
		}
		return nil
	}), nil
}

// mayHaveMissedFailback reports whether the log of a tiered partition is empty, and starts above the leader's local part. It
// has no leader epoch that would show a truncation of the remote log, so the records before its start may not be uploaded.
func (p *Partition) mayHaveMissedFailback(l *log.Log, leaderStart int64) bool {
	isEmpty := l.LocalStartOffset() == l.LogEndOffset() && l.LatestEpoch() < 0
	return p.Role().Mirror.State != "" && l.Config().RemoteStorage && isEmpty && leaderStart < l.LocalStartOffset()
}

func (p *Partition) isTiered() bool {
	l, err := p.Log()
	return err == nil && l.Config().RemoteStorage
}
