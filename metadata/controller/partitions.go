package controller

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// checkBrokerEpoch returns an error for a request of an unknown broker or of an earlier registration.
func checkBrokerEpoch(m *metadata.Image, id int32, epoch int64) error {
	b := m.Broker(id)
	if b == nil {
		return protocol.Errorf(protocol.ErrStaleBrokerEpoch, "No broker registration found for broker id %d", id)
	}
	if b.Epoch != epoch {
		return protocol.Errorf(protocol.ErrStaleBrokerEpoch, "Expected broker epoch %d, but got broker epoch %d", b.Epoch, epoch)
	}
	return nil
}

// AlterPartition changes ISRs for their leaders; see metadata.Store.
func (c *Controller) AlterPartition(m *metadata.Image, cmd metadata.AlterPartition) ([]metadata.Record, []metadata.AlterPartitionResult, error) {
	if err := checkBrokerEpoch(m, cmd.Broker, cmd.Epoch); err != nil {
		return nil, nil, err
	}
	var records []metadata.Record
	results := make([]metadata.AlterPartitionResult, len(cmd.Partitions))
	seen := map[partitionKey]bool{}
	for i, change := range cmd.Partitions {
		results[i] = metadata.AlterPartitionResult{TopicID: change.TopicID, Partition: change.Partition}
		key := partitionKey{change.TopicID, change.Partition}
		if seen[key] {
			results[i].Err = protocol.ErrInvalidRequest
			continue
		}
		seen[key] = true
		var record *metadata.PartitionChangeRecord
		record, results[i].State, results[i].Err = c.alterPartition(m, cmd.Broker, &change)
		if record != nil {
			records = append(records, record)
		}
	}
	return records, results, nil
}

type partitionKey struct {
	topic protocol.UUID
	n     int32
}

func (c *Controller) alterPartition(m *metadata.Image, leader int32, change *metadata.ISRChange) (*metadata.PartitionChangeRecord, *metadata.Partition, error) {
	topic := m.TopicByID(change.TopicID)
	if topic == nil {
		return nil, nil, protocol.ErrUnknownTopicID
	}
	partition := topic.Partition(change.Partition)
	isr := make([]int32, len(change.ISR))
	for i, member := range change.ISR {
		isr[i] = member.Broker
	}
	if err := c.checkISRChange(m, topic, leader, change, isr); err != nil {
		return nil, nil, err
	}
	b := c.newPartitionChange(m, topic, change.Partition)
	b.allowUncleanByConfig()
	b.isr, b.recovery = isr, change.Recovery
	b.isFromLeader = true
	if change.IsAfterDataLoss {
		b.ineligible = without(partition.ISR, isr)
	}
	record := b.build()
	if record == nil {
		return nil, partition, nil
	}
	next := partition.Merge(record)
	if next.Leader != leader {
		// The change completed a reassignment that removes the leader. The change is applied, and the error informs the
		// old leader that it has been replaced.
		return record, nil, protocol.ErrNewLeaderElected
	}
	return record, next, nil
}

func (c *Controller) checkISRChange(m *metadata.Image, t *metadata.Topic, leader int32, change *metadata.ISRChange, isr []int32) error {
	p := t.Partition(change.Partition)
	switch {
	case p == nil:
		return protocol.ErrUnknownTopicOrPartition
	case change.LeaderEpoch > p.LeaderEpoch, change.PartitionEpoch > p.PartitionEpoch:
		// The leader knows a newer state than this controller, so another controller has probably taken over.
		return protocol.ErrNotController
	case change.LeaderEpoch < p.LeaderEpoch:
		return protocol.ErrFencedLeaderEpoch
	case leader != p.Leader:
		return protocol.ErrInvalidRequest
	case change.PartitionEpoch < p.PartitionEpoch:
		return protocol.ErrInvalidUpdateVersion
	case !isValidISR(isr, p.Replicas), !slices.Contains(isr, leader):
		return protocol.ErrInvalidRequest
	case change.Recovery == metadata.LeaderRecovering && len(isr) > 1,
		change.Recovery == metadata.LeaderRecovering && p.Recovery == metadata.LeaderRecovered:
		return protocol.ErrInvalidRequest
	}
	for _, member := range change.ISR {
		if !isActive(m, member.Broker) || (member.Epoch != -1 && member.Epoch != m.Broker(member.Broker).Epoch) {
			return protocol.ErrIneligibleReplica
		}
		if p.InISR(member.Broker) {
			continue
		}
		// The leader may have proposed this follower before it learned that the follower was demoted, or its replica had failed.
		joining := m.Broker(member.Broker)
		hasFailed := c.hasFailed(member.Broker, protocol.TopicPartition{Topic: t.Name, Partition: change.Partition})
		isSpared := joining.DelaysFollowing() && !isBelowMinISR(m, t.Name, p)
		if hasFailed || isSpared || !joining.HasDirectory(p.Directory(member.Broker)) {
			return protocol.ErrIneligibleReplica
		}
	}
	return nil
}

