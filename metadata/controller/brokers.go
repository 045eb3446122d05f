package controller

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RegisterBroker registers a broker. version is the version that the image will have once the record is applied. A new
// incarnation (a restarted process) of the broker gets that version as its broker epoch, or its previous epoch plus one if
// that is higher.
//
// An earlier incarnation that is still in ISRs is first removed from them, as if it had been fenced, because the new one may
// have lost records. If the broker is the only in-sync replica, it stays in the ISR and keeps the leadership. The leader
// epoch is then raised unless the broker stopped cleanly. With eligible leader replicas, a replica that is known to have all
// committed records takes its place; see eligible.go.
func (c *Controller) RegisterBroker(m *metadata.Image, r metadata.BrokerRegistration, version int64) ([]metadata.Record, int64, error) {
	if r.ClusterID != "" && r.ClusterID != m.ClusterID() {
		return nil, 0, protocol.Errorf(protocol.ErrInconsistentClusterID, "Expected cluster ID %s, but got cluster ID %s", m.ClusterID(), r.ClusterID)
	}
	if r.ID < 0 {
		return nil, 0, protocol.Errorf(protocol.ErrInvalidRegistration, "Invalid broker ID %d", r.ID)
	}
	old := m.Broker(r.ID)
	if old != nil && old.Incarnation != r.Incarnation && !sharesDirectory(old, &r) && c.hasSession(old) {
		return nil, 0, protocol.Errorf(protocol.ErrDuplicateBrokerRegistration, "Another broker is registered with that broker id.")
	}
	if err := checkDirectories(m, &r); err != nil {
		return nil, 0, err
	}
	if err := checkFeatures(m, &r); err != nil {
		return nil, 0, err
	}
	if old != nil {
		version = max(version, old.Epoch+1)
	}
	broker := metadata.Broker{ID: r.ID, Epoch: version, Incarnation: r.Incarnation, Endpoints: slices.Clone(r.Endpoints), Rack: r.Rack,
		Features: slices.Clone(r.Features), LogDirs: slices.Clone(r.LogDirs), Fenced: r.Fenced, Budget: r.Budget}
	slices.SortFunc(broker.LogDirs, compareUUIDs)
	var records []metadata.Record
	if old != nil && old.Incarnation == r.Incarnation {
		broker.Epoch, broker.Fenced, broker.InControlledShutdown = old.Epoch, old.Fenced, old.InControlledShutdown
		return append(records, &metadata.BrokerRecord{Broker: broker}), broker.Epoch, nil
	}
	clean := old != nil && r.PreviousEpoch == old.Epoch
	c.sessions[r.ID] = &session{epoch: broker.Epoch, lastHeard: c.opts.Now(), imageVersion: -1, shutdownVersion: -1,
		logs: leaderlessLogs(m, r.Logs)}
	records = c.replaceIncarnation(m, &broker, newReturningLogs(&r, clean))
	records = append(records, &metadata.BrokerRecord{Broker: broker})
	if !broker.Fenced {
		if m.Feature(metadata.EligibleReplicasFeature) > 0 {
			m = imageAfter(m, records) // the broker may have lost its place in partitions without a leader
		}
		records = append(records, c.electLeaderless(m, &broker)...)
	}
	return records, broker.Epoch, nil
}

// sharesDirectory reports whether a registration lists a data directory that the broker's earlier registration also lists.
// A running broker holds a lock on its directories, so the earlier process has ended, and the new one need not wait for
// its session to expire.
func sharesDirectory(old *metadata.Broker, r *metadata.BrokerRegistration) bool {
	return slices.ContainsFunc(r.LogDirs, func(dir protocol.UUID) bool { return slices.Contains(old.LogDirs, dir) })
}

func compareUUIDs(a, b protocol.UUID) int { return slices.Compare(a[:], b[:]) }

