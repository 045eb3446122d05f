package controller

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
)

// This file chooses the replicas and the min.insync.replicas of a new topic, if neither its creator nor the operator has. The brokers
// that run at this moment must not decide that for good, so the topic gets marks, by which topic_defaults.go keeps it current.

// topicPlan is a new topic that has passed the rules, but is not counted in the budget yet.
type topicPlan struct {
	partitions []*metadata.Partition
	configs    map[string]string
	marks      metadata.TopicMarks
}

// plan returns the partitions, the settings and the marks of a new topic. own are the settings that its creator has given.
func (k *topicMaker) plan(t metadata.NewTopic, own map[string]string) (plan topicPlan, err error) {
	wanted := int(t.GrowsTo)
	switch {
	case len(t.Assignments) > 0 || t.ReplicationFactor != -1:
		plan, err = k.planAsAsked(&t, own)
	case !k.c.opts.ChoosesReplicas:
		t.ReplicationFactor = k.c.opts.DefaultReplicationFactor
		plan, err = k.planAsAsked(&t, own)
	default:
		wanted = int(cmp.Or(brokersFactor(k.m), metadata.SafeReplicas))
		plan, err = k.planUpTo(t, own, wanted)
	}
	if err == nil && len(plan.partitions[0].Replicas) < wanted {
		plan.marks.Replicas = wanted
	}
	return plan, err
}

// planUpTo plans a topic with the replicas that it can have now.
func (k *topicMaker) planUpTo(t metadata.NewTopic, own map[string]string, wanted int) (topicPlan, error) {
	t.ReplicationFactor = int16(max(1, min(wanted, newPlacer(k.m, k.c.opts.Rand).brokers)))
	plan, err := k.planAsAsked(&t, own)
	if err != nil || (k.takesWrites(plan) && k.budget.hasRoomFor(plan.partitions)) {
		return plan, err
	}
	// Too many brokers are down, or they have no room for so many replicas. The creator has not asked for several replicas, and its
	// application would work with one, as on Apache Kafka. So the topic gets one now, and the others later.
	t.ReplicationFactor = 1
	if single, err := k.planAsAsked(&t, own); err == nil {
		return single, nil
	}
	return plan, nil
}

// planAsAsked is plan for a topic that has its assignment or its replication factor.
func (k *topicMaker) planAsAsked(t *metadata.NewTopic, own map[string]string) (plan topicPlan, err error) {
	if len(t.Assignments) > 0 {
		plan.configs, plan.marks = k.withMinISR(t.Name, len(t.Assignments[0].Brokers), own)
		plan.partitions, err = k.createAssigned(t, plan.configs)
	} else {
		plan.configs, plan.marks = k.withMinISR(t.Name, int(t.ReplicationFactor), own)
		plan.partitions, err = k.createPlaced(t, plan.configs)
	}
	return plan, err
}

// withMinISR returns the settings of a new topic with so many replicas, and its mark.
func (k *topicMaker) withMinISR(topic string, replicas int, own map[string]string) (map[string]string, metadata.TopicMarks) {
	if _, isOwn := own[minISRKey]; isOwn || !k.c.opts.ChoosesMinISR {
		return own, metadata.TopicMarks{}
	}
	marks := metadata.TopicMarks{MinISR: k.c.brokersMinISR(k.m).forReplicas(replicas)}
	configs := withStoredMinISR(own, marks)
	// The rules of a tenant can lock the setting, or require another value. They must not reject a topic for what we have added.
	if marks.MinISR == 1 || (k.tenants.CheckTopic(topic, 0, replicas, configs) != nil && k.tenants.CheckTopic(topic, 0, replicas, own) == nil) {
		return own, metadata.TopicMarks{MinISR: 1}
	}
	return configs, marks
}

// brokersFactor returns the highest default.replication.factor in the files of the brokers, or 0.
func brokersFactor(m *metadata.Image) (factor int16) {
	for _, b := range m.Brokers() {
		factor = max(factor, b.ReplicaDefaults().Factor)
	}
	return factor
}

// takesWrites reports whether each partition has enough running brokers for the topic's own min.insync.replicas.
func (k *topicMaker) takesWrites(plan topicPlan) bool {
	minISR := parseMinISR(plan.configs[minISRKey])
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
