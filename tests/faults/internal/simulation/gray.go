package simulation

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/progress"
)

// gray has the gray failures of a history: brokers run and send heartbeats, but make no progress. They come one after the other.
// In these histories the heartbeats have reports, so the controller makes verdicts. verdicts.go checks them.
type gray struct {
	cluster *Cluster
	limits  progress.Limits
	// isAlone is true if the history has no other faults. Then the checker knows the reason for each verdict.
	isAlone  bool
	faults   []*grayFault  // the oldest first; only the last can be active
	observed []observation // by broker
	// unsettled is the last time at which an earlier verdict could delay the one on the active fault.
	unsettled time.Duration
}

// grayFault is named by the cause that the controller should find.
type grayFault struct {
	cause   metadata.Cause
	victims []*broker
	isLoad  bool // the victim is slow because it has much to write
	isBrief bool // it lasts for briefStall
	since   time.Duration
	until   time.Duration // 0 while it is active
}

// observation is what a broker has measured.
type observation struct {
	diskDelay, paused int32                   // in percent
	failingSince      map[int32]time.Duration // by the id of a peer
}

const (
	briefStall   = 3 * time.Second
	slowLatency  = 100 * time.Millisecond // at most, of each message of a slow broker
	loadedRate   = 50 << 20               // bytes a second
	patientLag   = 7 * time.Second        // replica.lag.time.max.ms with which a verdict comes before the ISR shrinks
	delayPerTick = 10                     // percent by which a measured delay grows in a second; it falls twice as fast
)

// grayCauses has the slow ones twice, because they have the most variants.
var grayCauses = []metadata.Cause{
	metadata.CauseStalledDisk, metadata.CauseUnreachable, metadata.CauseIsolated, metadata.CauseStale,
	metadata.CauseSlowDisk, metadata.CauseSlowDisk, metadata.CausePaused, metadata.CausePaused,
}

func newGray(c *Cluster) *gray {
	g := &gray{cluster: c, limits: progress.LimitsOf(sessionTimeout), isAlone: c.world.chance(2)}
	for range c.brokers {
		g.observed = append(g.observed, observation{failingSince: map[int32]time.Duration{}})
	}
	if !c.world.chance(4) {
		c.replicaLagMax = patientLag
	}
	return g
}

func (g *gray) start() {
	if g.isAlone {
		g.cluster.faults.kinds = nil
	}
	g.cluster.world.after(0, g.tick)
	g.cluster.world.after(0, g.next)
}

// tick moves the measured delays, which follow a fault gradually, and checks the verdicts.
func (g *gray) tick() {
	g.cluster.world.after(time.Second, g.tick)
	move := func(percent *int32, isSlow bool) {
		if isSlow {
			*percent = min(100, *percent+delayPerTick)
		} else {
			*percent = max(0, *percent-2*delayPerTick)
		}
	}
	for i, b := range g.cluster.brokers {
		move(&g.observed[i].diskDelay, g.has(b, metadata.CauseSlowDisk))
		move(&g.observed[i].paused, g.has(b, metadata.CausePaused))
	}
	g.checkLeadershipsMoved()
}

// next begins a fault, and plans its end and the next one.
func (g *gray) next() {
	c, w := g.cluster, g.cluster.world
	if c.faults.over {
		return
	}
	f := g.choose()
	if f == nil || c.isFragile() {
		w.after(time.Second, g.next)
		return
	}
	g.faults = append(g.faults, f)
	c.faults.made["gray failure"]++
	for _, b := range f.victims {
		w.logf("broker %d has a gray failure of cause %d, by load: %v", b.id, f.cause, f.isLoad)
	}
	g.setLatency(f, slowLatency)
	length, pause := w.between(5*time.Second, 18*time.Second), w.between(0, 4*time.Second)
	if f.isBrief {
		length = briefStall
	}
	if f.cause == metadata.CauseStale {
		g.changeMetadata()
		pause += 3 * time.Second // the victim is a peer of the others again before the next fault
	}
	w.after(length, g.repair)
	w.after(length+pause, g.next)
}

