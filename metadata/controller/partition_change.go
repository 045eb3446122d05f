package controller

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// electionRule says which replicas may be elected.
type electionRule int

const (
	// The zero rule keeps the leader if it can lead without data loss. Otherwise it elects the first in-sync replica that is
	// able to lead, or else an eligible one. A demoted broker comes after the other in-sync replicas. See also bestSuccessor.
	_ electionRule = iota
	// electPreferred elects the preferred replica if it can lead without data loss.
	electPreferred
	// electUnclean is like the zero rule, but elects the live replica whose log goes furthest if no in-sync replica can lead.
	electUnclean
)

// partitionChange builds the record that brings a partition to a wanted state. Set the fields, then call the build method.
// That method also completes a reassignment whose target replicas are ready, and elects a new leader if the current
// one can no longer lead. The record contains only the fields that change.
type partitionChange struct {
	controller *Controller
	image      *metadata.Image
	topic      string
	partition  *metadata.Partition
	topicID    protocol.UUID
	number     int32
	// acceptable reports whether a broker may lead at all; nil accepts active brokers. In both cases the replica's
	// directory must be online.
	acceptable func(int32) bool
	rule       electionRule
	// active, if not nil, is a broker that is treated as active, and whose own LogDirs are used instead of those in the
	// image. It is needed when the change that activates the broker is not in the image yet.
	active *metadata.Broker
	// isHandedOver lets a demotion or a reassignment replace a leader that could go on. The caller waits for its hand-over.
	isHandedOver bool

	// The desired state. newPartitionChange initializes it to the current state.
	isr, replicas, adding, removing []int32
	recovery                        metadata.LeaderRecoveryState
	directories                     map[int32]protocol.UUID // new directory by broker id, only where it changes

	// See eligible.go.
	eligible     []int32
	lastKnown    []lastKnownReplica // the furthest log first
	ineligible   []int32            // replicas that do not become eligible when they leave the ISR
	isUnclean    bool               // the new ISR may lack committed records, so that no other replica is eligible any more
	isFromLeader bool               // the leader proposes the change, so it runs
	isAllSilent  bool               // no member of the ISR sends heartbeats, so those that leave it are eligible whatever the minimum is

	// See majority.go.
	synced, bypassed []int32

	awaitsReports bool // see unknown_end.go

	awaitsLogEnds bool // an unclean election has been put off; see unclean.go
}

func (c *Controller) newPartitionChange(m *metadata.Image, t *metadata.Topic, number int32) *partitionChange {
	p := t.Partitions[number]
	b := &partitionChange{controller: c, image: m, topic: t.Name, partition: p, topicID: t.ID, number: number, isr: p.ISR, replicas: p.Replicas,
		adding: p.Adding, removing: p.Removing, recovery: p.Recovery}
	b.loadEligible()
	return b
}

// allowUncleanByConfig allows an unclean election if the topic does. It does not while an in-sync replica may still be alive, see
// [Controller.FenceCrashed].
func (b *partitionChange) allowUncleanByConfig() {
	if b.controller.allowsUncleanElection(b.image, b.topic) && !slices.ContainsFunc(b.partition.ISR, b.controller.IsFencedEarly) {
		b.rule = electUnclean
	}
}

// build returns the record, nil if nothing changes.
func (b *partitionChange) build() *metadata.PartitionChangeRecord {
	b.completeReassignment()
	r := &metadata.PartitionChangeRecord{TopicID: b.topicID, Partition: b.number}
	b.applyElection(r)
	if r.ISR != nil {
		// An election from outside the ISR may have put all target replicas in sync, so check again. Apache Kafka completes the
		// reassignment only with the partition's next change, which may never happen.
		b.isr = r.ISR
		b.completeReassignment()
	}
	if r.Leader == nil && !containsAll(b.replicas, b.partition.Replicas) {
		// A replica that is no longer assigned must stop fetching. Setting Leader starts a new leader epoch, which fences
		// it.
		leader := b.partition.Leader
		r.Leader = &leader
	}
	// The ISR is never emptied: its last member stays until another replica takes its place.
	if r.ISR == nil && len(b.isr) > 0 && !slices.Equal(b.isr, b.partition.ISR) {
		r.ISR = b.isr
	}
	b.setReplicas(r)
	if r.Recovery == nil && b.recovery != b.partition.Recovery {
		r.Recovery = &b.recovery
	}
	b.setEligible(r)
	if r.Leader == nil && r.ISR == nil && r.Replicas == nil && r.Adding == nil && r.Removing == nil && r.Recovery == nil &&
		r.Directories == nil && r.Eligible == nil {
		return nil
	}
	return r
}

// appendRecord appends the result of the build method, unless nothing changes.
func (b *partitionChange) appendRecord(records []metadata.Record) []metadata.Record {
	if record := b.build(); record != nil {
		return append(records, record)
	}
	return records
}

// isTargetReady reports whether a reassignment can end with these replicas, of which isr are in sync. It waits for all new replicas.
// It does not wait for an old one that stays (KAFKA-19975), if each removed replica has a successor and the ISR is large enough
// to commit records.
func (b *partitionChange) isTargetReady(isr, replicas []int32) bool {
	if containsAll(isr, replicas) {
		return true
	}
	isReplaced := containsAll(isr, b.adding) && len(b.adding) >= len(b.removing)
	target := *b.partition // the minimum can rise when the added replicas count
	target.Adding = nil
	return isReplaced && len(isr) >= leaderMinISR(b.image, b.topic, &target)
}

