package simulation

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// faults injects failures, and runs administrative commands during them.
type faults struct {
	cluster *Cluster
	kinds   []fault // that this history has
	pause   time.Duration
	made    map[string]int
	over    bool
	endedAt time.Duration
	// lastToCut loses power as soon as it is the last replica in sync; see cutPowerOfLastReplica.
	lastToCut *broker
}

// fault makes one thing fail and has it repaired later. It reports false if now is no time for it.
type fault struct {
	name string
	make func(*faults) bool
}

var allFaults = []fault{
	{"kill", (*faults).kill},
	{"power cut", (*faults).cutPower},
	{"power cut of the last replica", (*faults).cutPowerOfLastReplica},
	{"clean stop", (*faults).stopCleanly},
	{"isolation", (*faults).isolate},
	{"one-way partition", (*faults).isolateOneWay},
	{"partial partition", (*faults).part},
	{"wrong guess of a crash", (*faults).guessCrash},
	{"slow network", (*faults).slowDown},
	{"late messages", (*faults).delaySome},
	{"pause", (*faults).stopProcess},
	{"clock jump", (*faults).moveClock},
	{"reassignment", (*faults).reassign},
	{"cancelled reassignment", (*faults).cancelReassignment},
	{"topic deletion", (*faults).deleteTopic},
	{"deletion of records", (*faults).deleteRecords},
	{"broken disk", (*faults).failDisk},
	{"broken log", (*faults).failLog},
	{"full disk", (*faults).fillDisk},
	{"lack of descriptors", (*faults).exhaustDescriptors},
}

// newFaults chooses which faults there are: a history with few kinds of them finds what one with all does not.
func newFaults(c *Cluster) *faults {
	f := &faults{cluster: c, made: map[string]int{}, pause: c.world.between(time.Second, 5*time.Second)}
	share := 1 + c.world.rand.IntN(4)
	for _, kind := range allFaults {
		if c.world.rand.IntN(4) < share {
			f.kinds = append(f.kinds, kind)
		}
	}
	return f
}

func (f *faults) start() {
	if f.cluster.gray != nil {
		f.cluster.gray.start()
	}
	if f.cluster.losses != nil {
		f.cluster.losses.start()
	}
	f.cluster.world.after(0, f.next)
}

func (f *faults) next() {
	w := f.cluster.world
	if f.over || len(f.kinds) == 0 {
		return
	}
	w.after(w.between(0, f.pause), f.next)
	if f.cluster.isFragile() {
		return
	}
	if kind := f.kinds[w.rand.IntN(len(f.kinds))]; kind.make(f) {
		f.made[kind.name]++
	}
}

// stop repairs everything.
func (f *faults) stop() {
	f.over, f.endedAt = true, f.cluster.world.now
	f.cluster.world.logf("all faults end")
	f.cluster.network.heal()
	f.cluster.gray.repair()
	for _, b := range f.cluster.brokers {
		b.resume()
		switch {
		case !b.up:
			b.start()
		case b.needsRepair:
			b.repair()
		default:
			b.disk.troubles.active = nil // it recovers by itself
		}
	}
}

// later repairs something, unless everything has been.
func (f *faults) later(most time.Duration, repair func()) {
	w := f.cluster.world
	w.after(w.between(0, most), func() {
		if !f.over {
			repair()
		}
	})
}

// victim returns a broker that runs, or nil. It often is a leader.
func (f *faults) victim() *broker {
	w := f.cluster.world
	b := f.cluster.brokers[w.rand.IntN(len(f.cluster.brokers))]
	if p := f.cluster.checker.partition(w.rand.Int32N(partitions)); p != nil && p.Leader != metadata.NoLeader && w.chance(2) {
		b = f.cluster.broker(p.Leader)
	}
	if !b.up || b.paused {
		return nil
	}
	b.disturbed = b.world.now
	return b
}

// kill is kill -9.
func (f *faults) kill() bool {
	b := f.victim()
	if b == nil {
		return false
	}
	b.world.logf("broker %d is killed", b.id)
	b.kill()
	if b.world.chance(2) {
		f.reportCrash(b)
	}
	f.restart(b)
	return true
}

// guessCrash has the controller fence a broker that is alive, as after a firewall has rejected its connections.
func (f *faults) guessCrash() bool {
	b := f.victim()
	if b == nil {
		return false
	}
	b.world.logf("broker %d is taken for crashed", b.id)
	b.disturbed = b.world.now
	f.reportCrash(b)
	return true
}

// reportCrash gives the controller the evidence of a crash, as package raftstore does.
func (f *faults) reportCrash(b *broker) {
	q := f.cluster.quorum
	registered := q.newest().Broker(b.id)
	if q.leader == nil || q.leader == b || registered == nil {
		return
	}
	since := q.leader.clock()
	q.submit(q.leader, &decision{done: func(int64, error) {}, decide: func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
		return c.FenceCrashed(m, b.id, registered.Epoch, since), nil
	}})
}

