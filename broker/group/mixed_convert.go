package group

import (
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// MigrationPolicy says in which directions a group that has members may be converted between the classic and the consumer
// protocol. A group without members can always be converted.
type MigrationPolicy string

// The policies, as group.consumer.migration.policy names them. The zero value means both ways.
const (
	MigrateBothWays  MigrationPolicy = "bidirectional"
	MigrateUpgrade   MigrationPolicy = "upgrade"   // from classic to consumer
	MigrateDowngrade MigrationPolicy = "downgrade" // from consumer to classic
	MigrateNever     MigrationPolicy = "disabled"
)

func (p MigrationPolicy) allowsUpgrade() bool   { return p == MigrateBothWays || p == MigrateUpgrade }
func (p MigrationPolicy) allowsDowngrade() bool { return p == MigrateBothWays || p == MigrateDowngrade }

// classicMemberState is the additional state of a consumer group member that speaks the classic protocol.
type classicMemberState struct {
	sessionTimeoutMs int32
	protocols        []protocolMetadata // never empty; the first one is used
}

// subscriptionVersion returns the version of the member's subscription. Its assignment must be encoded in that version.
func (c *classicMemberState) subscriptionVersion() int16 {
	r := protocol.NewReader(c.protocols[0].metadata)
	return max(r.Int16(), 0)
}

// upgradeToConsumerGroup changes a classic group and its members to the consumer protocol, and returns the records to write.
// If it returns an error, the group has not changed.
func (c *core) upgradeToConsumerGroup(g *group) ([]record, error) {
	reject := func(why string) ([]record, error) {
		return nil, protocol.Errorf(protocol.ErrGroupIDNotFound, "Group %s is not a consumer group: %s.", g.id, why)
	}
	cg := newConsumerGroup(c.cfg)
	if len(g.members) > 0 {
		switch {
		case g.protocolType != consumerProtocolType:
			return reject("its members are not consumers")
		case !c.cfg.ConsumerMigration.allowsUpgrade():
			return reject("group.consumer.migration.policy does not allow upgrading a classic group that has members")
		case len(g.members) >= c.cfg.ConsumerMaxSize:
			return reject("it has too many members to become one")
		}
		cg.epoch = g.generation
		for _, m := range g.members {
			why := c.convertClassicMember(cg, g, m)
			if why != "" {
				return reject(why)
			}
		}
	}
	for _, m := range g.members {
		code := protocol.ErrRebalanceInProgress
		if m.join != nil && m.join.version < 8 {
			code = protocol.ErrNotCoordinator // old clients do not expect REBALANCE_IN_PROGRESS here
		}
		c.respondToJoin(g, m, joinFailed(m.id, code))
		c.respondToSync(m, syncResult{code: protocol.ErrRebalanceInProgress})
	}
	records := g.tombstones()
	g.clearClassicState()
	g.consumer, g.streams, g.protocolType = cg, nil, consumerProtocolType
	for _, id := range slices.Sorted(maps.Keys(cg.members)) {
		m := cg.members[id]
		c.extendConsumerSession(g, m)
		records = append(records, g.memberRecord(m), g.targetAssignmentRecord(m), g.currentAssignmentRecord(m))
	}
	if len(cg.members) > 0 {
		records = append(records, g.consumerGroupRecords()...)
	}
	return records, nil
}

// clearClassicState clears everything that only a classic group has.
func (g *group) clearClassicState() {
	g.generation = 0
	g.protocol = ""
	g.hasProtocol = false
	g.leaderID = ""
	g.members = nil
	g.byID = nil
	g.static = nil
	g.pending = nil
	g.protocolCount = nil
	g.awaitingJoin, g.pendingSyncs, g.assigning = 0, 0, 0
	g.joinDeadlineMs = 0
	g.syncDeadlineMs = 0
	g.initialJoin = false
	g.newMemberAdded = false
}

// cooperativeStickyAssignor is built into the clients. In librdkafka, it copies a member's former partitions into the user data of
// the assignment. The member does not need them, so that user data does not prevent an upgrade. Otherwise each member that is
// restarted with the consumer protocol would end with a fatal error.
const cooperativeStickyAssignor = "cooperative-sticky"

// convertClassicMember adds a member of the classic group to the new consumer group, with the partitions that it was last assigned.
// It returns "" on success, and otherwise the reason why the member cannot be converted.
func (c *core) convertClassicMember(cg *consumerGroup, g *group, m *member) (why string) {
	metadata, ok := m.metadataFor(g.protocol)
	if !ok {
		metadata = m.protocols[0].metadata
	}
	s, err := parseSubscription(metadata)
	if err != nil {
		return "the subscription of a member cannot be read"
	}
	has, userData, err := parseAssignment(m.assignment)
	switch {
	case err != nil:
		return "the assignment of a member cannot be read"
	case len(userData) > 0 && g.protocol != cooperativeStickyAssignor:
		return "it has a custom assignor, whose user data would be lost"
	case m.assignment == nil:
		has = s.owned // the member has no assignment from a rebalance yet
	}
	n := newConsumerMember(m.id)
	n.instanceID = m.instanceID
	n.isStatic = m.isStatic
	n.rack = s.rack
	n.clientID = m.clientID
	n.clientHost = m.clientHost
	n.rebalanceTimeoutMs = m.rebalanceTimeoutMs
	n.names, n.classic = s.topics, &classicMemberState{sessionTimeoutMs: m.sessionTimeoutMs, protocols: m.protocols}
	n.epoch, n.previousEpoch, n.since = g.generation, g.generation, map[topicPartition]int32{}
	for p := range c.resolveTopicIDs(has) {
		if cg.owners[p] == nil {
			cg.owners[p], n.assigned[p], n.since[p] = n, struct{}{}, g.generation
		}
	}
	n.target = n.assigned
	cg.add(n)
	return ""
}

// resolveTopicIDs replaces topic names by ids. Partitions that no longer exist are left out.
func (c *core) resolveTopicIDs(partitions []partitionKey) partitionSet {
	set, topics := partitionSet{}, c.cfg.Topics()
	for _, p := range partitions {
		if id, count := topics.Topic(p.topic); p.partition >= 0 && p.partition < count {
			set[topicPartition{id, p.partition}] = struct{}{}
		}
	}
	return set
}

// classicAssignment returns the partitions of a member in the format of the classic protocol.
func (c *core) classicAssignment(m *consumerMember) []byte {
	topics := c.cfg.Topics()
	var list []partitionKey
	for p := range m.assigned {
		if name := topics.Name(p.topic); name != "" {
			list = append(list, partitionKey{name, p.partition})
		}
	}
	return appendAssignment(nil, m.classic.subscriptionVersion(), list)
}

// shouldDowngradeToClassic reports whether only classic members are left in a consumer group, and the migration policy and
// group.max.size allow converting it to a classic group.
func (c *core) shouldDowngradeToClassic(cg *consumerGroup) bool {
	if len(cg.members) == 0 || !c.cfg.ConsumerMigration.allowsDowngrade() || len(cg.members) > c.cfg.MaxSize {
		return false
	}
	for _, m := range cg.members {
		if m.classic == nil {
			return false
		}
	}
	return true
}

// downgradeToClassicGroup changes a consumer group whose members all speak the classic protocol to a classic group.
// The members have to join again, and one of them will compute the assignment. The group's record has no leader: this
// makes a coordinator that loads it begin a rebalance, because the stored assignment is not for the new
// generation.
func (c *core) downgradeToClassicGroup(g *group) []record {
	cg := g.consumer
	records := g.tombstones()
	g.consumer, g.state, g.generation = nil, stateStable, cg.epoch
	for _, id := range slices.Sorted(maps.Keys(cg.members)) {
		m := cg.members[id]
		n := &member{
			id: m.id, instanceID: m.instanceID, isStatic: m.isStatic, clientID: m.clientID, clientHost: m.clientHost,
			rebalanceTimeoutMs: m.rebalanceTimeoutMs, sessionTimeoutMs: m.classic.sessionTimeoutMs,
			protocols: m.classic.protocols, assignment: c.classicAssignment(m), formerEpoch: m.epoch,
		}
		c.extendSession(n)
		g.add(n)
	}
	g.protocol, g.hasProtocol = g.selectProtocol(), true
	g.subscribed, g.subscribedKnown = g.subscribedTopics()
	rec := g.record(func(m *member) []byte { return m.assignment })
	rec.leader, rec.hasLeader = "", false
	records = append(records, record{key: appendGroupKey(nil, g.id), value: appendGroupValue(nil, &rec)})
	c.prepareRebalance(g)
	return records
}

// isValidGeneration reports whether the generation in a member's request is valid. It must be either the group's generation, or
// the epoch that the member had when the group changed from the consumer to the classic protocol. That epoch is valid until
// the member joins again or the next generation begins.
func (g *group) isValidGeneration(m *member, generation int32) bool {
	return generation == g.generation || (m.formerEpoch != 0 && generation == m.formerEpoch)
}

// classicProtocolFits reports whether a classic member with these protocols can be in the group: all other classic
// members must offer one of them too.
func (cg *consumerGroup) classicProtocolFits(id string, protocols []protocolMetadata) bool {
	return slices.ContainsFunc(protocols, func(p protocolMetadata) bool {
		for _, m := range cg.members {
			if m.classic != nil && m.id != id && !slices.ContainsFunc(m.classic.protocols, func(o protocolMetadata) bool { return o.name == p.name }) {
				return false
			}
		}
		return true
	})
}

// formerTypeTombstones returns tombstones for the records that may remain from a time when the group was of another type.
func (g *group) formerTypeTombstones() []record {
	list := []record{{key: appendGroupKey(nil, g.id)}}
	if g.consumer == nil {
		list = append(list, memberKeyTombstones(g.id, "", keyConsumerTargetEpoch, keyConsumerGroup)...)
	}
	if g.streams == nil {
		list = append(list, memberKeyTombstones(g.id, "", keyStreamsTargetEpoch, keyStreamsTopology, keyStreamsGroup)...)
	}
	return list
}
