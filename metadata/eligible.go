package metadata

import (
	"cmp"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// EligibleReplicasFeature is the feature that makes the controller keep [EligibleReplicas], at level 1 (KIP-966).
const EligibleReplicasFeature = "eligible.leader.replicas.version"

// EligibleReplicas are the replicas outside the ISR that may lead a partition when no replica in sync can (KIP-966). It is
// immutable. metadata/controller/eligible.go has the rules of our controller.
type EligibleReplicas struct {
	// Leaders are the replicas that have all committed records although they are not in the ISR.
	Leaders []int32
	// LastKnown are replicas that had all committed records, and may have lost some in an unclean stop. They are used when
	// Leaders is empty too. Apache Kafka's controllers list only the last leader.
	LastKnown []int32
	// LastKnownEnds are where the logs of LastKnown ended after that stop, index by index, the furthest first. Apache Kafka's
	// controllers do not know them.
	LastKnownEnds []LogEnd
	// Synced are the members of LastKnown that have all committed records unless their disks have lost some unnoticed. They had
	// synced all that they acknowledged, and nothing has been committed since. A majority of the replicas can elect one.
	Synced []int32
	// Bypassed are replicas that may have committed records which a leader lacks, because a majority has elected it without them.
	// They save whatever they truncate, until they are in sync again.
	Bypassed []int32
}

// IsEmpty reports whether all lists are empty. The receiver may be nil.
func (e *EligibleReplicas) IsEmpty() bool {
	return e == nil || len(e.Leaders)+len(e.LastKnown)+len(e.Bypassed) == 0
}

// HoldsCommits reports whether the controller relies on a replica outside the ISR to have all committed records. The leader must
// then commit nothing; see [ReleasesListsRange]. The receiver may be nil.
func (e *EligibleReplicas) HoldsCommits() bool { return e != nil && len(e.Leaders)+len(e.Synced) > 0 }

// IsBypassed reports whether a broker is in Bypassed. The receiver may be nil.
func (e *EligibleReplicas) IsBypassed(broker int32) bool {
	return e != nil && containsID(e.Bypassed, broker)
}

// Equal reports whether both have the same lists. Either may be nil.
func (e *EligibleReplicas) Equal(other *EligibleReplicas) bool {
	if e.IsEmpty() || other.IsEmpty() {
		return e.IsEmpty() == other.IsEmpty()
	}
	return equalIDs(e.Leaders, other.Leaders) && equalIDs(e.LastKnown, other.LastKnown) &&
		slices.Equal(e.LastKnownEnds, other.LastKnownEnds) && equalIDs(e.Synced, other.Synced) && equalIDs(e.Bypassed, other.Bypassed)
}

// Contains reports whether a broker is in Leaders or LastKnown. The receiver may be nil.
func (e *EligibleReplicas) Contains(broker int32) bool {
	return e != nil && (containsID(e.Leaders, broker) || containsID(e.LastKnown, broker))
}

// AwaitsReports reports whether the partition has no leader until its other replicas have reported their logs, because the last one in
// sync may have lost records that they have. Only then is a member of the ISR also last known.
func (p *Partition) AwaitsReports() bool {
	return p.Leader == NoLeader && len(p.ISR) == 1 && p.Eligible != nil && len(p.Eligible.LastKnownEnds) > 0 &&
		containsID(p.Eligible.LastKnown, p.ISR[0])
}

// In a record, each member of Synced and Bypassed is a further entry behind LastKnownEnds. Its leader epoch is one of these marks,
// which no log has, and its offset is the broker's id. A program that does not know the marks can read the record. As the controller,
// it drops them with its first change of the partition. That is needed, because it does not keep them true.
const (
	syncedMark   int32 = -2
	bypassedMark int32 = -3
)

func (e *EligibleReplicas) codeFields(c *codec) {
	id := func(id *int32) { codeInteger(c, id) }
	codeList(c, &e.Leaders, 1, id)
	codeList(c, &e.LastKnown, 1, id)
	ends := slices.Clip(e.LastKnownEnds)
	for _, broker := range e.Synced {
		ends = append(ends, LogEnd{LeaderEpoch: syncedMark, Offset: int64(broker)})
	}
	for _, broker := range e.Bypassed {
		ends = append(ends, LogEnd{LeaderEpoch: bypassedMark, Offset: int64(broker)})
	}
	codeList(c, &ends, 2, func(end *LogEnd) {
		codeInteger(c, &end.LeaderEpoch)
		codeInteger(c, &end.Offset)
	})
	if c.reads {
		e.setEnds(ends)
	}
}

// setEnds takes the marks off the end of a decoded list.
func (e *EligibleReplicas) setEnds(ends []LogEnd) {
	cut := func(mark int32) (brokers []int32) {
		for _, end := range slices.Backward(ends) {
			if end.LeaderEpoch != mark || end.Offset != int64(int32(end.Offset)) {
				break
			}
			brokers = append(brokers, int32(end.Offset))
		}
		ends = ends[:len(ends)-len(brokers)]
		slices.Reverse(brokers)
		return brokers
	}
	e.Bypassed = cut(bypassedMark)
	e.Synced = cut(syncedMark)
	if len(ends) > 0 {
		e.LastKnownEnds = ends
	}
}

// LogEnd says how far the log of a replica goes.
type LogEnd struct {
	LeaderEpoch int32 // of the last record; -1 if there is none
	Offset      int64 // the log end offset
}

// Compare returns a positive number if e goes further than other. The leader epoch counts first, as in Raft: if any of
// several logs has all committed records, the one that goes furthest has them.
func (e LogEnd) Compare(other LogEnd) int {
	return cmp.Or(cmp.Compare(e.LeaderEpoch, other.LeaderEpoch), cmp.Compare(e.Offset, other.Offset))
}

// ReplicaLog is a log that a broker has when it registers.
type ReplicaLog struct {
	TopicID   protocol.UUID
	Partition int32
	End       LogEnd
	// IsShort says that the log is known to lack records that it had. It counts as crashed, even if its broker has stopped cleanly.
	IsShort bool
	// SyncedEpoch is the broker epoch of an earlier process in which the replica has acknowledged only records that it had synced, as
	// barnabas.durable=on demands. It is 0 if none is known, and in a heartbeat.
	SyncedEpoch int64
	// IsEndUnknown says that a short log has also lost the evidence of how far it went.
	IsEndUnknown bool
}

// RequiredInSync returns how many replicas of a partition must be in sync for a commit. That is minISR, the value of
// min.insync.replicas, but at most the number of replicas.
//
// The replicas that a reassignment adds begin empty, so they count only once they are all in sync. Otherwise a partition with one
// replica and min.insync.replicas=2 would reject writes for as long as it is copied.
func RequiredInSync(minISR int, replicas, adding, isr []int32) int {
	added, areInSync := 0, true
	for _, id := range adding {
		if slices.Contains(replicas, id) {
			added++
			areInSync = areInSync && slices.Contains(isr, id)
		}
	}
	if areInSync {
		return min(minISR, len(replicas))
	}
	return min(minISR, max(1, len(replicas)-added))
}

// staticMinISRFeature is never finalized. A registration carries a setting in it, because Apache Kafka's controllers store
// features that they do not know.
const staticMinISRFeature = "barnabas.static.min.insync.replicas"

// StaticMinISRRange returns the entry for the features of a registration that reports min.insync.replicas
// of the broker's own configuration file. It also shows that the broker can read records with [EligibleReplicas].
func StaticMinISRRange(n int) FeatureRange {
	return FeatureRange{Name: staticMinISRFeature, Max: int16(min(n, math.MaxInt16))}
}

// releasesListsFeature is never finalized; see staticMinISRFeature.
const releasesListsFeature = "barnabas.releases.eligible.lists"

// ReleasesListsRange returns the entry for the features of a registration by which a broker makes a promise. As a leader, it commits
// nothing while [EligibleReplicas.HoldsCommits] is true. If its ISR has the minimum, it proposes that ISR, which empties the lists.
func ReleasesListsRange() FeatureRange { return FeatureRange{Name: releasesListsFeature, Max: 1} }

// ReleasesLists reports whether the broker has registered with [ReleasesListsRange].
func (b *Broker) ReleasesLists() bool { return slices.Contains(b.Features, ReleasesListsRange()) }

// StaticMinISR returns the value that the broker has registered with [StaticMinISRRange], and whether it has.
func (b *Broker) StaticMinISR() (n int, ok bool) {
	for _, f := range b.Features {
		if f.Name == staticMinISRFeature {
			return int(f.Max), true
		}
	}
	return 0, false
}
