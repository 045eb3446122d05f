package controller

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// This file keeps current what no one has chosen for a topic; see [metadata.TopicMarks].

// maxDefaultRecords bounds the records of one pass over the topics. The next pass continues.
const maxDefaultRecords = 20_000

// brokersMinISR is what the operator has chosen for the brokers as min.insync.replicas.
type brokersMinISR struct {
	highest  int  // 0 if no broker has a value
	isForAll bool // each broker has one
}

// brokersMinISR looks at the brokers' files and at their dynamic settings. On ZooKeeper a broker does not register the value of its
// file, and counts with that of this node.
func (c *Controller) brokersMinISR(m *metadata.Image) brokersMinISR {
	own := 0
	if !c.opts.ChoosesMinISR {
		own = 1
		if c.opts.Schema != nil {
			value, _ := c.opts.Schema.DefaultValue(metadata.TopicResource, minISRKey)
			own = parseMinISR(value)
		}
	}
	chosen := brokersMinISR{highest: own, isForAll: true}
	_, isForCluster := m.Config(metadata.BrokerResource, "")[minISRKey]
	for _, b := range m.Brokers() {
		_, isDynamic := m.Config(metadata.BrokerResource, brokerName(b.ID))[minISRKey]
		_, isRegistered := b.StaticMinISR()
		switch {
		case isForCluster || isDynamic || b.ReplicaDefaults().HasMinISR:
			chosen.highest = max(chosen.highest, minISROf(m, "", b))
		case isRegistered || own == 0:
			chosen.isForAll = false
		}
	}
	// On ZooKeeper, a broker can be the controller before any has registered.
	chosen.isForAll = chosen.isForAll && chosen.highest > 0
	return chosen
}

func parseMinISR(value string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(value))
	return max(1, n)
}

// forReplicas returns [metadata.TopicMarks.MinISR] for a topic with so many replicas.
//
// If only some brokers have a value, as in the middle of a change of their files, the topic gets it as its setting. Otherwise the other
// brokers would lead with a minimum of 1.
func (b brokersMinISR) forReplicas(replicas int) int {
	switch {
	case replicas < metadata.SafeReplicas || b.isForAll:
		return 1
	case b.highest > 0:
		return b.highest
	}
	return metadata.SafeMinISR
}

// forTopic is forReplicas for a topic that may be taking writes, with the minimum present. Our default must not stop them, so it rises
// only when each partition has enough replicas in sync.
func (b brokersMinISR) forTopic(t *metadata.Topic, present int) int {
	wanted := b.forReplicas(t.FewestReplicas())
	lacksReplicas := func(p *metadata.Partition) bool { return len(without(p.ISR, p.Adding)) < wanted }
	if b.highest == 0 && wanted > present && slices.ContainsFunc(t.Partitions, lacksReplicas) {
		return present
	}
	return wanted
}

// withStoredMinISR returns a copy of a topic's settings with the minimum that belongs to marks.
func withStoredMinISR(values map[string]string, marks metadata.TopicMarks) map[string]string {
	next := map[string]string{}
	maps.Copy(next, values)
	delete(next, minISRKey)
	if value := marks.StoredMinISR(); value != nil {
		next[minISRKey] = *value
	}
	return next
}

// UnderApache returns the controller with which a broker changes settings on ZooKeeper while Apache Kafka is the cluster's controller.
// No one keeps a default current then, so a stored minimum counts as the topic's own.
func (c *Controller) UnderApache() *Controller {
	under := *c
	under.isUnderApache = true
	return &under
}

// applyMinISRChoice completes a user's change that sets or removes the min.insync.replicas of a resource. values are the settings after
// the change. A topic's own value ends its mark. A topic without one gets the default in the same step, so that a tool which removes
// what its files do not declare leaves no moment with a minimum of 1.
func (c *Controller) applyMinISRChoice(m *metadata.Image, tenants *tenant.Checker, r metadata.ConfigResource, values map[string]string,
	records []metadata.Record) (map[string]string, []metadata.Record) {
	t := m.Topic(r.Name)
	if r.Type != metadata.TopicResource || t == nil {
		return values, records
	}
	old, marks := m.Config(r.Type, r.Name), m.Marks(t.ID)
	present, wasStored := old[minISRKey]
	next := marks
	switch _, isChosen := values[minISRKey]; {
	case isChosen || c.isUnderApache:
		next.MinISR = 0
	case m.HasDefaultMinISR(t):
		if wasStored {
			values[minISRKey] = present
		}
	case wasStored && c.opts.ChoosesMinISR:
		next.MinISR = c.brokersMinISR(m).forTopic(t, parseMinISR(present))
		if !tenants.AllowsDefault(t.Name, values, withStoredMinISR(values, next)) {
			next.MinISR = 1
		}
		values = withStoredMinISR(values, next)
	}
	records = slices.DeleteFunc(records, func(r metadata.Record) bool { return r.(*metadata.ConfigRecord).Name == minISRKey })
	var value *string
	if text, isStored := values[minISRKey]; isStored {
		value = &text
	}
	records = appendConfigRecord(records, r, minISRKey, old, value)
	if next != marks {
		records = append(records, next.Record(t.ID))
	}
	return values, records
}

// withCurrentDefaults appends to changes of settings what follows for the topics, if they change the minimum of the brokers. An
// operator who lowers it in an outage expects writes to work when the command returns.
func (c *Controller) withCurrentDefaults(m *metadata.Image, records []metadata.Record) []metadata.Record {
	isOfBrokers := func(r metadata.Record) bool {
		change, ok := r.(*metadata.ConfigRecord)
		return ok && change.Resource.Type == metadata.BrokerResource && change.Name == minISRKey
	}
	if c.isUnderApache || !slices.ContainsFunc(records, isOfBrokers) {
		return records
	}
	return append(records, c.defaultRecords(imageAfter(m, records), c.brokersMinISR(m).highest)...)
}

// KeepDefaults returns the records that bring the marked topics up to date with their replicas and with the settings of the brokers.
// A store calls it soon after each change of the metadata, also after one that KeepDefaults has decided.
func (c *Controller) KeepDefaults(m *metadata.Image) []metadata.Record {
	return withoutStaleEligible(m, c.defaultRecords(m, 1))
}

// defaultRecords is KeepDefaults without the eligible replicas. inherited is the minimum that topics without a setting have had so far.
func (c *Controller) defaultRecords(m *metadata.Image, inherited int) (records []metadata.Record) {
	brokers, tenants := c.brokersMinISR(m), c.newTenantChecker(m)
	for t, marks := range m.MarkedTopics() {
		next := marks
		if t.FewestReplicas() >= marks.Replicas {
			next.Replicas = 0
		}
		if !m.HasDefaultMinISR(t) {
			next.MinISR = 0
		} else {
			old := m.Config(metadata.TopicResource, t.Name)
			stored, present := 1, max(1, inherited)
			if _, isStored := old[minISRKey]; isStored {
				stored, present = marks.MinISR, marks.MinISR
			}
			next.MinISR = brokers.forTopic(t, present)
			if next.MinISR != stored && !tenants.AllowsDefault(t.Name, old, withStoredMinISR(old, next)) {
				next.MinISR = stored
			}
			records = appendConfigRecord(records, topicResource(t.Name), minISRKey, old, next.StoredMinISR())
		}
		if next != marks {
			records = append(records, next.Record(t.ID))
		}
		if len(records) >= maxDefaultRecords {
			break
		}
	}
	return records
}
