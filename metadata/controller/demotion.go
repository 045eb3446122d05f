package controller

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/progress"
)

// This file collects the observations for package progress, and turns its verdicts into records.
//
// Invariant: no verdict causes an unclean election, and a demotion leaves each partition its leader or another one.

// DemoteSlowKey is the setting that lets the controller demote a broker that is much slower than its peers.
const DemoteSlowKey = "barnabas.demote.slow.brokers"

// noteProgress adds a heartbeat to the observations of its broker.
//
// The metadata changes all the time, so a broker seldom has the newest version. It is behind only while it lacks a version that
// existed at an earlier heartbeat. Once it is fenced for that, it needs all that existed at its last one.
func (c *Controller) noteProgress(m *metadata.Image, s *session, h *metadata.BrokerHeartbeat) {
	now := c.opts.Now()
	s.history.Note(c.limits, *h.Progress, isActive(m, h.ID), now)
	isFirst := s.awaitedSince.IsZero()
	s.isBehind = h.ImageVersion < m.Version() && (isFirst || h.ImageVersion < s.awaitedVersion)
	if isFirst || !s.isBehind {
		s.awaitedVersion, s.awaitedSince = m.Version(), now
	}
	if !m.IsAlive(h.ID) && m.IsDemoted(h.ID) {
		s.awaitedVersion = m.Version()
	}
}

// observe returns the observations of a broker, and false if it has not reported recently.
func (c *Controller) observe(id int32) (progress.Node, bool) {
	s := c.sessions[id]
	if s == nil {
		return progress.Node{}, false
	}
	node, ok := s.history.Node(c.limits, id, c.opts.Now())
	if s.isBehind {
		node.Behind = max(1, s.lastHeard.Sub(s.awaitedSince))
	}
	return node, ok
}

// judge returns the verdict on the sender of a heartbeat. A broker that does not observe its progress has no fault.
func (c *Controller) judge(m *metadata.Image, b *metadata.Broker, s *session, h *metadata.BrokerHeartbeat) progress.Verdict {
	if h.Progress == nil {
		return progress.Verdict{}
	}
	c.noteProgress(m, s, h)
	input := progress.Broker{
		Verdict:     progress.Verdict{Demotion: b.Demotion, IsFenced: b.Fenced && b.Demotion != nil},
		Record:      s.record,
		DemotesSlow: c.demotesSlow(m),
		IsNeeded:    func() bool { return c.isNeeded(m, b.ID) },
	}
	input.Node, _ = c.observe(b.ID)
	input.Peers = c.observePeers(m, b.ID)
	verdict, record := c.limits.Decide(input, c.opts.Now())
	s.record = record
	return verdict
}

// observePeers returns the observations of the other active brokers.
func (c *Controller) observePeers(m *metadata.Image, id int32) (peers []progress.Node) {
	for _, other := range m.Brokers() {
		if node, ok := c.observe(other.ID); ok && other.ID != id && isActive(m, other.ID) {
			peers = append(peers, node)
		}
	}
	return peers
}

// SlowBrokers returns the brokers that are slow enough for a demotion, but keep their roles: the cluster needs them, or
// [DemoteSlowKey] is off.
func (c *Controller) SlowBrokers(m *metadata.Image) (slow []metadata.BrokerFault) {
	for _, b := range m.Brokers() {
		node, hasReported := c.observe(b.ID)
		hasRoles := isActive(m, b.ID) && b.Demotion == nil
		if !hasReported || !hasRoles || !progress.LosesMuchTime(node.Progress) {
			continue
		}
		if fault := c.limits.Diagnose(node, c.observePeers(m, b.ID), c.opts.Now()); fault.IsSlow() {
			slow = append(slow, metadata.BrokerFault{ID: b.ID, Fault: *fault})
		}
	}
	return slow
}

func (c *Controller) demotesSlow(m *metadata.Image) bool {
	if value, ok := m.Config(metadata.BrokerResource, "")[DemoteSlowKey]; ok {
		return metadata.IsTrue(value)
	}
	return !c.opts.KeepsSlowBrokers
}

// isNeeded reports whether the cluster cannot spare a broker: another one is demoted, another one with replicas is down or about to
// stop, or a partition has too few replicas in sync without this one.
func (c *Controller) isNeeded(m *metadata.Image, broker int32) bool {
	for _, other := range m.Brokers() {
		s := c.sessions[other.ID]
		isMissing := m.ReplicaCount(other.ID) > 0 && (!isActive(m, other.ID) || c.isSilent(other.ID) || (s != nil && s.wantsToStop))
		if other.ID != broker && (isMissing || other.Demotion != nil) {
			return true
		}
	}
	for t := range m.Topics() {
		for _, p := range t.Partitions {
			if p.HasReplica(broker) && !p.InISR(broker) && len(p.ISR) < max(2, leaderMinISR(m, t.Name, p)) {
				return true
			}
		}
	}
	return false
}

