package replication

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The reasons for which a subscription is not served.
var (
	errEarlySubscription = errors.New("this broker does not know the leader epoch yet")
	errMayDiverge        = errors.New("the follower's log may differ from the leader's")
	errNotSubscribed     = errors.New("the follower is not in sync, or has begun to copy the partition in another way")
)

// activate asks the partition's [leader] state machine to accept a subscription. If the state machine accepts it, the subscription's
// offset counts as the follower's proven offset. A rejection by the state machine is not an error here: addMessage, which runs next,
// notices it and returns the error.
func (s *StreamSender) activate(sub *subscription) error {
	asked := &sub.asked
	p := s.manager.GetByID(asked.TopicID, asked.Partition)
	if p == nil {
		return errEarlySubscription
	}
	l, _, err := p.Leader(asked.LeaderEpoch)
	if errors.Is(err, protocol.ErrUnknownLeaderEpoch) {
		return errEarlySubscription
	}
	if err != nil {
		return err
	}
	if !continuesLog(l, asked) {
		return errMayDiverge
	}
	if earlier := s.active[p]; earlier != nil {
		s.endAndNotify(earlier, errNotSubscribed)
	}
	p.stepLeader(asked.LeaderEpoch, s.eventOf(subscribed, sub, asked, s.manager.opts.Now()), 0)
	// Check again, because the leader of a mirror topic can truncate its log (see TruncateMirror), and may have done so since the first
	// check. A later truncation needs no check here, because it ends the subscription in the state machine.
	if !continuesLog(l, asked) {
		return errMayDiverge
	}
	sub.next.Store(asked.Offset)
	sub.entry = s.feed.Add(p, sub)
	sub.partition.Store(p)
	s.active[p] = sub
	return nil
}

// continuesLog reports whether the follower can continue its log from the leader's log l: the logs are known not to diverge, and
// the leader has the follower's next offset on its disk.
func continuesLog(l *log.Log, asked *protocol.FollowerMessage) bool {
	start := l.LocalStartOffset()
	if asked.Offset < start || asked.Offset > l.LogEndOffset() {
		return false
	}
	hasOnlyDeletedRecords := asked.Offset == start && asked.LogStartOffset < start && !l.IsRemote(start-1)
	if hasOnlyDeletedRecords && asked.LastEpoch != asked.LeaderEpoch {
		return false // see followedPartition.cannotBeCompared
	}
	diverging, err := DivergingEpoch(l, asked.LastEpoch, asked.Offset)
	return diverging == nil && err == nil
}

// addMessage adds the next records of an active subscription to the frame, or its offsets if only those have changed.
func (s *StreamSender) addMessage(sub *subscription) error {
	p := sub.partition.Load()
	l, _, err := p.Leader(sub.asked.LeaderEpoch)
	if err != nil {
		return err
	}
	data, err := l.ReadForFollower(sub.next.Load(), min(int(sub.asked.MaxBytes), streamFrameBytes), true)
	if err != nil {
		return err
	}
	// Check the subscription after the read. A truncation or a new epoch ends the subscription. So if it still exists, the
	// records are from the same log that activate compared with the follower's log.
	if !p.hasSubscription(s.follower, sub.id) {
		data.Region.Release()
		return errNotSubscribed
	}
	size := data.Region.Size()
	if size == 0 && data.HighWatermark == sub.highWatermark && data.LogStartOffset == sub.logStart {
		return nil
	}
	m := protocol.LeaderMessage{Subscription: sub.asked.Subscription, HighWatermark: data.HighWatermark, LogStartOffset: data.LogStartOffset}
	if t := s.compressor.choose(sub.asked.TopicID, &data.Region); t != nil {
		err = s.compressor.add(&s.frame, t, m, p, data.Region)
	} else {
		err = s.frame.add(m, p, data.Region)
	}
	if err != nil {
		return err
	}
	sub.highWatermark, sub.logStart = data.HighWatermark, data.LogStartOffset
	if size > 0 {
		sub.next.Store(data.NextOffset)
	}
	s.setUncommitted(sub, sub.highWatermark < sub.next.Load())
	if size > 0 && data.NextOffset < l.LogEndOffset() {
		s.enqueue(sub)
	}
	return nil
}

// add adds a message with the records of a region, and takes ownership of the region. Small regions are copied into the frame.
// After an error the frame is unchanged.
func (f *StreamFrame) add(m protocol.LeaderMessage, p *Partition, region log.Region) error {
	bytesBefore, sizeBefore := len(f.Bytes), f.size
	records := StreamRecords{Partition: p, Size: region.Size()}
	f.addHeader(m, records.Size)
	if records.Size == 0 {
		return nil
	}
	if records.Size >= streamInlineBytes {
		records.Region, records.At = region, len(f.Bytes)
		f.Records = append(f.Records, records)
		return nil
	}
	longer, err := region.AppendStored(f.Bytes)
	region.Release()
	if err != nil {
		f.Bytes, f.size = f.Bytes[:bytesBefore], sizeBefore
		return err
	}
	f.Bytes = longer
	f.Records = append(f.Records, records)
	return nil
}

// hasSubscription reports whether this broker leads the partition, and id is the follower's current subscription.
func (p *Partition) hasSubscription(broker int32, id subscriptionID) bool {
	p.leaderMu.Lock()
	defer p.leaderMu.Unlock()
	if p.leader == nil {
		return false
	}
	f := p.leader.follower(broker)
	return f != nil && f.subscription == id
}
