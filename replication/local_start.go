package replication

import (
	"context"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AttachProducers adds a producer snapshot to a ListOffsets response. The snapshot has the producers whose last batch lies below
// the offset in the response. A follower that starts its log at that offset could not learn of them from the batches.
func AttachProducers(l *log.Log, response *kmsg.ListOffsetsResponseTopicPartition) error {
	snapshot, err := l.ProducersBelow(response.Offset)
	response.UnknownTags.Set(protocol.TagProducers, snapshot)
	return err
}

// restartAtLocalStart restarts the follower's log of a tiered partition at the leader's local start offset, because the leader has the
// earlier records only in the object store. The follower also gets the leader's snapshot of the producers of those earlier records. If
// the follower becomes the leader, it needs that snapshot to recognize their retries as duplicates.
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

// mayHaveMissedFailback reports whether the log of a tiered mirror partition is empty and starts above leaderStart. The replica must
// then restart its log at the leader's offset.
//
// In a failback, a topic that was writable becomes a mirror again (see mirror.go). That can truncate its records in the object store. A
// replica that was offline normally detects a truncation by its leader epochs, but an empty log has none. So this replica cannot assume
// that the object store still has the records below its start.
func (p *Partition) mayHaveMissedFailback(l *log.Log, leaderStart int64) bool {
	isEmpty := l.LocalStartOffset() == l.LogEndOffset() && l.LatestEpoch() < 0
	return p.Role().Mirror.State != "" && l.Config().RemoteStorage && isEmpty && leaderStart < l.LocalStartOffset()
}

func (p *Partition) isTiered() bool {
	l, err := p.Log()
	return err == nil && l.Config().RemoteStorage
}