func checkDirectories(m *metadata.Image, r *metadata.BrokerRegistration) error {
	for i, dir := range r.LogDirs {
		if dir == metadata.DirectoryUnassigned || dir == metadata.DirectoryLost || dir == metadata.DirectoryMigrating {
			return protocol.Errorf(protocol.ErrInvalidRegistration, "Reserved directory ID in request")
		}
		if slices.Contains(r.LogDirs[:i], dir) {
			return protocol.Errorf(protocol.ErrInvalidRegistration, "Duplicate directory ID in request")
		}
		for _, b := range m.Brokers() {
			if b.ID != r.ID && slices.Contains(b.LogDirs, dir) {
				return protocol.Errorf(protocol.ErrInvalidRegistration, "Broker %d is already registered with directory %s", b.ID, dir)
			}
		}
	}
	return nil
}

// checkFeatures returns an error if the broker does not support a finalized feature level.
func checkFeatures(m *metadata.Image, r *metadata.BrokerRegistration) error {
	for _, name := range m.Features() {
		if name == metadata.LevelFeature {
			continue // the store has checked it when the broker's node joined
		}
		level := m.Feature(name)
		var supported metadata.FeatureRange
		for _, f := range r.Features {
			if f.Name == name {
				supported = f
			}
		}
		if len(r.Features) > 0 && (level < supported.Min || level > supported.Max) {
			return protocol.Errorf(protocol.ErrUnsupportedVersion, "Unable to register because the broker does not support finalized version %d of %s. "+
				"The broker wants a version between %d and %d, inclusive.", level, name, supported.Min, supported.Max)
		}
	}
	return nil
}

// replaceIncarnation removes the broker's earlier incarnation from leaderships and ISRs, and from the eligible replicas of
// partitions whose records it may have lost.
func (c *Controller) replaceIncarnation(m *metadata.Image, broker *metadata.Broker, logs returningLogs) []metadata.Record {
	var records []metadata.Record
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if !mayBeElected(p, broker.ID) {
				continue
			}
			isAlone := len(p.ISR) == 1 && p.Eligible == nil
			keepsLeading := isAlone && p.Leader == broker.ID && !broker.Fenced
			if keepsLeading && broker.HasDirectory(p.Directory(broker.ID)) {
				if !logs.isClean {
					leader := broker.ID
					records = append(records, &metadata.PartitionChangeRecord{TopicID: t.ID, Partition: int32(i), Leader: &leader})
				}
				continue
			}
			isIntact, found := logs.find(partitionKey{t.ID, int32(i)})
			// A crash may have cost nothing, but a short log has certainly lost records. So any other replica in sync is worth the wait.
			mustYield := found != nil && found.IsShort && (len(p.ISR) > 1 || found.IsEndUnknown)
			if p.Leader == metadata.NoLeader && !mustYield && (isIntact || !c.hasBetterReplica(m, p, broker.ID)) {
				continue // the partition has waited for this broker to come back
			}
			b := c.newDeparture(m, t, int32(i), broker.ID)
			if !isIntact {
				b.replaceLog(broker.ID, found)
			}
			records = b.appendRecord(records)
		}
	}
	return records
}

// newDeparture returns the change that takes a broker out of a partition's ISR and leadership.
func (c *Controller) newDeparture(m *metadata.Image, t *metadata.Topic, number, broker int32) *partitionChange {
	b := c.newPartitionChange(m, t, number)
	b.isr = without(b.partition.ISR, []int32{broker})
	b.acceptable = func(id int32) bool { return id != broker && isActive(m, id) }
	b.allowUncleanByConfig()
	return b
}

// leaveAllISRs takes a broker out of every ISR and leadership.
func (c *Controller) leaveAllISRs(m *metadata.Image, broker int32) []metadata.Record {
	var records []metadata.Record
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if p.InISR(broker) {
				records = c.newDeparture(m, t, int32(i), broker).appendRecord(records)
			}
		}
	}
	return records
}

// LeaveISRs takes a broker out of the ISRs and leaderships of partitions whose logs it cannot serve.
func (c *Controller) LeaveISRs(m *metadata.Image, broker int32, partitions []protocol.TopicPartition) []metadata.Record {
	var records []metadata.Record
	for _, tp := range partitions {
		if p := m.Partition(tp); p != nil && p.InISR(broker) {
			b := c.newDeparture(m, m.Topic(tp.Topic), tp.Partition, broker)
			b.markIneligible(broker)
			records = b.appendRecord(records)
		}
	}
	return records
}

