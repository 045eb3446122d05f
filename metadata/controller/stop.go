package controller

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
)

// RequestStop decides whether a broker may stop now (barnabas.shutdown.wait.ms). It returns the records that grant the
// request, or the reason to wait. The broker repeats a rejected request, and a granted request stays granted.
//
// A broker that stops goes through these states:
//
//  1. It waits. It serves as usual, and only its session shows that it wants to stop.
//  2. It may stop: InControlledShutdown is set. It still leads its partitions, so that its followers can copy the last records.
//  3. It has asked for the controlled shutdown, and has left its leaderships and ISRs; see Heartbeat.
//  4. It is fenced.
//
// The permission is a record, so the decision on the next broker sees it, also if another controller makes that decision.
// That is why two brokers that ask at the same moment do not both count on each other.
func (c *Controller) RequestStop(m *metadata.Image, id int32, epoch int64) (records []metadata.Record, waitReason string, err error) {
	if err := checkBrokerEpoch(m, id, epoch); err != nil {
		return nil, "", err
	}
	b := m.Broker(id)
	if b.InControlledShutdown {
		return nil, "", nil
	}
	c.sessionOf(b).wantsToStop = true
	granted := []metadata.Record{brokerChangeRecord(b, b.Fenced, true)}
	if others, ok := c.othersIfAllStopping(m, id); ok {
		// The whole cluster stops, so waiting cannot help. All get the permission now, because there may be no quorum left
		// when they ask again.
		for _, other := range others {
			granted = append(granted, brokerChangeRecord(other, false, true))
		}
		return granted, "", nil
	}
	var voters []int32
	if c.opts.Voters != nil {
		voters = c.opts.Voters()
	}
	minISR := func(topic string) int {
		n, _ := strconv.Atoi(strings.TrimSpace(c.topicConfig(m, topic, "min.insync.replicas")))
		return n
	}
	if reason := ReasonToDelayStop(m, id, voters, minISR); reason != "" {
		return nil, reason, nil
	}
	return granted, "", nil
}

// othersIfAllStopping returns the active brokers except the given one, if they all wait for the permission to stop.
func (c *Controller) othersIfAllStopping(m *metadata.Image, broker int32) (others []*metadata.Broker, ok bool) {
	for _, other := range m.Brokers() {
		if other.ID == broker || !isActive(m, other.ID) {
			continue
		}
		if s := c.sessions[other.ID]; s == nil || s.epoch != other.Epoch || !s.wantsToStop {
			return nil, false
		}
		others = append(others, other)
	}
	return others, true
}

// ReasonToDelayStop returns why a broker should not stop now, as a phrase for the log, or "" if it may. A reason is a
// partition that would become unavailable to producers with acks=all, or the loss of the majority of the metadata quorum.
// What would be unavailable even with all other brokers in sync is no reason, because waiting does not help.
//
// voters are the node ids of the quorum's voters, or nil if there are none or they are unknown. minISR returns
// min.insync.replicas of a topic. The function is pure; its cost grows with the number of partitions.
func ReasonToDelayStop(m *metadata.Image, broker int32, voters []int32, minISR func(topic string) int) string {
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			if !p.InISR(broker) {
				continue
			}
			remaining := countOthers(p.ISR, broker, func(id int32) bool { return isActive(m, id) && !m.IsDemoted(id) })
			if others := len(p.Replicas) - 1; remaining < others && remaining < max(1, minISR(t.Name)) {
				return fmt.Sprintf("too few other replicas of %s-%d are in sync", t.Name, i)
			}
		}
	}
	// A voter that is no broker sends no heartbeats, and counts as running.
	remaining := countOthers(voters, broker, func(id int32) bool { return m.Broker(id) == nil || isActive(m, id) })
	if majority := len(voters)/2 + 1; slices.Contains(voters, broker) && remaining < majority && len(voters)-1 >= majority {
		return "too few other voters of the metadata quorum are running"
	}
	return ""
}

// countOthers returns how many of ids, apart from broker, satisfy the predicate.
func countOthers(ids []int32, broker int32, predicate func(int32) bool) (count int) {
	for _, id := range ids {
		if id != broker && predicate(id) {
			count++
		}
	}
	return count
}