// isValidISR reports whether isr is not empty, has no duplicates, and has only assigned replicas.
func isValidISR(isr, replicas []int32) bool {
	if len(isr) == 0 {
		return false
	}
	for i, id := range isr {
		if slices.Contains(isr[:i], id) || !slices.Contains(replicas, id) {
			return false
		}
	}
	return true
}

// ElectLeaders runs preferred or unclean leader elections; see metadata.Store.
func (c *Controller) ElectLeaders(m *metadata.Image, cmd metadata.ElectLeaders) ([]metadata.Record, []metadata.PartitionResult, error) {
	if cmd.Type != metadata.ElectPreferred && cmd.Type != metadata.ElectUnclean {
		return nil, nil, protocol.Errorf(protocol.ErrInvalidRequest, "Unknown election type %d", cmd.Type)
	}
	var records []metadata.Record
	var results []metadata.PartitionResult
	if cmd.All {
		for t := range m.Topics() {
			for i := range t.Partitions {
				record, err := c.electLeader(m, t.Name, int32(i), cmd.Type)
				if record != nil {
					records = append(records, record)
				}
				if err != protocol.ErrElectionNotNeeded { //nolint:errorlint // only the bare code is meant
					results = append(results, metadata.PartitionResult{
						TopicPartition: protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}, Err: err})
				}
			}
		}
		return records, results, nil
	}
	seen := map[protocol.TopicPartition]bool{}
	for _, tp := range cmd.Partitions {
		record, err := c.electLeader(m, tp.Topic, tp.Partition, cmd.Type)
		if record != nil && !seen[tp] {
			records = append(records, record)
		}
		seen[tp] = true
		results = append(results, metadata.PartitionResult{TopicPartition: tp, Err: err})
	}
	return records, results, nil
}

func (c *Controller) electLeader(m *metadata.Image, topic string, number int32, kind metadata.ElectionType) (metadata.Record, error) {
	t := m.Topic(topic)
	if t == nil {
		return nil, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "No such topic as %s", topic)
	}
	p := t.Partition(number)
	if p == nil {
		return nil, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "No such partition as %s-%d", topic, number)
	}
	if (kind == metadata.ElectPreferred && p.Leader == p.Replicas[0]) || (kind == metadata.ElectUnclean && p.Leader != metadata.NoLeader) {
		return nil, protocol.ErrElectionNotNeeded
	}
	b := c.newPartitionChange(m, t, number)
	b.rule = electPreferred
	if kind == metadata.ElectUnclean {
		b.rule = electUnclean
	}
	record := b.build()
	if b.needsHandOver() && b.changesLeader(record) {
		b.beginHandOver().isForPreferred = true
		return nil, ErrHandingOver
	}
	if b.awaitsLogEnds {
		return nil, ErrAwaitingLogEnds
	}
	if record != nil {
		return record, nil
	}
	if kind == metadata.ElectPreferred {
		return nil, protocol.ErrPreferredLeaderNotAvailable
	}
	return nil, protocol.ErrEligibleLeadersNotAvailable
}

// AlterPartitionReassignments starts, replaces and cancels reassignments; see metadata.Store.
//
// During a reassignment, Replicas contains both the target replicas and the original ones; Adding and Removing list those
// that are joining and leaving. The ISR change that brings all target replicas in sync completes the reassignment.
func (c *Controller) AlterPartitionReassignments(m *metadata.Image, cmd metadata.AlterReassignments) ([]metadata.Record, []metadata.PartitionResult) {
	return c.ReassignWithAbsent(m, cmd, NoAbsentBroker)
}

// AbsentBrokers says which brokers without a registration the target of a reassignment may name. On ZooKeeper, a broker has none
// while it is down. A reassignment that names such a broker stays in progress until the broker is back and in sync.
type AbsentBrokers int

// The rules of Apache Kafka.
const (
	NoAbsentBroker  AbsentBrokers = iota // with KRaft, where a broker that is down keeps its registration
	AbsentReplicas                       // for a request on ZooKeeper: brokers that already have a replica of the partition
	AnyAbsentBroker                      // for a reassignment that a tool has written to a znode
)

// allowedFor returns the brokers that may be absent in a reassignment of p to target.
func (a AbsentBrokers) allowedFor(p *metadata.Partition, target []int32) []int32 {
	return [...][]int32{NoAbsentBroker: nil, AbsentReplicas: p.Replicas, AnyAbsentBroker: target}[a]
}