func (f *faults) restart(b *broker) {
	down := 2 * sessionTimeout
	if b.world.chance(2) {
		down = sessionTimeout / 10 // it is back before its absence is noticed
	}
	f.later(down, func() {
		b.disturbed = b.world.now
		b.start()
	})
}

// cutPower kills a broker, and its disk loses what was not synced.
func (f *faults) cutPower() bool {
	b := f.victim()
	if b == nil || !f.cluster.mayLosePower(b) {
		return false
	}
	f.cutPowerOf(b)
	return true
}

func (f *faults) cutPowerOf(b *broker) {
	b.world.logf("broker %d loses power", b.id)
	for _, h := range f.cluster.checker.histories {
		h.hasSpareCopy = false
	}
	b.kill()
	b.boots++
	b.disk.cutPower(b.world.rand)
	b.lossy = !f.cluster.isDurable()
	f.restart(b)
}

// mayLosePower says whether Kafka survives it that a broker loses what it has not synced: each of its
// partitions has another in-sync replica that is well. Where the broker is the last one in sync,
// that needs eligible leader replicas. A replica that is eligible, or that its leader may be asking the controller to add
// to the ISR, counts as in sync.
//
// With barnabas.durable=on any broker may lose power at any time, and all of them at once. With auto, so may a broker that is alone,
// and the last replica in sync needs no other one.
func (c *Cluster) mayLosePower(b *broker) bool {
	if c.isDurable() {
		return true
	}
	if b.askingISR {
		return false // it may be asking for an ISR of its own
	}
	for t := range c.quorum.newest().Topics() {
		for i, p := range t.Partitions {
			if c.hasSyncedAlone(b, t, int32(i)) || c.isLastWithSpareCopy(b, p, i) {
				continue
			}
			isAskedFor := p.Leader != metadata.NoLeader && c.broker(p.Leader).askingISR && p.HasReplica(b.id)
			mayBeElected := p.InISR(b.id) || p.Eligible.Contains(b.id) || isAskedFor
			if mayBeElected && !slices.ContainsFunc(p.ISR, func(id int32) bool { return id != b.id && c.isWell(c.broker(id)) }) {
				return false
			}
		}
	}
	return true
}

func (c *Cluster) isDurable() bool {
	return c.logConfig.Durable == log.DurableOn || (c.logConfig.Durable == log.DurableAuto && len(c.brokers) == 1)
}

// isWell says whether a broker has worked without a fault for a while, and is connected to all.
func (c *Cluster) isWell(b *broker) bool {
	if !b.up || b.paused || !b.serving || b.stopping || b.hasFailed() || b.world.now-b.disturbed < sessionTimeout || c.quorum.leader == nil {
		return false
	}
	return !c.gray.affects(b) && !slices.ContainsFunc(c.brokers, func(other *broker) bool { return !c.network.connected(&b.host, &other.host) })
}

// isFragile says whether a broker that has lost records still counts as in sync. Another fault now could be one
// too many.
func (c *Cluster) isFragile() bool {
	for t := range c.quorum.newest().Topics() {
		for _, p := range t.Partitions {
			if slices.ContainsFunc(slices.Concat(p.ISR, eligibleLeaders(p)), func(id int32) bool { return c.broker(id).lossy }) {
				return true
			}
		}
	}
	return false
}

// cut ends or restores the ways between a broker and others.
func (f *faults) cut(b *broker, others func(*host) bool, to, from bool) {
	n := f.cluster.network
	hosts := f.cluster.hosts()
	var chosen []*host
	for _, h := range hosts {
		if h != &b.host && others(h) {
			chosen = append(chosen, h)
		}
	}
	set := func(cut bool) {
		for _, h := range chosen {
			n.cut[b.index][h.index] = cut && to
			n.cut[h.index][b.index] = cut && from
		}
	}
	set(true)
	f.later(3*sessionTimeout, func() {
		b.world.logf("broker %d is connected again", b.id)
		b.disturbed = b.world.now
		set(false)
	})
}

// isolate cuts a broker off from the other brokers, and from some of the clients.
func (f *faults) isolate() bool {
	b := f.victim()
	if b == nil {
		return false
	}
	b.world.logf("broker %d is isolated", b.id)
	f.cut(b, f.brokersAndSomeClients(), true, true)
	return true
}

func (f *faults) brokersAndSomeClients() func(*host) bool {
	return func(h *host) bool { return h.index < len(f.cluster.brokers) || f.cluster.world.chance(3) }
}

func (f *faults) isolateOneWay() bool {
	b := f.victim()
	if b == nil {
		return false
	}
	silent := b.world.chance(2)
	b.world.logf("broker %d is isolated in one direction, its messages are lost: %v", b.id, silent)
	f.cut(b, f.brokersAndSomeClients(), silent, !silent)
	return true
}

// part cuts the ways between two brokers.
func (f *faults) part() bool {
	b, other := f.victim(), f.victim()
	if b == nil || other == nil || b == other {
		return false
	}
	b.world.logf("brokers %d and %d do not reach each other", b.id, other.id)
	f.cut(b, func(h *host) bool { return h == &other.host }, true, !b.world.chance(3))
	return true
}

