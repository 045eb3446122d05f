package controller

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file keeps the eligible leader replicas (KIP-966). A leader commits nothing while its ISR is smaller than
// min.insync.replicas. So a replica that leaves the ISR at that point keeps all committed records, and can lead when the last
// replica in sync is down, or returns from a power cut with a short log. A replica is in one of these states:
//
//  1. In sync.
//  2. Eligible: it has left an ISR that is below the minimum now. It is elected if no replica in sync can lead.
//  3. Last known: it was in sync or eligible, and has returned from an unclean stop or with a short log. Its log end is noted.
//     If it is also synced, a majority of the replicas can elect it; see majority.go.
//  4. Behind. An eligible replica is, as soon as the ISR has the minimum again. A last known one is when the leader proposes
//     such an ISR: until then, the other replicas in sync may have stopped at the same moment, and may return with less.
//
// A replica that is behind may still have more than the others after their power cut, so its broker reports the end of its log while
// the partition has no leader. Replicas whose brokers fall silent together leave the ISR in one step, and are all eligible.
//
// Two more things differ from Apache Kafka. The ISR is never empty: its last member stays while it is down. If that member returns
// from an unclean stop, an eligible replica takes its place, also one that is down, and the partition waits for it. And if there
// is no eligible replica, the place goes to the log that goes furthest, where Apache Kafka takes the last leader.
//
// Invariant: while a partition has eligible replicas, its leader commits nothing. Either the ISR is smaller than the minimum that the
// leader uses, or the leader waits for the lists to be emptied (see majority.go). The entry that lowers the minimum also empties the
// lists, and a leader never sees a partition state that is newer than its settings.

const minISRKey = "min.insync.replicas"

// keepsEligibleReplicas reports whether the feature is on, and all brokers have reported their minimum. An import keeps the
// registrations of Apache Kafka's brokers, which lack their min.insync.replicas until those brokers return as Barnabas.
func keepsEligibleReplicas(m *metadata.Image) bool {
	if m.Feature(metadata.EligibleReplicasFeature) < 1 {
		return false
	}
	return !slices.ContainsFunc(m.Brokers(), func(b *metadata.Broker) bool {
		_, ok := b.StaticMinISR()
		return !ok
	})
}

// minISROf returns min.insync.replicas of a topic as a broker sees it. If that is not known it returns 1, with which no replica
// is eligible.
func minISROf(m *metadata.Image, topic string, broker *metadata.Broker) int {
	if broker == nil {
		return 1
	}
	for _, values := range []map[string]string{
		m.Config(metadata.TopicResource, topic),
		m.Config(metadata.BrokerResource, brokerName(broker.ID)),
		m.Config(metadata.BrokerResource, ""),
	} {
		if value, ok := values[minISRKey]; ok {
			n, _ := strconv.Atoi(strings.TrimSpace(value))
			return max(1, n)
		}
	}
	n, _ := broker.StaticMinISR()
	return max(1, n)
}

// leaderMinISR returns the minimum that the leader of a partition uses; see [metadata.RequiredInSync]. Without a leader, the
// replica that the partition waits for counts as one.
func leaderMinISR(m *metadata.Image, topic string, p *metadata.Partition) int {
	if len(p.ISR) == 0 {
		return 0
	}
	return metadata.RequiredInSync(minISROf(m, topic, m.Broker(leaderOrAwaited(p))), p.Replicas, p.Adding, p.ISR)
}

// leaderOrAwaited returns the leader of a partition, or else the replica that it waits for.
func leaderOrAwaited(p *metadata.Partition) int32 {
	if p.Leader == metadata.NoLeader && len(p.ISR) > 0 {
		return p.ISR[0]
	}
	return p.Leader
}

// isBelowMinISR reports whether a partition commits no records.
func isBelowMinISR(m *metadata.Image, topic string, p *metadata.Partition) bool {
	return len(p.ISR) < leaderMinISR(m, topic, p)
}

// mayBeElected reports whether a replica is in sync, eligible or last known.
func mayBeElected(p *metadata.Partition, broker int32) bool {
	return p.InISR(broker) || p.Eligible.Contains(broker)
}