// completeReassignment drops the replicas being removed once the target is ready.
func (b *partitionChange) completeReassignment() {
	if len(b.adding) == 0 && len(b.removing) == 0 {
		return
	}
	isr, replicas := without(b.isr, b.removing), without(b.replicas, b.removing)
	if len(isr) == 0 || len(replicas) == 0 || !b.isTargetReady(isr, replicas) {
		return
	}
	if b.partition.Eligible != nil && !slices.ContainsFunc(isr, b.mayLead) {
		return // the target is down, and may come back with less than the replicas that would be deleted
	}
	if slices.Contains(b.removing, b.partition.Leader) && b.needsHandOver() {
		return // a heartbeat of the leader completes it
	}
	b.isr = isr
	b.replicas = replicas
	b.adding = nil
	b.removing = nil
}

func (b *partitionChange) applyElection(r *metadata.PartitionChangeRecord) {
	leader, unclean := b.electLeader()
	if leader == b.partition.Leader && !unclean {
		return
	}
	r.Leader = &leader
	if leader != metadata.NoLeader && !slices.Contains(b.isr, leader) {
		r.ISR = []int32{leader}
	}
	if unclean {
		b.isUnclean = true
		if b.partition.Recovery != metadata.LeaderRecovering {
			recovering := metadata.LeaderRecovering
			r.Recovery = &recovering
		}
	}
}

func (b *partitionChange) electLeader() (leader int32, unclean bool) {
	if b.awaitsReports {
		if b.waitForLogEnds() {
			return metadata.NoLeader, false
		}
		if id := b.electAfterReports(); id != metadata.NoLeader || b.rule != electUnclean {
			return id, false
		}
	}
	if b.rule == electPreferred && b.canLeadWell(b.replicas[0]) {
		return b.replicas[0], false
	}
	if b.needsHandOver() {
		return b.partition.Leader, false
	}
	if id := b.leaderOrSuccessor(b.canLeadWell); id != metadata.NoLeader {
		return id, false
	}
	if id := b.leaderOrSuccessor(b.canLeadCleanly); id != metadata.NoLeader {
		return id, false
	}
	if id := b.electEligible(); id != metadata.NoLeader {
		return id, false
	}
	if id := b.electByMajority(); id != metadata.NoLeader {
		return id, false
	}
	if b.rule != electUnclean || b.waitForLogEnds() {
		return metadata.NoLeader, false
	}
	leader = b.electFurthest()
	return leader, leader != metadata.NoLeader
}

// leaderOrSuccessor returns the leader if it qualifies, or else the best replica that does, or NoLeader.
func (b *partitionChange) leaderOrSuccessor(qualifies func(int32) bool) int32 {
	if qualifies(b.partition.Leader) {
		return b.partition.Leader
	}
	return b.bestSuccessor(qualifies)
}

// canLeadWell reports whether a broker can lead without data loss, and is not demoted.
func (b *partitionChange) canLeadWell(id int32) bool {
	return b.canLeadCleanly(id) && !b.image.IsDemoted(id)
}

// canLeadCleanly reports whether a broker can lead without data loss.
func (b *partitionChange) canLeadCleanly(id int32) bool {
	return slices.Contains(b.isr, id) && b.mayLead(id)
}

func (b *partitionChange) mayLead(id int32) bool {
	if b.controller.hasFailed(id, protocol.TopicPartition{Topic: b.topic, Partition: b.number}) {
		return false
	}
	dir, isAssigned := b.directories[id]
	if !isAssigned {
		dir = b.partition.Directory(id)
	}
	if b.active != nil && b.active.ID == id {
		return b.active.HasDirectory(dir)
	}
	if b.acceptable != nil {
		if !b.acceptable(id) {
			return false
		}
	} else if !isActive(b.image, id) {
		return false
	}
	broker := b.image.Broker(id)
	return broker != nil && broker.HasDirectory(dir)
}

// setReplicas sets the fields of the record for replicas, their directories, and the reassignment in progress.
func (b *partitionChange) setReplicas(r *metadata.PartitionChangeRecord) {
	old := b.partition
	if !slices.Equal(b.replicas, old.Replicas) {
		r.Replicas = b.replicas
	}
	if r.Replicas != nil || len(b.directories) > 0 {
		dirs := make([]protocol.UUID, len(b.replicas))
		for i, id := range b.replicas {
			switch assigned, ok := b.directories[id]; {
			case ok:
				dirs[i] = assigned
			case old.HasReplica(id):
				dirs[i] = old.Directory(id)
			default:
				dirs[i] = defaultDirectory(b.image.Broker(id))
			}
		}
		// The list of directories must stay as long as the list of replicas, even if no entry differs.
		if !slices.Equal(dirs, old.Directories) && (len(old.Directories) > 0 || !allDirectoriesUnknown(dirs)) {
			r.Directories = dirs
		}
	}
	if !slices.Equal(b.removing, old.Removing) {
		removing := b.removing
		r.Removing = &removing
	}
	if !slices.Equal(b.adding, old.Adding) {
		adding := b.adding
		r.Adding = &adding
	}
}

func allDirectoriesUnknown(dirs []protocol.UUID) bool {
	return !slices.ContainsFunc(dirs, metadata.IsDirectoryKnown)
}

// without returns the members of the first list that are not in the second, in order.
func without(ids, out []int32) []int32 {
	var left []int32
	for _, id := range ids {
		if !slices.Contains(out, id) {
			left = append(left, id)
		}
	}
	return left
}

func containsAll(ids, all []int32) bool {
	for _, id := range all {
		if !slices.Contains(ids, id) {
			return false
		}
	}
	return true
}
