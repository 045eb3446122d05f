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

// restartAtLocalStart restarts the follower's log of a tiered partition at the leader's local start offset, because the leader
// has the earlier records only in the object store. It takes over the leader's state of the producers of those records, so that
// it recognizes their retries as duplicates if it becomes the leader.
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

// mayHaveMissedFailback reports whether the log of a tiered mirror partition is empty and starts above leaderStart. A failback of
// the mirror may have truncated the remote log while this replica was offline, and an empty log has no leader epoch that would
// show it. The replica therefore cannot assume that the records below its start are in the object store.
func (p *Partition) mayHaveMissedFailback(l *log.Log, leaderStart int64) bool {
	isEmpty := l.LocalStartOffset() == l.LogEndOffset() && l.LatestEpoch() < 0
	return p.Role().Mirror.State != "" && l.Config().RemoteStorage && isEmpty && leaderStart < l.LocalStartOffset()
}

func (p *Partition) isTiered() bool {
	l, err := p.Log()
	return err == nil && l.Config().RemoteStorage
}