// hasBetterReplica reports whether a partition without a leader may have a better replica to wait for than that of a broker
// that may have lost records. Several replicas stay in sync if the whole cluster stops: the others will be back, or have registered
// again. They also do after the quorum was recovered from one node, and the others may then be lost for good.
func (c *Controller) hasBetterReplica(m *metadata.Image, p *metadata.Partition, broker int32) bool {
	if e := p.Eligible; e != nil && len(e.Leaders)+len(e.LastKnown) > 0 {
		return true
	}
	return slices.ContainsFunc(p.ISR, func(id int32) bool {
		other := m.Broker(id)
		hasStopped := other != nil && other.InControlledShutdown
		isBack := c.sessions[id] != nil && !c.sessions[id].isInherited
		return id != broker && (hasStopped || isBack) && keepsEligibleReplicas(m)
	})
}

// lastKnownReplica is a replica that had all committed records before an unclean stop.
type lastKnownReplica struct {
	broker int32
	end    metadata.LogEnd
}

// loadEligible copies the partition's lists into the desired state.
func (b *partitionChange) loadEligible() {
	e := b.partition.Eligible
	if e == nil {
		return
	}
	b.eligible, b.synced, b.bypassed = e.Leaders, e.Synced, e.Bypassed
	b.awaitsReports = b.partition.AwaitsReports()
	for i := range min(len(e.LastKnown), len(e.LastKnownEnds)) {
		b.lastKnown = append(b.lastKnown, lastKnownReplica{e.LastKnown[i], e.LastKnownEnds[i]})
	}
}

// markIneligible notes that a replica may lack committed records. It does not become or stay eligible, or synced.
func (b *partitionChange) markIneligible(broker int32) {
	b.ineligible = append(b.ineligible, broker)
	b.eligible = without(b.eligible, []int32{broker})
	b.synced = without(b.synced, []int32{broker})
}

// replaceLog notes that a replica may have lost records, and how far its log goes now. The argument l is nil if the log is
// gone. If the replica is the last one in sync, a better one takes its place.
func (b *partitionChange) replaceLog(broker int32, l *metadata.ReplicaLog) {
	previous := b.image.Broker(broker)
	isSynced := l != nil && previous != nil && !b.awaitsReports && b.staysSynced(broker, *l, previous.Epoch)
	b.markIneligible(broker)
	b.forgetLastKnown(broker)
	if isSynced {
		b.synced = append(b.synced, broker)
	}
	if l != nil {
		// Among equal logs the replica that was heard of last comes first: it is the most likely to run.
		b.lastKnown = slices.Insert(b.lastKnown, 0, lastKnownReplica{broker, l.End})
		slices.SortStableFunc(b.lastKnown, func(x, y lastKnownReplica) int { return compareEnds(&y.end, &x.end) })
	}
	if !slices.Equal(b.partition.ISR, []int32{broker}) {
		return
	}
	// With a minimum of 1, a replica that has not synced its records does not wait for an eligible one that is down. No majority could
	// end that wait, and such a topic has chosen availability.
	mayWait := isSynced || l == nil || l.IsShort || isBelowMinISR(b.image, b.topic, b.partition)
	switch {
	case slices.ContainsFunc(b.eligible, b.mayLead):
		// The election takes it.
	case b.awaitsReports:
		// It has started once more, and still lacks what it had lost.
	case len(b.eligible) > 0 && mayWait:
		b.isr = []int32{b.eligible[0]}
	case len(b.lastKnown) > 0:
		b.isr = []int32{b.furthestLog()}
	}
	if l != nil && l.IsEndUnknown && slices.Equal(b.isr, []int32{broker}) {
		b.awaitReports()
	}
}

// furthestLog returns the replica whose log goes furthest: the first last known one, or one that is in no list. The log of such
// a replica must end in the same leader epoch. Only then it contains the other: a later epoch may have diverged before committed
// records.
func (b *partitionChange) furthestLog() int32 {
	best := b.lastKnown[0]
	for _, id := range b.replicas {
		l, ok := b.reportedLog(id)
		if ok && !mayBeElected(b.partition, id) && l.End.LeaderEpoch == best.end.LeaderEpoch && l.End.Offset > best.end.Offset {
			best = lastKnownReplica{broker: id, end: l.End}
		}
	}
	return best.broker
}

