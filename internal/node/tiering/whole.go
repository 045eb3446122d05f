package tiering

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// wholeCopyRate is the bytes a second that the whole copies of one partition may take on average. A large one is copied less often.
const wholeCopyRate = 1 << 20

// lostLogGrace is how long after its start a broker keeps the copy of a partition that has lost most of its offsets.
const lostLogGrace = 24 * time.Hour

var errLostLog = errors.New("a compacted partition has lost most of its records, and its old copy is kept for a day from the broker's start: " +
	"bring back its disk, or use `barnabas cluster restore`")

// maxCatchUps is how often a whole copy goes on to newer segments. The next copies of all other partitions wait for its end.
const maxCatchUps = 16

var errOutrun = errors.New("the partition begins new segments faster than they are copied: raise its segment.bytes and segment.ms")

// isCopiedWhole reports whether a topic that is not tiered comes back with a restore. Transactions do not outlive one.
func isCopiedWhole(l *log.Log) bool {
	return (l.Config().Compact || metadata.IsInternal(l.Partition().Topic)) && l.Partition().Topic != metadata.TransactionStateTopic
}

// CopyWholeOnce copies the compacted partitions that this broker leads, if they have changed. It never has more to do.
func (m *Manager) CopyWholeOnce(ctx context.Context) (more bool, err error) {
	led := slices.DeleteFunc(m.ledPartitions(false), func(p ledPartition) bool {
		return len(m.image.Load().RemoteLog(p.id).Segments) == 0 && (!isCopiedWhole(p.log) || p.log.HighWatermark() == p.log.LocalStartOffset())
	})
	if len(led) == 0 {
		return false, nil
	}
	if err := m.checkOwnership(ctx); err != nil {
		return false, err
	}
	return false, m.forEach(led, func(p ledPartition) error {
		old := m.image.Load().RemoteLog(p.id)
		if !isCopiedWhole(p.log) {
			return m.commit(ctx, p, &old, metadata.RemoteLogRecord{IsWhole: true})
		}
		if isDue, err := m.isWholeCopyDue(ctx, p, &old); !isDue {
			return err
		}
		return m.copyWhole(ctx, p, &old)
	})
}

// isWholeCopyDue reports whether the partition has changed, the cluster has got a key, or the store has lost a part of the copy.
func (m *Manager) isWholeCopyDue(ctx context.Context, p ledPartition, old *metadata.RemoteLog) (bool, error) {
	if len(old.Segments) == 0 {
		return true, nil
	}
	end, age := old.EndOffset(), m.opts.Now().Sub(time.UnixMilli(old.Segments[len(old.Segments)-1].TimeMs))
	switch {
	case p.log.LogEndOffset() < (end+1)/2 && m.opts.Now().Sub(m.started) < lostLogGrace:
		return false, errLostLog
	case p.log.HighWatermark() < end && end <= p.log.LogEndOffset():
		return false, nil // a new leader has yet to learn what is committed
	case p.log.Partition().Topic == metadata.OffsetsTopic && old.LastID().Generation != m.image.Load().BucketOwnership().Generation:
		return true, nil // a restore has lowered commits in the log, and not in its copy
	case !old.Segments[0].IsSealed && m.image.Load().OperatorKey() != "":
		return true, nil
	case p.log.HighWatermark() != end, p.log.LocalStartOffset() > old.StartOffset, p.log.Size() < old.Size/2:
		return age.Abs() >= time.Duration(old.Size/wholeCopyRate)*time.Second, nil
	case old.VerifiedOffset == end, age < m.opts.Settings().VerifyDelay:
		return false, nil
	}
	for _, c := range old.Segments {
		if isLost, err := m.readBack(ctx, p.id, c); err != nil {
			return isLost, err
		}
	}
	return false, m.commit(ctx, p, old, metadata.RemoteLogRecord{VerifiedOffset: end})
}

// copyWhole copies up to the high watermark, so the copy has the marker of each transaction that had ended. The cleaner may remove a
// record before it is copied, in favour of a newer one. So the copy goes on until it has all that the cleaner can have seen.
func (m *Manager) copyWhole(ctx context.Context, p ledPartition, old *metadata.RemoteLog) error {
	cleanable := func() int64 {
		active, _ := p.log.SegmentAround(math.MaxInt64)
		return min(active, p.log.LastStableOffset())
	}
	p.upTo = log.UpToHighWatermark
	r, from := metadata.RemoteLogRecord{IsWhole: true}, p.log.LocalStartOffset()
	for seen, catchUps := int64(-1), 0; seen != cleanable(); catchUps++ {
		if catchUps > maxCatchUps {
			return errOutrun
		}
		seen = cleanable()
		for began, to := m.opts.Now(), p.log.HighWatermark(); from < to; {
			c, _, err := m.upload(ctx, p, from, to)
			if err != nil {
				return err
			}
			if c == nil {
				break
			}
			c.CompleteMs = began.UnixMilli()
			r.Segments, from = append(r.Segments, c), c.EndOffset
		}
	}
	return m.commit(ctx, p, old, r)
}