// IsReportedGone reports whether a broker has sent this controller no heartbeat yet, and another broker has failed to reach it, and
// only it, for a whole session. Each new controller begins all sessions anew. While a slow voter makes the controller change every few
// seconds, no session would ever expire.
func (c *Controller) IsReportedGone(m *metadata.Image, b *metadata.Broker) bool {
	s := c.sessions[b.ID]
	if s == nil || !s.isInherited || b.Fenced || b.Demotion != nil || b.ID == c.opts.LocalBroker {
		return false
	}
	return slices.ContainsFunc(m.Brokers(), func(witness *metadata.Broker) bool {
		report, _ := c.observe(witness.ID)
		failsElsewhere := slices.ContainsFunc(report.Unreachable, func(peer metadata.FailingPeer) bool {
			return peer.ID != b.ID && peer.For >= c.limits.Overdue
		})
		isSound := witness.Demotion == nil || witness.Demotion.IsSlow()
		return isSound && !failsElsewhere && report.FailingFor(b.ID) >= max(c.opts.SessionTimeout, 2*c.limits.Overdue)
	})
}

// applyVerdict returns the records that put a verdict into force, or keep it so: an ISR that has grown can spare the broker.
// It also returns the leaderships whose hand-over the controller waits for.
func (c *Controller) applyVerdict(m *metadata.Image, b *metadata.Broker, v progress.Verdict) (records []metadata.Record, awaited []metadata.HandOverID) {
	if v.Demotion != b.Demotion {
		records = append(records, &metadata.DemotionRecord{ID: b.ID, Epoch: b.Epoch, Fault: v.Demotion})
		m = imageAfter(m, records)
	}
	if b.Fenced {
		return records, nil
	}
	moves, awaited := c.moveRoles(m, b, v)
	// A broker that cannot apply a change of a topic stops serving its followers. So all its roles move together.
	cannotApply := v.IsFenced || (v.Demotion != nil && v.Demotion.Cause == metadata.CauseStalledDisk)
	switch {
	case cannotApply && len(awaited) > 0:
		return records, awaited
	case v.IsFenced:
		return append(records, c.fence(m, b)...), nil
	}
	return append(records, moves...), awaited
}

// withdraw returns the record that takes a demoted broker out of the roles that a partition can give to others, or nil. A slow broker
// still adds to the safety of the records, so it leaves two replicas behind even if one would do for min.insync.replicas.
func (c *Controller) withdraw(change *partitionChange, broker int32, fault *metadata.Fault) *metadata.PartitionChangeRecord {
	// A broker that has died is active until its session ends. It must not take over, nor count as a replica that remains.
	leader := change.partition.Leader
	change.acceptable = func(id int32) bool { return isActive(change.image, id) && (id == leader || !c.isSilent(id)) }
	healthy := countOthers(change.isr, broker, func(id int32) bool { return change.canLeadWell(id) && !c.isSilent(id) })
	if healthy == 0 {
		return nil
	}
	needed := leaderMinISR(change.image, change.topic, change.partition)
	if fault.IsSlow() {
		needed = max(needed, 2)
	}
	if change.image.Broker(broker).DelaysFollowing() && healthy >= needed {
		change.isr = without(change.isr, []int32{broker})
	} else if leader != broker {
		return nil
	}
	return change.build()
}

// firstLeader returns the leader of a new partition with a given ISR.
func firstLeader(m *metadata.Image, isr []int32) int32 {
	return isr[max(0, slices.IndexFunc(isr, func(id int32) bool { return !m.IsDemoted(id) }))]
}

// Unapplied returns the other brokers that are not known to have applied a version of the metadata, in ascending order. It leaves
// out those that were shut down, which catch up before they serve again.
func (c *Controller) Unapplied(m *metadata.Image, version int64) (brokers []int32) {
	for _, b := range m.Brokers() {
		s := c.sessions[b.ID]
		hasApplied := b.ID == c.opts.LocalBroker || (s != nil && s.imageVersion >= version)
		isShutDown := b.Fenced && b.InControlledShutdown
		if !hasApplied && !isShutDown {
			brokers = append(brokers, b.ID)
		}
	}
	return brokers
}
