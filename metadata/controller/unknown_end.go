package controller

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
)

// This file elects a leader when the last replica in sync returns without knowing how far its log went; see
// [metadata.ReplicaLog.IsEndUnknown].
//
// A log that knows its end keeps a hole for its lost records, and a repair fills it from the followers. This one would give their offsets
// to new records, and the followers would truncate the last copies. A follower can have left the ISR only a moment ago, so none is too far
// behind to ask. The replica therefore stays in the ISR, is listed as last known too, and does not lead until all others have reported
// their logs. See [metadata.Partition.AwaitsReports].

// awaitReports is called when the last replica in sync has returned with an unknown end, and no other has taken its place. A synced
// replica has all committed records, and has been compared already.
func (b *partitionChange) awaitReports() {
	b.awaitsReports = len(b.synced) == 0 && len(b.replicas) > 1 && keepsEligibleReplicas(b.image)
}

// electAfterReports returns the replica whose log goes furthest, or NoLeader while a report is missing. An unclean election needs none.
func (b *partitionChange) electAfterReports() int32 {
	last := b.partition.ISR[0]
	best := lastKnownReplica{broker: metadata.NoLeader}
	if i := slices.IndexFunc(b.lastKnown, func(r lastKnownReplica) bool { return r.broker == last }); i >= 0 {
		best = b.lastKnown[i]
	}
	for _, id := range without(b.replicas, []int32{last}) {
		l, hasReported := b.reportedLog(id)
		isAwaited := b.rule != electUnclean && b.hasWorkingLog(id) && !slices.Contains(b.adding, id)
		switch {
		case !hasReported && isAwaited:
			return metadata.NoLeader
		case hasReported && (best.broker == metadata.NoLeader || compareEnds(&l.End, &best.end) > 0):
			best = lastKnownReplica{broker: id, end: l.End}
		}
	}
	if best.broker == metadata.NoLeader || !b.mayLead(best.broker) {
		return metadata.NoLeader
	}
	if best.broker != last {
		b.markIneligible(last)
		b.bypassed = append(without(b.bypassed, []int32{last}), last)
	}
	return best.broker
}