// reportedLog returns what a broker that still sends heartbeats has said about its log, since the partition has been without a leader.
func (b *partitionChange) reportedLog(broker int32) (l metadata.ReplicaLog, ok bool) {
	s := b.controller.sessions[broker]
	if s == nil || b.controller.isSilent(broker) {
		return l, false
	}
	l, ok = s.logs[leaderlessEpoch{partition: partitionKey{b.topicID, b.number}, leaderEpoch: b.partition.LeaderEpoch}]
	return l, ok
}

// leaderlessEpoch is a time in which a partition has no leader. The next leader can make a replica truncate its log.
type leaderlessEpoch struct {
	partition   partitionKey
	leaderEpoch int32
}

// leaderlessLogs returns those logs whose partitions have no leader, so that the logs do not change.
func leaderlessLogs(m *metadata.Image, logs []metadata.ReplicaLog) (found map[leaderlessEpoch]metadata.ReplicaLog) {
	for _, l := range logs {
		p := m.TopicByID(l.TopicID).Partition(l.Partition)
		if p == nil || p.Leader != metadata.NoLeader {
			continue
		}
		if found == nil {
			found = map[leaderlessEpoch]metadata.ReplicaLog{}
		}
		found[leaderlessEpoch{partition: partitionKey{l.TopicID, l.Partition}, leaderEpoch: p.LeaderEpoch}] = l
	}
	return found
}

func (b *partitionChange) forgetLastKnown(broker int32) {
	b.lastKnown = slices.DeleteFunc(b.lastKnown, func(r lastKnownReplica) bool { return r.broker == broker })
}

// electEligible returns an eligible replica that can lead, or NoLeader. The one that has left the ISR last has the most records
// above the high watermark, so it comes first.
func (b *partitionChange) electEligible() int32 {
	for _, id := range b.eligible {
		if slices.Contains(b.replicas, id) && b.mayLead(id) {
			return id
		}
	}
	return metadata.NoLeader
}

// setEligible sets the lists in a record whose other fields are complete.
func (b *partitionChange) setEligible(r *metadata.PartitionChangeRecord) {
	if r.ISR == nil && b.partition.Eligible == nil && !b.awaitsReports {
		return
	}
	lists := b.eligibleAfter(b.partition.Merge(r))
	if !lists.Equal(b.partition.Eligible) {
		r.Eligible = &lists
	}
}

// eligibleAfter returns the lists for the next state of the partition.
//
// A mirror has none; see mayLoseCommitted.
func (b *partitionChange) eligibleAfter(next *metadata.Partition) (lists metadata.EligibleReplicas) {
	if !keepsEligibleReplicas(b.image) || mayLoseCommitted(b.image.Topic(b.topic).Mirror) {
		return lists
	}
	isOutside := func(id int32) bool { return next.HasReplica(id) && !next.InISR(id) }
	for _, id := range b.bypassed {
		if isOutside(id) {
			lists.Bypassed = append(lists.Bypassed, id)
		}
	}
	minimum := leaderMinISR(b.image, b.topic, next)
	isBelow := len(next.ISR) < minimum
	if b.isUnclean || (!isBelow && b.isFromLeader) {
		return lists
	}
	commitsNothing := isBelow || leaderReleasesLists(b.image, next)
	staysComplete := func(id int32) bool { return commitsNothing && isOutside(id) && b.hasWorkingLog(id) }
	// A replica that leaves a sufficient ISR does not become eligible. The leader would have to ask before it commits again, and that
	// would slow down each failover.
	var leaving []int32
	if isBelow || b.isAllSilent {
		leaving = without(b.partition.ISR, b.ineligible)
	}
	for _, id := range slices.Concat(leaving, b.eligible) {
		if staysComplete(id) {
			lists.Leaders = append(lists.Leaders, id)
		}
	}
	for _, r := range b.lastKnown {
		isSynced := slices.Contains(b.synced, r.broker) && staysComplete(r.broker)
		if isSynced {
			lists.Synced = append(lists.Synced, r.broker)
		}
		awaitsReports := b.awaitsReports && next.Leader == metadata.NoLeader && next.InISR(r.broker)
		if isSynced || awaitsReports || (minimum >= 2 && isOutside(r.broker)) {
			lists.LastKnown = append(lists.LastKnown, r.broker)
			lists.LastKnownEnds = append(lists.LastKnownEnds, r.end)
		}
	}
	return lists
}

