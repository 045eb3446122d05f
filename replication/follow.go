package replication

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// appendFetched appends the records of one partition in a fetch response, like appendFromLeader. It then raises the log start
// offset to follow the leader's.
func (p *Partition) appendFetched(leaderEpoch int32, fetched *kmsg.FetchResponseTopicPartition) error {
	_, err := p.appendFromLeader(leaderEpoch, fetched.RecordBatches, fetched.HighWatermark, fetched.LogStartOffset)
	if err != nil {
		return err
	}
	p.gate.RLock()
	defer p.gate.RUnlock()
	l, err := p.Log()
	if err != nil {
		return err
	}
	hasDeleted, err := l.FollowLeaderStart(fetched.LogStartOffset)
	if hasDeleted {
		p.Wake()
	}
	return err
}

// appendFromLeader appends batches from the leader in leaderEpoch, without changing them. It also advances the high watermark
// towards the leader's.
func (p *Partition) appendFromLeader(leaderEpoch int32, batches []byte, leaderHighWatermark, leaderStart int64) (info log.AppendInfo, err error) {
	p.gate.RLock()
	defer p.gate.RUnlock()
	l, err := p.Log()
	if err != nil {
		return info, err
	}
	if len(batches) > 0 {
		info, err = l.AppendFetched(batches, leaderStart, leaderEpoch)
		if err != nil {
			return info, err
		}
		l.SetLeaderAcks(false) // the leader has all that this log had before
		p.Traffic.ReplicationBytesIn.Add(int64(info.Size))
		// The leader's high watermark waits for every in-sync replica. So if it has already passed these batches, this replica is not in
		// sync, and is copying old records. Old records can name millions of producers that expired long ago. MarkCopied lets the log
		// forget those producers, which would otherwise fill the memory.
		if info.Size > 0 && info.FirstOffset < leaderHighWatermark {
			l.MarkCopied(leaderHighWatermark)
		}
	}
	p.leaderHighWatermark.Store(leaderHighWatermark)
	highWatermark, lastStable := l.HighWatermark(), l.LastStableOffset()
	if l.RaiseHighWatermark(leaderHighWatermark, leaderEpoch) {
		p.wakeFollowerConsumers(l, highWatermark, lastStable)
	}
	return info, nil
}

// maxAppendBytes returns how many bytes of a partition a follower asks for at a time. A log rejects appends larger than a segment.
func (m *Manager) maxAppendBytes(l *log.Log) int32 {
	return int32(min(int64(m.opts.FetchPartitionMaxBytes), l.Config().SegmentSize))
}

// logStartChanges collects the partitions whose leader has raised its log start offset, and raises their local start offsets
// together, with one write to the disk. It ignores errors: a partition whose offset is still lower tries again with the leader's
// next response.
type logStartChanges struct {
	changes    []log.StartChange
	partitions []*Partition
}

func (c *logStartChanges) add(p *Partition, leaderStart int64) {
	l, err := p.Log()
	if err != nil {
		return
	}
	if start, isHigher := l.SetLeaderStart(leaderStart); isHigher {
		c.changes = append(c.changes, log.StartChange{Log: l, Offset: start})
		c.partitions = append(c.partitions, p)
	}
}

func (c *logStartChanges) apply() {
	if len(c.changes) == 0 {
		return
	}
	log.RaiseLocalStartOffsets(c.changes)
	for _, p := range c.partitions {
		p.Wake()
	}
}

// Lag returns the number of committed records that this broker has yet to copy from the leader, or 0 if it is the leader.
func (p *Partition) Lag() int64 {
	role := p.role.Load()
	l, err := p.Log()
	if err != nil || role == nil || role.Leader == noLeader || role.Leader == p.brokerID {
		return 0
	}
	return max(0, p.leaderHighWatermark.Load()-l.LogEndOffset())
}

// joinTimeout is how long a follower counts as joining the ISR after it last had all committed records.
const joinTimeout = 5 * time.Second