// TakeOver is called when this controller has just become active. It removes brokers that are not active from ISRs and
// leaderships, because they may have gone while there was no controller. The local broker counts as active: it is about to
// register.
func (c *Controller) TakeOver(m *metadata.Image) []metadata.Record {
	local := m.Broker(c.opts.LocalBroker)
	if local == nil {
		local = &metadata.Broker{ID: c.opts.LocalBroker}
	}
	isThere := func(id int32) bool { return id == local.ID || isActive(m, id) }
	var records []metadata.Record
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			gone := slices.DeleteFunc(slices.Clone(p.ISR), isThere)
			if len(gone) == 0 && p.Leader != metadata.NoLeader {
				continue
			}
			b := c.newPartitionChange(m, t, int32(i))
			b.active = local
			b.allowUncleanByConfig()
			if isr := without(p.ISR, gone); len(isr) > 0 {
				b.isr = isr
			}
			if record := b.build(); record != nil {
				records = append(records, record)
			}
		}
	}
	return records
}

// electLeaderless elects leaders for partitions without one, after broker has become active.
func (c *Controller) electLeaderless(m *metadata.Image, broker *metadata.Broker) []metadata.Record {
	var records []metadata.Record
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if p.Leader != metadata.NoLeader {
				continue
			}
			b := c.newPartitionChange(m, t, int32(i))
			b.active = broker
			b.allowUncleanByConfig()
			if record := b.build(); record != nil {
				records = append(records, record)
			}
		}
	}
	return records
}

// hasSession reports whether the broker is unfenced and has sent a heartbeat within the session timeout.
func (c *Controller) hasSession(b *metadata.Broker) bool {
	if b.ID == c.opts.LocalBroker {
		// Two incarnations of the local broker cannot overlap: they share the controller's process and the lock on its
		// directories.
		return false
	}
	s := c.sessions[b.ID]
	return s != nil && !b.Fenced && c.opts.Now().Sub(s.lastHeard) < c.opts.SessionTimeout
}

// Heartbeat keeps a broker alive and moves it between fenced, active and shutting down.
func (c *Controller) Heartbeat(m *metadata.Image, h metadata.BrokerHeartbeat) ([]metadata.Record, metadata.BrokerHeartbeatResult, error) {
	var result metadata.BrokerHeartbeatResult
	if err := checkBrokerEpoch(m, h.ID, h.Epoch); err != nil {
		return nil, result, err
	}
	b := m.Broker(h.ID)
	s := c.sessionOf(b)
	s.lastHeard, s.imageVersion = c.opts.Now(), h.ImageVersion
	s.logs = leaderlessLogs(m, h.Logs)
	s.noteHandOvers(m, &h)
	verdict := c.judge(m, b, s, &h)
	s.isFencedEarly = verdict.IsFenced
	recovered := s.noteFailed(h.FailedReplicas)
	// Broker epochs imported from Apache Kafka can exceed the image version.
	result.IsCaughtUp = h.ImageVersion >= min(b.Epoch, m.Version()) && !verdict.IsFenced
	var records []metadata.Record
	switch {
	case h.AsksToStop:
		records, result.WaitReason, _ = c.RequestStop(m, h.ID, h.Epoch) // the epoch has been checked
		result.IsFenced, result.MayStop = b.Fenced, result.WaitReason == ""
	case b.Fenced && h.WantShutDown:
		if !b.InControlledShutdown {
			records = append(records, brokerChangeRecord(b, true, true))
		}
		result.IsFenced, result.ShouldShutDown = true, true
	// A broker in controlled shutdown stays fenced: a heartbeat from it that asks to be unfenced is a delayed one.
	case b.Fenced && !h.WantFence && result.IsCaughtUp && !b.InControlledShutdown:
		active := *b
		active.Fenced = false
		records = append(records, brokerChangeRecord(b, false, false))
		records = append(records, c.electLeaderless(m, &active)...)
	case b.Fenced:
		result.IsFenced = true
	case h.WantShutDown && !h.WantFence && leadsAny(m, b.ID):
		// InControlledShutdown is set already if the broker has asked for the permission to stop.
		records = append([]metadata.Record{brokerChangeRecord(b, false, true)}, c.leaveAllISRs(m, b.ID)...)
		s.shutdownVersion = m.Version() + 1
	case h.WantFence, h.WantShutDown && c.othersKnowNewLeaders(m, b, s):
		records = append(c.leaveAllISRs(m, b.ID), brokerChangeRecord(b, true, b.InControlledShutdown || h.WantShutDown))
		result.IsFenced, result.ShouldShutDown = true, h.WantShutDown
	}
	// Take at most one of these steps per heartbeat, because two of them could change the same partition. Nothing is lost:
	// the next heartbeat reports the failures again.
	if len(records) == 0 && recovered && isActive(m, b.ID) {
		records = c.electLeaderless(m, b)
	}
	if len(records) == 0 && !result.ShouldShutDown {
		records, result.HandOvers = c.applyVerdict(m, b, verdict)
		result.IsFenced = result.IsFenced || (verdict.IsFenced && len(result.HandOvers) == 0)
	}
	result.IsDemoted, result.IsStale = verdict.Demotion != nil, verdict.IsFenced && result.IsFenced
	if len(records) == 0 {
		records = c.removeFailedDirectories(m, b, h.OfflineDirs)
	}
	if len(records) == 0 {
		records = c.LeaveISRs(m, b.ID, h.FailedReplicas)
	}
	if len(records) == 0 {
		records = c.electReported(m, s)
	}
	return records, result, nil
}