func (f *faults) slowDown() bool {
	b := f.victim()
	if b == nil {
		return false
	}
	delay := b.world.between(10*time.Millisecond, time.Second)
	b.world.logf("the network of broker %d is slow, by up to %v", b.id, delay)
	set := func(delay time.Duration) {
		for _, h := range f.cluster.hosts() {
			f.cluster.network.delay[b.index][h.index], f.cluster.network.delay[h.index][b.index] = delay, delay
		}
	}
	set(delay)
	f.later(2*sessionTimeout, func() { set(0) })
	return true
}

// delaySome has single messages come late, so that others which were sent after them overtake them.
func (f *faults) delaySome() bool {
	n := f.cluster.network
	if n.late > 0 {
		return false
	}
	n.late = 20 + n.world.rand.IntN(500)
	n.world.logf("one in %d messages is late", n.late)
	f.later(4*sessionTimeout, func() { n.late = 0 })
	return true
}

// stopProcess is SIGSTOP and SIGCONT.
func (f *faults) stopProcess() bool {
	b := f.victim()
	if b == nil {
		return false
	}
	b.world.logf("broker %d is stopped", b.id)
	b.paused = true
	f.later(3*sessionTimeout, func() {
		if b.paused {
			b.world.logf("broker %d goes on", b.id)
			b.disturbed = b.world.now
			b.resume()
		}
	})
	return true
}

// moveClock has the clock of a broker jump ahead, as after a pause of a virtual machine.
func (f *faults) moveClock() bool {
	b := f.victim()
	if b == nil {
		return false
	}
	jump := b.world.between(0, 2*sessionTimeout)
	b.world.logf("the clock of broker %d jumps ahead by %v", b.id, jump)
	b.ahead += jump
	for _, other := range f.cluster.brokers {
		other.disturbed = b.world.now // they may lose their sessions
	}
	return true
}

func (f *faults) reassign() bool {
	w := f.cluster.world
	var replicas []int32
	for _, i := range w.rand.Perm(len(f.cluster.brokers))[:min(f.cluster.minInSync+w.rand.IntN(2), len(f.cluster.brokers))] {
		replicas = append(replicas, f.cluster.brokers[i].id)
	}
	return f.alterAssignment(replicas)
}

func (f *faults) cancelReassignment() bool { return f.alterAssignment(nil) }

func (f *faults) alterAssignment(replicas []int32) bool {
	b := f.victim()
	if b == nil {
		return false
	}
	partition := b.world.rand.Int32N(partitions)
	r := metadata.Reassignment{TopicPartition: protocol.TopicPartition{Topic: topicName, Partition: partition}, Replicas: replicas}
	command(b, 5*time.Second, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, []metadata.PartitionResult, error) {
		records, results := c.AlterPartitionReassignments(m, metadata.AlterReassignments{Reassignments: []metadata.Reassignment{r}})
		return records, results, nil
	}, func(results []metadata.PartitionResult, err error) {
		b.world.logf("reassignment to %v: %v, %v", replicas, results, err)
	})
	return true
}

// deleteTopic makes an end to the topic, which is soon created again under its name.
func (f *faults) deleteTopic() bool {
	b := f.victim()
	if b == nil || !b.world.chance(3) {
		return false
	}
	command(b, 5*time.Second, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, []metadata.DeleteTopicResult, error) {
		records, results := c.DeleteTopics(m, []metadata.TopicRef{{Name: topicName}})
		return records, results, nil
	}, func(results []metadata.DeleteTopicResult, err error) {
		b.world.logf("the topic is deleted: %v, %v", results, err)
	})
	return true
}

// deleteRecords deletes up to any committed record, which may be in the middle of a batch. It is what DeleteRecords does at the leader.
func (f *faults) deleteRecords() bool {
	h := f.cluster.checker.histories[f.cluster.world.rand.IntN(partitions)]
	state := f.cluster.checker.partition(h.partition)
	if state == nil || state.Leader == metadata.NoLeader || !f.cluster.broker(state.Leader).up {
		return false
	}
	b := f.cluster.broker(state.Leader)
	p := b.replicas.Get(topicName, h.partition)
	if p == nil || p.TopicID != f.cluster.checker.topic {
		return false
	}
	l, _, err := p.Leader(-1)
	if err != nil || l.HighWatermark() <= l.LogStartOffset() {
		return false
	}
	offset := l.LogStartOffset() + 1 + b.world.rand.Int64N(l.HighWatermark()-l.LogStartOffset())
	h.deletable = max(h.deletable, offset)
	if f.cluster.tiered != nil {
		b.deleteRemoteRecords(p, offset)
		return true
	}
	_, err = l.DeleteRecordsTo(offset)
	b.world.logf("broker %d deletes the records of partition %d below offset %d: %v", b.id, h.partition, offset, err)
	p.Wake()
	return true
}