// ReassignWithAbsent is [Controller.AlterPartitionReassignments] with a rule for brokers that have no registration.
func (c *Controller) ReassignWithAbsent(m *metadata.Image, cmd metadata.AlterReassignments, absent AbsentBrokers) (
	[]metadata.Record, []metadata.PartitionResult) {
	var records []metadata.Record
	results := make([]metadata.PartitionResult, len(cmd.Reassignments))
	made := map[protocol.TopicPartition]int{} // index into records
	budget := c.newBudget(m, c.newTenantChecker(m))
	for i, r := range cmd.Reassignments {
		record, err := c.reassign(m, budget, &r, &cmd, absent)
		results[i] = metadata.PartitionResult{TopicPartition: r.TopicPartition, Err: err}
		if record == nil {
			continue
		}
		// If a partition is named more than once, the last target takes effect, as in Apache Kafka.
		if at, again := made[r.TopicPartition]; again {
			records[at] = record
			continue
		}
		made[r.TopicPartition] = len(records)
		records = append(records, record)
	}
	if !cmd.IsGrowth {
		records = append(records, endGrowth(m, cmd.Reassignments, results)...)
	}
	return records, results
}

// endGrowth returns the records that leave topics with the replicas which an operator has given them.
func endGrowth(m *metadata.Image, asked []metadata.Reassignment, results []metadata.PartitionResult) (records []metadata.Record) {
	seen, drained := map[string]bool{}, m.DrainedBrokers()
	for i, r := range asked {
		if results[i].Err != nil || seen[r.Topic] || replacesLostBrokers(m, drained, r) {
			continue
		}
		seen[r.Topic] = true
		id := m.Topic(r.Topic).ID
		if marks := m.Marks(id); marks.Replicas > 0 {
			marks.Replicas = 0
			records = append(records, marks.Record(id))
		}
	}
	return records
}

// replacesLostBrokers reports whether a reassignment only takes replicas from brokers that are down or drained, and gives them to others.
// The balancer does that by itself, and a drain does it for all topics. If that ended the growth, a topic would keep two replicas and
// a minimum of 1 for good, although no one has chosen either.
func replacesLostBrokers(m *metadata.Image, drained []int32, r metadata.Reassignment) bool {
	p := m.Partition(r.TopicPartition)
	present := without(p.Replicas, p.Removing)
	replaced := without(present, r.Replicas)
	isUsable := func(id int32) bool {
		b := m.Broker(id)
		return b != nil && !b.Fenced && !slices.Contains(drained, id)
	}
	return len(r.Replicas) == len(present) && len(replaced) > 0 && !slices.ContainsFunc(replaced, isUsable)
}

// checkGrowth rejects a step of a topic's growth that was planned before an operator's reassignment, and would undo it.
func checkGrowth(m *metadata.Image, t *metadata.Topic, p *metadata.Partition, target []int32) error {
	if p.IsReassigning() || len(target) > m.Marks(t.ID).Replicas || !containsAll(target, p.Replicas) {
		return protocol.Errorf(protocol.ErrReassignmentInProgress, "The topic %s has been reassigned.", t.Name)
	}
	return nil
}

func (c *Controller) reassign(m *metadata.Image, budget *commandBudget, r *metadata.Reassignment, cmd *metadata.AlterReassignments,
	absent AbsentBrokers) (metadata.Record, error) {
	t := m.Topic(r.Topic)
	if t == nil {
		return nil, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "Unable to find a topic named %s.", r.Topic)
	}
	p := t.Partition(r.Partition)
	if p == nil {
		return nil, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "Unable to find partition %s:%d.", r.Topic, r.Partition)
	}
	if cmd.IsGrowth {
		if err := checkGrowth(m, t, p, r.Replicas); err != nil {
			return nil, err
		}
	}
	b := c.newPartitionChange(m, t, r.Partition)
	var err error
	if r.Replicas == nil {
		err = c.cancelReassignment(m, t.Name, b)
	} else if err = startReassignment(m, b, r.Replicas, cmd.KeepReplicationFactor, absent); err == nil {
		err = budget.tenants.CheckReassignment(t.Name, p, len(r.Replicas))
	}
	if err != nil {
		return nil, err
	}
	if err := budget.admitReassignment(p, r.Replicas, cmd.IsGrowth); err != nil {
		return nil, err
	}
	if record := b.build(); record != nil {
		return record, nil
	}
	return nil, nil
}