// sessionOf returns the session of a broker's present registration, and starts one if there is none.
func (c *Controller) sessionOf(b *metadata.Broker) *session {
	s := c.sessions[b.ID]
	if s == nil || s.epoch != b.Epoch {
		s = &session{epoch: b.Epoch, lastHeard: c.opts.Now(), imageVersion: -1, shutdownVersion: -1}
		c.sessions[b.ID] = s
	}
	return s
}

func brokerChangeRecord(b *metadata.Broker, fenced, shutdown bool) metadata.Record {
	r := &metadata.BrokerChangeRecord{ID: b.ID, Epoch: b.Epoch}
	if fenced != b.Fenced {
		r.Fenced = &fenced
	}
	if shutdown != b.InControlledShutdown {
		r.InControlledShutdown = &shutdown
	}
	return r
}

// leadsAny reports whether a broker leads a partition.
func leadsAny(m *metadata.Image, broker int32) bool {
	for t := range m.Topics() {
		for _, p := range t.Partitions {
			if p.Leader == broker {
				return true
			}
		}
	}
	return false
}

// othersKnowNewLeaders reports whether all other active brokers have applied the metadata that moved the leaderships of a
// stopping broker away.
func (c *Controller) othersKnowNewLeaders(m *metadata.Image, b *metadata.Broker, s *session) bool {
	if !b.InControlledShutdown {
		return true
	}
	for _, other := range m.Brokers() {
		if os := c.sessions[other.ID]; other.ID != b.ID && isActive(m, other.ID) && os != nil &&
			other.ID != c.opts.LocalBroker && os.imageVersion < s.shutdownVersion {
			return false
		}
	}
	return true
}

// removeFailedDirectories removes the broker from the ISRs of partitions in directories that have failed, and the directories
// from its registration.
func (c *Controller) removeFailedDirectories(m *metadata.Image, b *metadata.Broker, offline []protocol.UUID) []metadata.Record {
	online := slices.DeleteFunc(slices.Clone(b.LogDirs), func(id protocol.UUID) bool { return slices.Contains(offline, id) })
	if len(online) == len(b.LogDirs) {
		return nil
	}
	var records []metadata.Record
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			dir := p.Directory(b.ID)
			hasFailed := slices.Contains(b.LogDirs, dir) && !slices.Contains(online, dir)
			if hasFailed && mayBeElected(p, b.ID) {
				change := c.newDeparture(m, t, int32(i), b.ID)
				change.markIneligible(b.ID)
				records = change.appendRecord(records)
			}
		}
	}
	return append(records, &metadata.BrokerChangeRecord{ID: b.ID, Epoch: b.Epoch, LogDirs: &online})
}