// mayLoseCommitted reports whether the leader of a mirror can remove committed records, for which it waits only for the ISR. That of
// a draining topic cannot, and it may have the only copy of its records. m may be nil.
func mayLoseCommitted(m *metadata.TopicMirror) bool {
	return m != nil && m.State != metadata.MirrorWritable && m.State != metadata.MirrorDraining
}

// hasWorkingLog reports whether nothing is known against the log of a replica, whether or not its broker runs.
func (b *partitionChange) hasWorkingLog(id int32) bool {
	broker := b.image.Broker(id)
	hasFailed := b.controller.hasFailed(id, protocol.TopicPartition{Topic: b.topic, Partition: b.number})
	return broker != nil && !hasFailed && broker.HasDirectory(b.partition.Directory(id))
}

// returningLogs is what a registration says about the logs of a broker.
type returningLogs struct {
	isClean bool
	listed  map[partitionKey]*metadata.ReplicaLog // nil if the broker has not listed its logs
}

func newReturningLogs(r *metadata.BrokerRegistration, isClean bool) returningLogs {
	logs := returningLogs{isClean: isClean}
	if r.Logs != nil {
		logs.listed = make(map[partitionKey]*metadata.ReplicaLog, len(r.Logs))
	}
	for i, l := range r.Logs {
		logs.listed[partitionKey{l.TopicID, l.Partition}] = &r.Logs[i]
	}
	return logs
}

// find reports whether a log is as the broker's previous process has left it. found is nil if the log is not listed.
func (l returningLogs) find(key partitionKey) (isIntact bool, found *metadata.ReplicaLog) {
	found = l.listed[key]
	if found == nil {
		return l.isClean && l.listed == nil, nil
	}
	return l.isClean && !found.IsShort, found
}

// withoutStaleEligible appends to records what empties the lists that the records make invalid: those of partitions whose ISR
// has only the new minimum, or all lists if the feature is switched off. A higher minimum leaves the lists valid.
func withoutStaleEligible(m *metadata.Image, records []metadata.Record) []metadata.Record {
	changes := slices.DeleteFunc(slices.Clone(records), func(r metadata.Record) bool {
		switch r := r.(type) {
		case *metadata.ConfigRecord:
			return r.Name != minISRKey
		case *metadata.FeatureRecord:
			return r.Name != metadata.EligibleReplicasFeature
		}
		return true
	})
	if len(changes) == 0 {
		return records
	}
	next := imageAfter(m, changes)
	isOn := next.Feature(metadata.EligibleReplicasFeature) > 0
	for t := range next.Topics() {
		for i, p := range t.Partitions {
			if p.Eligible == nil {
				continue
			}
			switch {
			case !isOn:
				records = append(records, clearEligibleRecord(t, i))
			case isBelowMinISR(m, t.Name, p) && !isBelowMinISR(next, t.Name, p):
				lists := &metadata.EligibleReplicas{Bypassed: p.Eligible.Bypassed}
				records = append(records, &metadata.PartitionChangeRecord{TopicID: t.ID, Partition: int32(i), Eligible: lists})
			}
		}
	}
	return records
}

func clearEligibleRecord(t *metadata.Topic, partition int) metadata.Record {
	return &metadata.PartitionChangeRecord{TopicID: t.ID, Partition: int32(partition), Eligible: &metadata.EligibleReplicas{}}
}

// imageAfter returns the image that records lead to. If one does not fit, it returns m: the store rejects such records.
func imageAfter(m *metadata.Image, records []metadata.Record) *metadata.Image {
	draft := metadata.NewDraft(m)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			return m
		}
	}
	next, _ := draft.Finish(m.Version())
	return next
}