func (c *Controller) cancelReassignment(m *metadata.Image, topic string, b *partitionChange) error {
	p := b.partition
	if !p.IsReassigning() {
		return protocol.ErrNoReassignmentInProgress
	}
	unclean := c.allowsUncleanElection(m, topic)
	b.replicas, b.isr = without(p.Replicas, p.Adding), without(p.ISR, p.Adding)
	if len(b.replicas) == 0 {
		return protocol.Errorf(protocol.ErrInvalidReplicaAssignment, "Invalid replica assignment: addingReplicas contains all replicas.")
	}
	// An eligible replica that is down may return with less than the added ones, which are deleted.
	if id := b.electEligible(); len(b.isr) == 0 && id != metadata.NoLeader {
		b.isr = []int32{id}
	}
	if len(b.isr) == 0 {
		// All in-sync replicas would be removed, so one of the others has to take over.
		if !unclean {
			return protocol.Errorf(protocol.ErrInvalidReplicaAssignment, "Unable to revert partition assignment for %s:%d because "+
				"it would require an unclean leader election.", topic, b.number)
		}
		b.isr = []int32{b.furthestFirst()[0]}
		b.isUnclean = true
	}
	b.allowUncleanByConfig()
	b.adding, b.removing = nil, nil
	return nil
}

func startReassignment(m *metadata.Image, b *partitionChange, target []int32, keepReplicationFactor bool, absent AbsentBrokers) error {
	p := b.partition
	if err := checkAssignment(m, target, p.Replicas, -1, absent.allowedFor(p, target)...); err != nil {
		return err
	}
	if current := len(without(p.Replicas, p.Adding)); keepReplicationFactor && len(target) != current {
		return protocol.Errorf(protocol.ErrInvalidReplicationFactor, "The replication factor is changed from %d to %d", current, len(target))
	}
	// A new target replaces the one in progress. The original replicas stay the same (KIP-455), so a cancellation returns to
	// them. KRaft differs: it treats all current replicas as the original ones, so its cancellation keeps some replicas of
	// the first target.
	origin := without(p.Replicas, p.Adding)
	b.adding, b.removing = without(target, origin), without(origin, target)
	b.replicas = slices.Concat(target, b.removing)
	// Replicas that belonged only to the replaced target are dropped at once. But if they are the only in-sync replicas,
	// they stay, marked as removing, until the new target is in sync.
	if b.isr = without(p.ISR, without(p.Replicas, b.replicas)); len(b.isr) == 0 {
		b.isr = p.ISR
		b.removing = append(b.removing, p.ISR...)
		b.replicas = append(b.replicas, p.ISR...)
	}
	slices.Sort(b.removing)
	slices.Sort(b.adding)
	return nil
}

// ListPartitionReassignments reads the reassignments in progress; see metadata.Store.
func ListPartitionReassignments(m *metadata.Image, asked []protocol.TopicPartition) []metadata.ReassignmentState {
	var out []metadata.ReassignmentState
	add := func(tp protocol.TopicPartition, p *metadata.Partition) {
		if p != nil && p.IsReassigning() {
			out = append(out, metadata.ReassignmentState{TopicPartition: tp, Replicas: p.Replicas, Adding: p.Adding, Removing: p.Removing})
		}
	}
	if asked == nil {
		for t := range m.Topics() {
			for i, p := range t.Partitions {
				add(protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}, p)
			}
		}
		return out
	}
	for _, tp := range asked {
		add(tp, m.Partition(tp))
	}
	return out
}

// AssignReplicasToDirs stores the log directories of a broker's replicas; see metadata.Store.
func (c *Controller) AssignReplicasToDirs(m *metadata.Image, cmd metadata.AssignReplicasToDirs) ([]metadata.Record, []metadata.AssignDirResult, error) {
	if err := checkBrokerEpoch(m, cmd.Broker, cmd.Epoch); err != nil {
		return nil, nil, err
	}
	broker := m.Broker(cmd.Broker)
	var records []metadata.Record
	results := make([]metadata.AssignDirResult, len(cmd.Assignments))
	seen := map[partitionKey]bool{}
	for i, a := range cmd.Assignments {
		results[i].DirAssignment = a
		topic := m.TopicByID(a.TopicID)
		p := topic.Partition(a.Partition)
		key := partitionKey{a.TopicID, a.Partition}
		switch {
		case topic == nil:
			results[i].Err = protocol.ErrUnknownTopicID
			continue
		case p == nil:
			results[i].Err = protocol.ErrUnknownTopicOrPartition
			continue
		case !p.HasReplica(cmd.Broker):
			results[i].Err = protocol.ErrNotLeaderOrFollower
			continue
		case seen[key]:
			results[i].Err = protocol.ErrInvalidRequest
			continue
		}
		seen[key] = true
		b := c.newPartitionChange(m, topic, a.Partition)
		b.directories = map[int32]protocol.UUID{cmd.Broker: a.Directory}
		if !broker.HasDirectory(a.Directory) {
			// The replica is in a directory that is offline, so it leaves the ISR.
			b.isr = without(p.ISR, []int32{cmd.Broker})
			b.markIneligible(cmd.Broker)
			b.acceptable = func(id int32) bool { return id != cmd.Broker && isActive(m, id) }
			b.allowUncleanByConfig()
		}
		if record := b.build(); record != nil {
			records = append(records, record)
		}
	}
	return records, results, nil
}