// UnregisterBroker removes a broker's registration, and takes the broker out of all ISRs, leaderships and eligible replicas.
func (c *Controller) UnregisterBroker(m *metadata.Image, id int32) ([]metadata.Record, error) {
	b := m.Broker(id)
	if b == nil {
		return nil, protocol.Errorf(protocol.ErrBrokerIDNotRegistered, "Broker ID %d is not currently registered", id)
	}
	delete(c.sessions, id)
	var records []metadata.Record
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if mayBeElected(p, id) {
				change := c.newDeparture(m, t, int32(i), id)
				change.replaceLog(id, nil)
				records = change.appendRecord(records)
			}
		}
	}
	return append(records, &metadata.RemoveBrokerRecord{ID: id, Epoch: b.Epoch}), nil
}

// FenceStale fences one broker whose session has expired, if there is any. Fencing one at a time lets the next decision
// see the effect of the last. When the session of a broker expires that was fenced early, it makes the unclean elections that
// have waited for that.
func (c *Controller) FenceStale(m *metadata.Image) []metadata.Record {
	now := c.opts.Now()
	for _, b := range m.Brokers() {
		s := c.sessions[b.ID]
		if c.IsReportedGone(m, b) {
			s.isFencedEarly = true
			return c.fenceSilent(m, b)
		}
		if b.ID == c.opts.LocalBroker || (s != nil && now.Sub(s.lastHeard) < c.opts.SessionTimeout) {
			continue
		}
		wasEarly := c.IsFencedEarly(b.ID)
		if wasEarly {
			s.isFencedEarly = false
		}
		if !b.Fenced {
			return append(c.fenceSilent(m, b), endDemotion(b)...)
		}
		if wasEarly {
			records, more := c.ElectUnclean(m)
			s.isFencedEarly = more // the next call goes on
			if len(records) > 0 {
				return records
			}
		}
		if b.Demotion != nil {
			return endDemotion(b)
		}
	}
	return nil
}

// endDemotion returns the record that ends the demotion of a broker that no longer runs, if it has one.
func endDemotion(b *metadata.Broker) []metadata.Record {
	if b.Demotion == nil {
		return nil
	}
	return []metadata.Record{&metadata.DemotionRecord{ID: b.ID, Epoch: b.Epoch}}
}

// fenceSilent fences a broker whose session has expired. Brokers that lose power together have sessions that expire one after the
// other. If they left an ISR one by one, the first would leave one that still has the minimum, and would not be eligible, although
// it may have the longest log. So where the members that still send heartbeats are too few, the silent ones leave at once.
//
// With a minimum of 1, the ISR never falls below it. Its members are then eligible only if all of them are silent, and if a majority
// can do without one replica. With two replicas, a partition would otherwise have to wait for both.
func (c *Controller) fenceSilent(m *metadata.Image, b *metadata.Broker) []metadata.Record {
	var records []metadata.Record
	keepsEligible := keepsEligibleReplicas(m)
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if !p.InISR(b.ID) {
				continue
			}
			change := c.newDeparture(m, t, int32(i), b.ID)
			heard := slices.DeleteFunc(slices.Clone(change.isr), c.isSilent)
			change.isAllSilent = len(heard) == 0 && len(p.Replicas) > 2
			if len(heard) == 0 && len(change.isr) > 0 {
				heard = []int32{change.isr[max(0, slices.Index(change.isr, p.Leader))]}
			}
			becomeEligible := keepsEligible && !t.IsMirror() && (change.isAllSilent || len(heard) < leaderMinISR(m, t.Name, p))
			if becomeEligible && slices.ContainsFunc(heard, change.mayLead) {
				change.isr = heard
			}
			records = change.appendRecord(records)
		}
	}
	return append(c.recallConsumers(m, b, records), brokerChangeRecord(b, true, b.InControlledShutdown))
}