// choose returns a new fault, or nil.
func (g *gray) choose() *grayFault {
	c, w := g.cluster, g.cluster.world
	b := c.faults.victim()
	f := &grayFault{cause: grayCauses[w.rand.IntN(len(grayCauses))], victims: []*broker{b}, since: w.now}
	if b == nil || (f.cause == metadata.CauseStale && b == c.quorum.leader) {
		return nil
	}
	if f.isOfNetwork() || f.cause == metadata.CauseStale {
		return f
	}
	switch w.rand.IntN(6) {
	case 0:
		f.victims = c.brokers
	case 1:
		f.victims = append(f.victims, c.brokers[(b.index+1)%len(c.brokers)])
	case 2:
		f.isLoad, f.isBrief = f.isSlow(), !f.isSlow()
	}
	return f
}

// repair ends the active fault, if there is one. The receiver may be nil.
func (g *gray) repair() {
	f := g.active()
	if f == nil {
		return
	}
	g.cluster.world.logf("the gray failure is over")
	f.until = g.cluster.world.now
	g.setLatency(f, 0)
	for _, b := range f.victims {
		b.disturbed = f.until
	}
}

// setLatency delays the messages of the victims, if the fault makes them slow.
func (g *gray) setLatency(f *grayFault, latency time.Duration) {
	if !f.isSlow() {
		return
	}
	for _, b := range f.victims {
		for _, h := range g.cluster.hosts() {
			g.cluster.network.delay[b.index][h.index] = latency
		}
	}
}

// changeMetadata commits an entry, so that a broker has something to miss.
func (g *gray) changeMetadata() {
	q := g.cluster.quorum
	if q.leader == nil {
		return
	}
	q.submit(q.leader, &decision{done: func(int64, error) {}, decide: func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, error) {
		return []metadata.Record{&metadata.NoOpRecord{}}, nil
	}})
}

func (f *grayFault) isSlow() bool {
	return f.cause == metadata.CauseSlowDisk || f.cause == metadata.CausePaused
}

func (f *grayFault) isOfNetwork() bool {
	return f.cause == metadata.CauseUnreachable || f.cause == metadata.CauseIsolated
}

// active returns the fault that has not been repaired, or nil. The receiver may be nil, also in the next four methods.
func (g *gray) active() *grayFault {
	if g == nil || len(g.faults) == 0 || g.faults[len(g.faults)-1].until > 0 {
		return nil
	}
	return g.faults[len(g.faults)-1]
}

func (g *gray) has(b *broker, cause metadata.Cause) bool {
	f := g.active()
	return f != nil && f.cause == cause && slices.Contains(f.victims, b)
}

// affects reports whether a broker has a fault, or a broken connection to one that has.
func (g *gray) affects(b *broker) bool {
	f := g.active()
	return f != nil && (f.isOfNetwork() || slices.Contains(f.victims, b))
}

// blocksListener reports whether one broker cannot use the inter-broker listener of another. The controller's listener still works.
func (g *gray) blocksListener(from, to *broker) bool {
	return g.has(from, metadata.CauseIsolated) || g.has(to, metadata.CauseUnreachable)
}

// blocksReplication reports whether a follower gets no records from a leader. The simulation cannot block in a write, so a
// stalled disk drops the requests that would wait for it.
func (g *gray) blocksReplication(follower, leader *broker) bool {
	return g.blocksListener(follower, leader) || g.has(follower, metadata.CauseStalledDisk) || g.has(leader, metadata.CauseStalledDisk)
}

// progressOf is lifecycle.Node.progress. Each heartbeat counts as a round of probes.
func (g *gray) progressOf(b *broker) *metadata.Progress {
	c, o, f := g.cluster, &g.observed[b.index], g.active()
	report := &metadata.Progress{DiskDelay: o.diskDelay, SlowDir: c.dirs[0], Paused: o.paused}
	if g.has(b, metadata.CauseStalledDisk) {
		report.Stall, report.StalledDir = c.world.now-f.since, c.dirs[0]
	}
	if g.affects(b) && f.isLoad {
		report.WriteRate = loadedRate
	}
	for _, peer := range c.brokers {
		responds := peer.up && !peer.paused && c.network.connected(&b.host, &peer.host) && !g.blocksListener(b, peer)
		if peer == b || responds || !b.image().IsAlive(peer.id) {
			delete(o.failingSince, peer.id)
			continue
		}
		if _, isFailing := o.failingSince[peer.id]; !isFailing {
			o.failingSince[peer.id] = c.world.now
		}
		report.Unreachable = append(report.Unreachable, metadata.FailingPeer{ID: peer.id, For: c.world.now - o.failingSince[peer.id]})
	}
	return report
}
