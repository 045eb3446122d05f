package controller

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/metadata"
)

// This file chooses the replicas and the min.insync.replicas of a new topic, if neither its creator nor the operator has. Apache Kafka
// takes 1 for both, and one dead disk then loses acknowledged records.

const (
	safeReplicas = 3
	safeMinISR   = 2
)

// topicPlan is a new topic that has passed the rules, but is not counted in the budget yet.
type topicPlan struct {
	partitions []*metadata.Partition
	configs    map[string]string
}

// plan returns the partitions and the settings of a new topic. own are the settings that its creator has given.
func (k *topicMaker) plan(t metadata.NewTopic, own map[string]string) (topicPlan, error) {
	if len(t.Assignments) > 0 || t.ReplicationFactor != -1 {
		return k.planAsAsked(&t, own)
	}
	if !k.c.opts.ChoosesReplicas {
		t.ReplicationFactor = k.c.opts.DefaultReplicationFactor
		return k.planAsAsked(&t, own)
	}
	wanted := int(cmp.Or(k.brokerDefaults().Factor, safeReplicas))
	t.ReplicationFactor = int16(max(1, min(wanted, newPlacer(k.m, k.c.opts.Rand).brokers)))
	plan, err := k.planAsAsked(&t, own)
	if err != nil || (k.takesWrites(plan) && k.budget.hasRoomFor(plan.partitions)) {
		return plan, err
	}
	// Too many brokers are down, or they have no room for so many replicas. The creator has not asked for several replicas, and its
	// application would work with one, as on Apache Kafka. So the topic gets one, and a notice tells the operator to add the others.
	t.ReplicationFactor = 1
	if single, err := k.planAsAsked(&t, own); err == nil {
		return single, nil
	}
	return plan, nil
}

// planAsAsked is plan for a topic that has its assignment or its replication factor.
func (k *topicMaker) planAsAsked(t *metadata.NewTopic, own map[string]string) (plan topicPlan, err error) {
	if len(t.Assignments) > 0 {
		plan.configs = k.withMinISR(t.Name, len(t.Assignments[0].Brokers), own)
		plan.partitions, err = k.createAssigned(t, plan.configs)
	} else {
		plan.configs = k.withMinISR(t.Name, int(t.ReplicationFactor), own)
		plan.partitions, err = k.createPlaced(t, plan.configs)
	}
	return plan, err
}

// withMinISR returns the settings of a new topic with so many replicas. The topic gets min.insync.replicas as a setting of its own,
// because a default for the brokers would change the existing topics too.
func (k *topicMaker) withMinISR(topic string, replicas int, own map[string]string) map[string]string {
	_, isOwn := own[minISRKey]
	if !k.c.opts.ChoosesMinISR || replicas < safeReplicas || isOwn || k.brokerDefaults().HasMinISR {
		return own
	}
	configs := map[string]string{minISRKey: strconv.Itoa(safeMinISR)}
	maps.Copy(configs, own)
	// The rules of a tenant can lock the setting, or require another value. They must not reject a topic for what we have added.
	if k.tenants.CheckTopic(topic, 0, replicas, configs) != nil && k.tenants.CheckTopic(topic, 0, replicas, own) == nil {
		return own
	}
	return configs
}

// brokerDefaults returns what the operator has chosen for any broker, in its file or in the metadata.
func (k *topicMaker) brokerDefaults() metadata.ReplicaDefaults {
	if k.defaults != nil {
		return *k.defaults
	}
	var all metadata.ReplicaDefaults
	_, all.HasMinISR = k.m.Config(metadata.BrokerResource, "")[minISRKey]
	for _, b := range k.m.Brokers() {
		file := b.ReplicaDefaults()
		_, isDynamic := k.m.Config(metadata.BrokerResource, brokerName(b.ID))[minISRKey]
		all.Factor = max(all.Factor, file.Factor)
		all.HasMinISR = all.HasMinISR || file.HasMinISR || isDynamic
	}
	k.defaults = &all
	return all
}

// takesWrites reports whether each partition has enough running brokers for the topic's own min.insync.replicas.
func (k *topicMaker) takesWrites(plan topicPlan) bool {
	minISR, _ := strconv.Atoi(plan.configs[minISRKey])
	return !slices.ContainsFunc(plan.partitions, func(p *metadata.Partition) bool {
		running := 0
		for _, id := range p.Replicas {
			if p.InISR(id) || k.c.isStarting(k.m, id) {
				running++
			}
		}
		return running < min(minISR, len(p.Replicas))
	})
}

// isStarting reports whether a broker is fenced, but sends heartbeats. The brokers of a new cluster are in that state for a moment,
// and an application may create its topics as soon as the first of them serves.
func (c *Controller) isStarting(m *metadata.Image, id int32) bool {
	b, s := m.Broker(id), c.sessions[id]
	return b.Fenced && !b.InControlledShutdown && s != nil && !s.isFencedEarly && !c.isSilent(id)
}