func (c *Controller) fence(m *metadata.Image, b *metadata.Broker) []metadata.Record {
	return append(c.recallConsumers(m, b, c.leaveAllISRs(m, b.ID)), brokerChangeRecord(b, true, b.InControlledShutdown))
}

// FenceCrashed fences a broker before its session has expired, because the store has evidence that its process has ended. The
// evidence is about the registration with the given epoch, and was gathered from the time since on. A later heartbeat refutes it.
//
// The evidence can be wrong: a firewall that rejects connections looks the same. Fencing a live broker costs an election and loses
// no committed record. An unclean election could, so there is none for the broker's partitions until its session has expired.
func (c *Controller) FenceCrashed(m *metadata.Image, id int32, epoch int64, since time.Time) []metadata.Record {
	b := m.Broker(id)
	if b == nil || b.Epoch != epoch || b.Fenced || id == c.opts.LocalBroker {
		return nil
	}
	s := c.sessionOf(b)
	if !s.isInherited && s.lastHeard.After(since) {
		return nil
	}
	s.isFencedEarly = true
	return c.fence(m, b)
}

// IsFencedEarly reports whether a broker has been fenced, or may have been, before the end of its session, and that session still runs.
func (c *Controller) IsFencedEarly(broker int32) bool {
	s := c.sessions[broker]
	return s != nil && s.isFencedEarly
}

// BalanceLeaders elects the preferred leaders of partitions that another replica leads (auto.leader.rebalance.enable). The
// result more is true if it stopped early, at MaxElectionsPerTick. An election that needs a hand-over has its record later.
func (c *Controller) BalanceLeaders(m *metadata.Image) (records []metadata.Record, more bool) {
	elections := 0
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if p.Leader == p.Replicas[0] {
				continue
			}
			if elections >= c.opts.MaxElectionsPerTick {
				return records, true
			}
			b := c.newPartitionChange(m, t, int32(i))
			b.rule = electPreferred
			record := b.build()
			if record == nil || b.handOver() != nil {
				continue
			}
			elections++
			if b.needsHandOver() && b.changesLeader(record) {
				b.beginHandOver().isForPreferred = true
				continue
			}
			records = append(records, record)
		}
	}
	return records, false
}

// ElectUnclean elects leaders for leaderless partitions in topics that allow unclean elections. It may choose out-of-sync
// replicas. The result more is true if it stopped early, at MaxElectionsPerTick.
func (c *Controller) ElectUnclean(m *metadata.Image) (records []metadata.Record, more bool) {
	for t := range m.Topics() {
		unclean, known := false, false
		for i, p := range t.Partitions {
			if p.Leader != metadata.NoLeader {
				continue
			}
			if !known {
				unclean, known = c.allowsUncleanElection(m, t.Name), true
			}
			if !unclean {
				break
			}
			if len(records) >= c.opts.MaxElectionsPerTick {
				return records, true
			}
			b := c.newPartitionChange(m, t, int32(i))
			b.allowUncleanByConfig()
			if record := b.build(); record != nil {
				records = append(records, record)
			}
		}
	}
	return records, false
}

// AllocateProducerIDs reserves the next block of producer ids for a broker.
func (c *Controller) AllocateProducerIDs(m *metadata.Image, broker int32, epoch int64) ([]metadata.Record, metadata.ProducerIDBlock, error) {
	if err := checkBrokerEpoch(m, broker, epoch); err != nil {
		return nil, metadata.ProducerIDBlock{}, err
	}
	first := m.NextProducerID()
	if first > 1<<63-1-metadata.ProducerIDBlockSize {
		return nil, metadata.ProducerIDBlock{}, protocol.Errorf(protocol.ErrUnknownServerError,
			"Exhausted all producerIds as the next block's end producerId has exceeded the int64 type limit")
	}
	block := metadata.ProducerIDBlock{First: first, Count: metadata.ProducerIDBlockSize}
	return []metadata.Record{&metadata.ProducerIDsRecord{Broker: broker, Epoch: epoch, Next: first + metadata.ProducerIDBlockSize}}, block, nil
}
