package replication

import (
	"bytes"
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A follower normally uses leader epochs to find where its log diverges from a new leader's log. A log in an old message format has no
// leader epochs. Only its records below the high watermark are certain to match, so Apache Kafka truncates such a log to its high
// watermark.
//
// That can lose committed records. A follower's high watermark lags behind the leader's, and after a crash it can be seconds old. So
// the truncation can remove committed records, and the leader may die before the follower has fetched them again.
//
// A Barnabas follower therefore keeps its log. It fetches the records above its high watermark, compares them with its own records, and
// truncates only at the first difference.

// comparisonStartOffset returns the offset at which to start comparing the log with a new leader's log, or -1 if no comparison is
// needed.
func (p *Partition) comparisonStartOffset() int64 {
	l, err := p.Log()
	if err != nil || l.LatestEpoch() >= 0 || l.HighWatermark() >= l.LogEndOffset() {
		return -1
	}
	return l.HighWatermark()
}

// compareAndAppend appends the records of a fetch response. If the log is still being compared with the leader's, it compares
// them first.
func (f *fetcher) compareAndAppend(ctx context.Context, p *followedPartition, fetched *kmsg.FetchResponseTopicPartition) (err, connErr error) {
	if p.compared < 0 {
		return p.appendFetched(p.leaderEpoch, fetched), nil
	}
	if len(fetched.RecordBatches) == 0 {
		if atEnd, err, connErr := f.comparisonReachedLeaderEnd(ctx, p, fetched); err != nil || connErr != nil || !atEnd {
			return err, connErr // the next response may have room for this partition
		}
	}
	rest := fetched.RecordBatches
	err = p.withFollowerLog(func(l *log.Log) (err error) {
		if rest, p.compared, err = skipMatchingBatches(l, p.compared, rest); err != nil {
			return err
		}
		if len(rest) == 0 && len(fetched.RecordBatches) > 0 {
			return nil // all batches match; the comparison continues with the next response
		}
		err = p.truncateFollowerLog(l, p.compared, p.leaderEpoch)
		if l.LogEndOffset() < p.compared {
			rest = nil // the truncation has removed damage too, and these batches would follow a gap
		}
		p.compared = -1
		return err
	})
	if err != nil {
		return err, nil
	}
	next := *fetched
	next.RecordBatches = rest
	if len(rest) > 0 && p.needsSourceCheck(&next, f.manager.opts.Now) {
		next.RecordBatches = nil // fetch them again, so that handleResponse does the source check (see recopy.go) first
		f.session.resendPartition(f.session.keyOf(p.Partition))
	}
	if p.compared >= 0 {
		next.HighWatermark = min(next.HighWatermark, p.compared) // records above this offset may still differ
	}
	return p.appendFetched(p.leaderEpoch, &next), nil
}

// comparisonReachedLeaderEnd reports whether the leader's log ends at the offset that the comparison has reached. It is called after a
// response without records. Such a response proves nothing by itself, because the leader also sends one if other
// partitions filled the response or if it is throttling this follower. The high watermark in the response is no proof
// either, because a new leader may have an older high watermark than this follower.
func (f *fetcher) comparisonReachedLeaderEnd(ctx context.Context, p *followedPartition,
	fetched *kmsg.FetchResponseTopicPartition) (atEnd bool, err, connErr error) {
	if fetched.HighWatermark > p.compared {
		return false, nil, nil
	}
	end, err, connErr := f.listOffset(ctx, p, log.TimestampLatest)
	return end <= p.compared, err, connErr
}

// skipMatchingBatches compares batches with the log's own batches, starting at offset from. It returns the first batch that
// differs together with all later ones, and the offset that follows the matching batches. An incomplete batch at the end
// is ignored.
//
// A batch that is damaged here counts as matching. The high watermark then passes it, and so the repair can replace it with the leader's.
// Otherwise the comparison and the repair would wait for each other.
func skipMatchingBatches(l *log.Log, from int64, batches []byte) (rest []byte, next int64, err error) {
	var own []byte
	for len(batches) > 0 {
		last, magic, size, err := protocol.PeekBatch(batches) // in old formats this is the last offset of a message
		if err != nil || size > len(batches) {
			return nil, from, nil
		}
		if magic >= 2 {
			h, err := protocol.ParseRecordBatch(batches)
			if err != nil {
				return batches, from, err
			}
			last = h.LastOffset()
		}
		if len(own) == 0 { // on the first iteration, and at each segment boundary of this log
			read, err := l.ReadLocal(from, len(batches), log.UpToLogEnd, true)
			if damage, isDamaged := errors.AsType[*log.DamageError](err); isDamaged {
				if last >= damage.To {
					return batches, from, nil // no batch of this log has ended there
				}
				batches, from = batches[size:], last+1
				continue
			}
			if err != nil {
				return batches, from, err
			}
			own, err = read.Region.AppendStored(nil)
			read.Region.Release()
			if err != nil {
				return batches, from, err
			}
		}
		if size > len(own) || !bytes.Equal(batches[:size], own[:size]) {
			return batches, from, nil
		}
		batches, own, from = batches[size:], own[size:], last+1
	}
	return nil, from, nil
}
