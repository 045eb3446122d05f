package controller

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file chooses the leader in an unclean election.
//
// The other replicas give up all records that the new leader lacks, so the log that goes furthest leads. Brokers report the ends of their
// logs in heartbeats, but only while the partition has no leader. So the partition may have to stay without one for a moment. A broker
// whose disk hangs reports nothing, and the wait is limited, because an unclean election is a choice for availability.
//
// Brokers on ZooKeeper send no heartbeats. No end is known there, and the order of the assignment decides at once.

// ErrAwaitingLogEnds is the result of an unclean election that waits for the reports of brokers. The caller repeats the command.
const ErrAwaitingLogEnds = protocol.ErrLeaderNotAvailable

// electFurthest returns the replica that an unclean election chooses, or NoLeader if none can lead.
func (b *partitionChange) electFurthest() int32 {
	for _, id := range b.furthestFirst() {
		if b.mayLead(id) {
			return id
		}
	}
	return metadata.NoLeader
}

// furthestFirst returns the replicas in the order in which an unclean election tries them. Among equal logs, the last known ones
// come first, and then the order of the assignment counts.
func (b *partitionChange) furthestFirst() []int32 {
	var order []int32
	for _, r := range b.lastKnown {
		if slices.Contains(b.replicas, r.broker) {
			order = append(order, r.broker)
		}
	}
	order = append(order, without(b.replicas, order)...)
	slices.SortStableFunc(order, func(x, y int32) int { return compareEnds(b.knownEnd(y), b.knownEnd(x)) })
	return order
}

// knownEnd returns how far the log of a replica goes, or nil if that is not known.
func (b *partitionChange) knownEnd(broker int32) *metadata.LogEnd {
	if l, ok := b.reportedLog(broker); ok {
		return &l.End
	}
	for _, r := range b.lastKnown {
		if r.broker == broker {
			return &r.end
		}
	}
	return nil
}

// compareEnds returns a positive number if the log that ends at x is the better choice. An unknown end is nil. Such a log may have
// records, so it is better than an empty one. An empty log has the newest leader epoch if its replica has been elected once.
func compareEnds(x, y *metadata.LogEnd) int {
	const empty, unknown, hasRecords = 0, 1, 2
	rank := func(end *metadata.LogEnd) int {
		switch {
		case end == nil:
			return unknown
		case end.Offset == 0:
			return empty
		}
		return hasRecords
	}
	if rank(x) == hasRecords && rank(y) == hasRecords {
		return x.Compare(*y)
	}
	return cmp.Compare(rank(x), rank(y))
}

// lacksLogEnds reports whether a short wait could give an unclean election a better leader. A replica that can lead may not have
// reported yet, or the furthest log may be on a broker that is still starting.
func (b *partitionChange) lacksLogEnds() bool {
	best := b.electFurthest()
	if best == metadata.NoLeader || b.controller.opts.Voters == nil {
		return false
	}
	candidates, isReportMissing := 0, false
	for _, id := range b.replicas {
		l, hasReported := b.reportedLog(id)
		if b.mayLead(id) {
			candidates++
			isReportMissing = isReportMissing || (!hasReported && b.willReport(id))
		} else if hasReported && b.hasWorkingLog(id) && compareEnds(&l.End, b.knownEnd(best)) > 0 {
			return true
		}
	}
	return isReportMissing && candidates > 1
}

// willReport reports whether the heartbeats of a broker will have the end of its log; see [metadata.BrokerHeartbeat.Logs]. A broker
// of an earlier version also leaves out the logs that are listed as last known.
func (b *partitionChange) willReport(id int32) bool {
	broker := b.image.Broker(id)
	if broker == nil || b.controller.isSilent(id) || b.partition.InISR(id) {
		return false
	}
	return broker.ReleasesLists() || !b.partition.Eligible.Contains(id)
}

// waitForLogEnds reports whether an unclean election has to wait, and begins that wait.
func (b *partitionChange) waitForLogEnds() bool {
	if b.rule != electUnclean || !b.lacksLogEnds() {
		return false
	}
	c, key := b.controller, partitionKey{b.topicID, b.number}
	if _, isWaiting := c.uncleanWaits[key]; !isWaiting || b.partition.Leader != metadata.NoLeader {
		c.uncleanWaits[key] = c.opts.Now()
	}
	b.awaitsLogEnds = c.opts.Now().Sub(c.uncleanWaits[key]) < c.logEndsWait()
	return b.awaitsLogEnds
}

// logEndsWait limits the wait for reports. A broker that sends no heartbeat for this long counts as silent.
func (c *Controller) logEndsWait() time.Duration { return c.opts.SessionTimeout / 2 }

// ElectAfterWait makes the unclean elections that have waited for log ends, in the topics that allow them. The store calls it every second.
// It makes none that an operator has asked for: that command is repeated, and nothing may happen after its client has given up.
func (c *Controller) ElectAfterWait(m *metadata.Image) (records []metadata.Record) {
	inOrder := func(x, y partitionKey) int { return cmp.Or(compareUUIDs(x.topic, y.topic), cmp.Compare(x.n, y.n)) }
	for _, key := range slices.SortedFunc(maps.Keys(c.uncleanWaits), inOrder) {
		t := m.TopicByID(key.topic)
		if p := t.Partition(key.n); p == nil || p.Leader != metadata.NoLeader {
			delete(c.uncleanWaits, key)
			continue
		}
		b := c.newPartitionChange(m, t, key.n)
		b.allowUncleanByConfig()
		records = b.appendRecord(records)
		if c.opts.Now().Sub(c.uncleanWaits[key]) > 2*c.logEndsWait() { // a later election gets a wait of its own
			delete(c.uncleanWaits, key)
		}
	}
	return records
}
