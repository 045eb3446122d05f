package controller

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
)

// This file elects a leader after a crash of all replicas, while some of them stay away.
//
// Each replica that returns from a crash leaves the ISR, so in the end the partition waits for one that is away. But a crash takes no
// committed record from a replica that has synced all that it acknowledged. Such a replica is "synced" (see
// [metadata.EligibleReplicas.Synced]) if it was in sync or eligible at its crash, and its log is not short. A disk can lose its last
// writes unnoticed, so a synced replica does not lead on its own word. It leads when a majority of the replicas run and have reported
// their logs, and no other synced one goes further.
//
// Invariant: nothing has been committed without a synced replica. The controller cannot tell whether the replicas that stay in the ISR
// have crashed too, or go on committing. So a leader commits nothing while its partition lists synced or eligible replicas. If its ISR
// has the minimum, the leader proposes that ISR at once, and the proposal empties the lists. Lists that are still there thus prove that
// the leader has committed nothing. They are in the metadata, and brokers repeat their reports, so a new controller can go on.

// leaderReleasesLists reports whether the leader of a partition follows that rule, which a broker of an earlier version does not.
// Without a leader, the replica that the partition waits for counts as one. Each election checks the new leader again.
func leaderReleasesLists(m *metadata.Image, p *metadata.Partition) bool {
	leader := m.Broker(leaderOrAwaited(p))
	return leader != nil && leader.ReleasesLists()
}

// staysSynced reports whether a replica that returns from an unclean stop is known to have all committed records. previousEpoch is the
// broker epoch of the process that has stopped.
func (b *partitionChange) staysSynced(broker int32, l metadata.ReplicaLog, previousEpoch int64) bool {
	if l.IsShort || l.SyncedEpoch <= 0 {
		return false
	}
	if l.SyncedEpoch == previousEpoch {
		return b.partition.InISR(broker) || slices.Contains(b.eligible, broker) || slices.Contains(b.synced, broker)
	}
	// Power can fail again during a start, when the broker has registered but has not stored its new epoch. That process has
	// acknowledged nothing. So the log is still good, unless it is shorter than it was then.
	return slices.Contains(b.synced, broker) && slices.ContainsFunc(b.lastKnown, func(r lastKnownReplica) bool {
		return r.broker == broker && l.End.Compare(r.end) >= 0
	})
}

// logReport is what a broker that can lead has reported about its log, since the partition has been without a leader.
type logReport struct {
	broker   int32
	end      metadata.LogEnd
	isShort  bool
	isSynced bool
}

// chooseByMajority returns the report of the replica that leads, or false if the partition has to wait. replicas is the number of
// which a majority must have reported.
func chooseByMajority(reports []logReport, replicas int) (leader logReport, ok bool) {
	for _, r := range reports {
		if r.isSynced && !r.isShort && (!ok || r.end.Compare(leader.end) > 0) {
			leader, ok = r, true
		}
	}
	if !ok {
		return leader, false
	}
	count := 0
	for _, r := range reports {
		// A broker with a new disk has created an empty log, which says nothing about the records that it had.
		if r.isSynced || r.end.Offset > 0 || leader.end.Offset == 0 {
			count++
		}
	}
	for _, r := range reports {
		// A log that goes further in the same leader epoch contains the synced one. If the synced replica's disk has lost records
		// unnoticed, that log may have them. A later epoch proves nothing: it may have diverged before committed records.
		if !r.isShort && r.end.LeaderEpoch == leader.end.LeaderEpoch && r.end.Offset > leader.end.Offset {
			leader = r
		}
	}
	return leader, count >= 2 && count > replicas/2
}

// electByMajority returns the replica that a majority lets lead, or NoLeader. It notes the replicas that may have more records.
func (b *partitionChange) electByMajority() int32 {
	if len(b.synced) == 0 || b.partition.Leader != metadata.NoLeader {
		return metadata.NoLeader
	}
	var reports []logReport
	for _, id := range b.replicas {
		if l, ok := b.reportedLog(id); ok && b.mayLead(id) {
			reports = append(reports, logReport{broker: id, end: l.End, isShort: l.IsShort, isSynced: slices.Contains(b.synced, id)})
		}
	}
	// The replicas that a reassignment adds begin empty, so the partition must not depend on them.
	leader, ok := chooseByMajority(reports, len(without(b.replicas, b.adding)))
	if !ok {
		return metadata.NoLeader
	}
	for _, id := range without(b.replicas, b.bypassed) {
		hasNoMore := slices.ContainsFunc(reports, func(r logReport) bool { return r.broker == id && r.end.Compare(leader.end) <= 0 })
		if mayBeElected(b.partition, id) && !hasNoMore {
			b.bypassed = append(slices.Clip(b.bypassed), id)
		}
	}
	return leader.broker
}

// electReported makes the elections that the logs in a broker's heartbeat allow. They all go into one entry of the metadata.
func (c *Controller) electReported(m *metadata.Image, s *session) (records []metadata.Record) {
	if len(s.logs) == 0 {
		return nil
	}
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if p.Leader == metadata.NoLeader && p.Eligible != nil && (len(p.Eligible.Synced) > 0 || p.AwaitsReports()) {
				records = c.newPartitionChange(m, t, int32(i)).appendRecord(records)
			}
		}
	}
	return records
}
