package simulation

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file checks the controller's verdicts on gray failures.

const (
	// reportTime is enough for the heartbeats that bring an observation to the controller.
	reportTime = 2 * time.Second
	// afterEffect is how long after its repair a fault can still show in the reports.
	afterEffect = 6 * time.Second
	// handOverPatience is how long the controller waits for followers that copy nothing.
	handOverPatience = 3 * time.Second
	// longestProbation is in units of progress.Limits.Overdue.
	longestProbation = 64
)

// checkVerdicts checks a change of the metadata.
func (g *gray) checkVerdicts(before, after *metadata.Image) {
	w := g.cluster.world
	var slow []int32
	for _, b := range after.Brokers() {
		if b.Demotion.IsSlow() {
			slow = append(slow, b.ID)
		}
		was := before.Broker(b.ID)
		if was == nil || was.Demotion == b.Demotion {
			continue
		}
		w.logf("the demotion of broker %d is %+v, fenced: %v", b.ID, b.Demotion, b.Fenced)
		if b.Demotion == nil {
			g.unsettled = w.now
			continue
		}
		if !g.explains(g.cluster.broker(b.ID), b.Demotion.Cause) {
			w.fail("broker %d is demoted without a fault of its own: %+v", b.ID, *b.Demotion)
		}
		g.checkNoHarm(b, before, after)
	}
	g.checkNothingIsSaved()
	if len(slow) > 1 {
		w.fail("the brokers %v are demoted for slowness at the same time", slow)
	}
	if topic := after.Topic(topicName); topic != nil {
		for i, p := range topic.Partitions {
			if len(p.ISR) == 0 || p.Recovery == metadata.LeaderRecovering {
				w.fail("partition %d has an empty ISR or an unclean leader: %+v", i, p)
			}
		}
	}
}

// checkNothingIsSaved checks that no broker has given up records of acks=1, unless its disk has hung.
func (g *gray) checkNothingIsSaved() {
	hangs := func(f *grayFault) bool { return f.cause == metadata.CauseStalledDisk }
	if !g.isAlone || slices.ContainsFunc(g.faults, hangs) {
		return
	}
	for _, b := range g.cluster.brokers {
		if b.up && len(b.logs.SavedTails()) > 0 {
			g.cluster.world.fail("broker %d has truncated acknowledged records, although its disk worked: %v", b.id, b.logs.SavedTails())
		}
	}
}

// explains reports whether a broker has, or has just had, a fault that justifies a demotion. Other faults also break connections
// and delay the metadata, and they delay reports.
func (g *gray) explains(b *broker, cause metadata.Cause) bool {
	isOfMachine := cause == metadata.CauseStalledDisk || cause == metadata.CauseSlowDisk || cause == metadata.CausePaused
	if !g.isAlone && !isOfMachine {
		return true
	}
	return slices.ContainsFunc(g.faults, func(f *grayFault) bool {
		switch {
		case f.cause != cause || !slices.Contains(f.victims, b):
			return false
		case !g.isAlone:
			return true
		case f.until > 0:
			return g.cluster.world.now-f.until < afterEffect
		}
		return !g.isHarmless(f)
	})
}

// isHarmless reports whether a fault must move nothing while it lasts.
func (g *gray) isHarmless(f *grayFault) bool {
	return f.isLoad || f.isBrief || len(f.victims) >= len(g.cluster.brokers)
}

// checkNoHarm checks the entry that demotes a broker. Unless it also fences the broker, each partition keeps a leader, and the
// replicas in sync that it needs.
func (g *gray) checkNoHarm(b *metadata.Broker, before, after *metadata.Image) {
	needed := g.cluster.minInSync
	if b.Demotion.IsSlow() {
		needed = max(needed, 2)
	}
	for n := range int32(partitions) {
		name := protocol.TopicPartition{Topic: topicName, Partition: n}
		was, p := before.Partition(name), after.Partition(name)
		if was == nil || b.Fenced {
			continue
		}
		losesLeader := p.Leader != was.Leader && !was.InISR(p.Leader)
		if losesLeader || len(p.ISR) < min(needed, len(was.ISR), len(p.Replicas)) {
			g.cluster.world.fail("the demotion of broker %d changes partition %d from %+v to %+v", b.ID, n, was, p)
		}
	}
}

// checkLeadershipsMoved checks that the victim of a lasting fault leads no partition that a healthy replica in sync can lead.
func (g *gray) checkLeadershipsMoved() {
	w, m, f := g.cluster.world, g.cluster.quorum.newest(), g.active()
	if !g.isAlone || f == nil || g.isHarmless(f) || len(f.victims) > 1 {
		return
	}
	victim := f.victims[0].id
	if slices.ContainsFunc(m.Brokers(), func(b *metadata.Broker) bool { return b.ID != victim && b.Demotion != nil }) {
		g.unsettled = w.now
	}
	since, limit := f.since, g.limits.Overdue+reportTime
	switch {
	case f.isSlow(): // only one broker is demoted for slowness, and none that was just restored
		since, limit = max(f.since, g.unsettled), 2*g.limits.Overdue+reportTime
	case f.cause == metadata.CauseStale: // its heartbeats time out, so they are rare
		limit = 2*g.limits.Overdue + 2*reportTime
	}
	if !f.isSlow() {
		limit += handOverPatience
	}
	if w.now-since < limit {
		return
	}
	if f.cause == metadata.CauseStale && m.IsAlive(victim) {
		w.fail("broker %d is not fenced, although it has applied no metadata for %v", victim, w.now-f.since)
	}
	for n := range int32(partitions) {
		p := g.cluster.checker.partition(n)
		if replica := f.victims[0].replicas.Get(topicName, n); f.cause == metadata.CauseUnreachable && replica != nil {
			if replica.HasSoleCopy() || !replica.IsCaughtUp() {
				continue // a move could lose acknowledged records
			}
		}
		if p != nil && p.Leader == victim && slices.ContainsFunc(p.ISR, func(id int32) bool { return id != victim && !m.IsDemoted(id) }) {
			w.fail("broker %d leads partition %d with the ISR %v after %v of a gray failure of cause %d", victim, n, p.ISR, w.now-f.since, f.cause)
		}
	}
}

// awaitProbations lets time pass after the repair of all faults, until no broker is demoted.
func (g *gray) awaitProbations() {
	w := g.cluster.world
	deadline := w.now + longestProbation*g.limits.Overdue
	for _, b := range g.cluster.brokers {
		for g.cluster.quorum.newest().IsDemoted(b.id) {
			if w.now > deadline {
				w.fail("broker %d stays demoted after the repair", b.id)
			}
			w.run(time.Second)
		}
	}
}

// finish checks that all brokers have their roles again. The checker has seen that all replicas are in sync.
func (g *gray) finish() {
	c := g.cluster
	for _, b := range c.quorum.newest().Brokers() {
		if b.Fenced || b.Demotion != nil {
			c.world.fail("broker %d does not get its roles back: %+v", b.ID, b)
		}
	}
	for n := range int32(partitions) {
		if p := c.checker.partition(n); p.Leader != p.Replicas[0] {
			c.world.fail("partition %d does not return to its preferred leader: %+v", n, p)
		}
	}
}
