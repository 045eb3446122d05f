package sharestate

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file drops the state of records that a log has lost; see [coordinator.Stamp]. Each new leader reads the state before it
// delivers a record, so that is when the stamp is checked.
//
// The leader epoch in the state cannot serve as the stamp. A reset of the offsets leaves it unchanged, and a leader that continues in
// a new epoch goes on writing with the old one.

// stampNow returns the stamp for a state that is written now. offset is the start offset of a reset, or 0.
func (c *Coordinator) stampNow(k Key, offset int64) coordinator.Stamp {
	if c.opts.Leaders == nil {
		return 0
	}
	stamp, _ := c.opts.Leaders.Stamp(c.partitionOf(k), offset)
	return stamp
}

// setStamp stamps a state and the record of its change, and returns that record. If the record is nil, nothing has changed.
func (m stateTable) setStamp(k Key, r *record, stamp coordinator.Stamp) *record {
	if r != nil {
		m[k].stamp, r.stamp = stamp, stamp
	}
	return r
}

func (c *Coordinator) partitionOf(k Key) protocol.TopicPartition {
	return protocol.TopicPartition{Topic: c.opts.TopicName(k.Topic), Partition: k.Partition}
}

// epochEnd is where the epoch of a stamp ends. The offset is negative if the log is intact, or has no epochs.
type epochEnd struct {
	stamp  coordinator.Stamp
	offset int64
}

// needsCheck reports whether the log may have lost records of the state before a leader's epoch. s may be nil.
func (s *state) needsCheck(leaderEpoch int32) bool {
	return s != nil && s.stamp != 0 && s.stamp.LeaderEpoch() < leaderEpoch && s.leaderEpoch <= leaderEpoch
}

// applyEpochEnd stamps the state with the leader's epoch. If it has dropped offsets, it returns the record to write.
func (s *state) applyEpochEnd(k Key, end int64, leaderEpoch int32, nowMs int64) *record {
	s.stamp = coordinator.StampOf(leaderEpoch)
	if end < 0 || s.endOffset() <= end {
		return nil
	}
	s.lowerTo(end)
	s.leaderEpoch, s.updates = leaderEpoch, 0
	s.snapshotEpoch++
	return new(s.snapshotRecord(k, nowMs))
}

// readChecked is Read. If the state needs a check, and known is not the end for its stamp, it asks the leader and begins again.
func (c *Coordinator) readChecked(k Key, leaderEpoch int32, known epochEnd, done func(locks.State, error)) {
	tp := c.partitionOf(k)
	hasOwnEpochs := c.opts.Leaders != nil && c.opts.Leaders.LeaderEpoch(tp) >= 0
	var found locks.State
	var unchecked coordinator.Stamp
	var lowered *record
	var endBefore int64
	c.runOnStates(k, func(m stateTable, nowMs int64) (r *record, err error) {
		if s := m[k]; hasOwnEpochs && s.needsCheck(leaderEpoch) {
			if s.stamp != known.stamp {
				unchecked = s.stamp
				return nil, nil
			}
			endBefore = s.endOffset()
			lowered = s.applyEpochEnd(k, known.offset, leaderEpoch, nowMs)
		}
		found, r, err = m.readAndFenceLeaders(k, leaderEpoch, nowMs)
		if lowered != nil { // that record has fenced the earlier leaders already
			r = lowered
		}
		return r, err
	}, func(err error) {
		if err == nil && lowered != nil {
			c.opts.Logger.Warn("lowered the position of a share group, because the log has lost the records before it", "group", k.Group,
				"topic", tp.Topic, "partition", tp.Partition, "from", endBefore, "to", known.offset)
		}
		if err != nil || unchecked == 0 {
			done(found, err)
			return
		}
		// The caller may name an epoch that the metadata lacks, and Apache Kafka accepts that. So the question goes to the leader that
		// this broker knows. If the metadata is only behind, that broker rejects the question, and the caller tries again.
		query := coordinator.EpochQuery{TopicPartition: tp, Stamp: unchecked, LeaderEpoch: min(leaderEpoch, c.opts.Leaders.LeaderEpoch(tp))}
		if query.LeaderEpoch == leaderEpoch && c.opts.Leaders.IsIntact(query) {
			c.readChecked(k, leaderEpoch, epochEnd{unchecked, -1}, done)
			return
		}
		c.opts.Leaders.FindEpochEnd(query, func(end int64, err error) {
			if err != nil {
				done(locks.State{}, protocol.ErrCoordinatorNotAvailable) // the leader tries again
				return
			}
			if query.LeaderEpoch <= unchecked.LeaderEpoch() { // the stamp's epoch has not ended
				end = -1
			}
			c.readChecked(k, leaderEpoch, epochEnd{unchecked, end}, done)
		})
	})
}