// isJoining reports whether this follower had all committed records within the last joinTimeout. The leader's high watermark may
// then wait for it, although it is not in the ISR yet (see leader.holdsHighWatermark). Slowing such a follower down would delay
// producers with acks=all, so it is neither throttled nor moved to the catch-up fetcher.
func (p *Partition) isJoining(now time.Time) bool { return now.UnixNano() < p.joinsUntil.Load() }

// wakeFollowerConsumers wakes consumers that read from this follower, after its high watermark has moved.
func (p *Partition) wakeFollowerConsumers(l *log.Log, highWatermark, lastStable int64) {
	if p.waiters.count.Load() == 0 {
		return
	}
	var g readableGrowth
	g[log.UpToHighWatermark] = readableBytes(l, highWatermark, l.HighWatermark(), log.UpToHighWatermark)
	g[log.UpToLastStable] = readableBytes(l, lastStable, l.LastStableOffset(), log.UpToLastStable)
	p.waiters.notifyGrowth(g)
}

// withFollowerLog calls change with the partition's log, and then wakes its consumers. The log cannot be replaced during the call.
func (p *Partition) withFollowerLog(change func(*log.Log) error) error {
	defer p.Wake()
	p.gate.RLock()
	defer p.gate.RUnlock()
	l, err := p.Log()
	if err != nil {
		return err
	}
	return change(l)
}

// truncateDiverging removes the records that the leader in leaderEpoch does not have. The arguments epoch and endOffset are
// the diverging epoch from the leader's response, and the offset at which that epoch ends in the leader's log.
func (p *Partition) truncateDiverging(leaderEpoch, epoch int32, endOffset int64) error {
	return p.withFollowerLog(func(l *log.Log) error {
		return p.truncateFollowerLog(l, l.DivergingOffset(epoch, endOffset), leaderEpoch)
	})
}

// truncateFollowerLog removes the records at and above the offset to, because the leader in leaderEpoch does not have them.
//
// Some of those records may be committed, or this broker may have acknowledged them when it was the leader. This log may then be their
// last copy. So truncateFollowerLog first saves the records to a file, and removes nothing if that fails.
//
// After a crash, the stored high watermark is seconds old, so it does not show all committed records. That matters if a majority has
// elected the leader without this replica, because the disks of that majority may have lost their last writes. Such a replica saves all
// that it removes.
//
// The follower of a read-only mirror saves nothing. Its leader removes committed records only on an operator's command, and that
// command saves them.
func (p *Partition) truncateFollowerLog(l *log.Log, to int64, leaderEpoch int32) error {
	highWatermark, acknowledgedEnd := l.HighWatermark(), p.acknowledgedEnd.Load()
	role := p.Role()
	mayBeAcknowledged := to < max(highWatermark, acknowledgedEnd) || role.isBypassed
	if mayBeAcknowledged && !role.Mirror.IsReadOnly() {
		if l.LeaderEpoch() != leaderEpoch {
			return log.ErrStaleLeaderEpoch
		}
		path, err := l.SaveTail(to)
		if err != nil {
			return fmt.Errorf("the leader lacks acknowledged records, which are kept until they can be saved: %w", err)
		}
		switch {
		case path == "":
		case to < highWatermark:
			p.manager.opts.Logger.Error("truncating committed records that the leader does not have", "topic", p.Topic,
				"partition", p.Partition, "leaderEpoch", leaderEpoch, "offset", to, "highWatermark", highWatermark, "savedTo", path)
		case to >= acknowledgedEnd:
			p.manager.opts.Logger.Warn("truncating records that may have been committed; the leader was elected without this replica, and does not have them",
				"topic", p.Topic, "partition", p.Partition, "leaderEpoch", leaderEpoch, "offset", to, "savedTo", path)
		default:
			p.manager.opts.Logger.Warn("truncating records that were acknowledged with acks=1, and that the leader does not have", "topic", p.Topic,
				"partition", p.Partition, "leaderEpoch", leaderEpoch, "offset", to, "records", acknowledgedEnd-to, "savedTo", path)
		}
	}
	err := l.TruncateDiverged(to, leaderEpoch)
	if err == nil {
		p.acknowledgedEnd.CompareAndSwap(acknowledgedEnd, min(acknowledgedEnd, to))
	}
	return err
}
