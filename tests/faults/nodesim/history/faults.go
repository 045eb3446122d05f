//go:build nodesim

package history

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// harm says what a kind of fault may cost a producer with acks=1.
type harm int

const (
	harmless         harm = iota // planned work, or a fault outside the cluster
	harmsReplication             // the nodes work and reach their controller
	harmsNodes
)

// fault is a kind of fault. Its function returns when the fault is over.
type fault struct {
	name   string
	harm   harm
	inject func(*site)
}

var deposedLeader = fault{"deposed leader", harmsNodes, (*site).deposeLeader}

var faults = []fault{
	{"partition", harmsNodes, (*site).partition},
	deposedLeader,
	{"broken links", harmsNodes, (*site).breakLinks},
	{"broken replication", harmsReplication, (*site).breakReplication},
	{"kill", harmsNodes, func(s *site) { s.anyMachine().crash(outage()) }},
	{"power cut", harmsNodes, func(s *site) { s.anyMachine().cutPower(outage()) }},
	blackout,
	cutAtFullJournal,
	{"pause", harmsNodes, func(s *site) { s.anyMachine().pause(outage()) }},
	{"hanging disk", harmsNodes, func(s *site) { s.anyMachine().hangDisk(outage()) }},
	{"slow disk", harmsNodes, func(s *site) { s.anyMachine().slowDisk(outage()) }},
	{"full disk", harmsNodes, func(s *site) { s.anyMachine().fillDisk(outage()) }},
	{"aimed at a request", harmsNodes, (*site).aimAtRequest},
	{"aimed at a request", harmsNodes, (*site).aimAtRequest}, // twice, for its many targets
	{"aimed at a step", harmsNodes, (*site).aimAtStep},
	{"restart", harmless, func(s *site) { s.anyMachine().restart(outage()) }},
	{"reassignment", harmless, (*site).reassign},
	{"election", harmless, func(s *site) { s.tryCommand("cluster elect --execute") }},
	{"links of clients", harmless, (*site).disturbClients},
	{"application", harmless, (*site).disturbApplication},
}

// faultPeriod is the time of one fault.
type faultPeriod struct {
	isStop       bool // the fault stops a node as planned, so its replicas fall behind
	harm         harm
	began, ended time.Time // ended is zero while it lasts
}

// injectFaults runs one to three sequences of faults at once. Each history has only some kinds, so that those meet often.
func (w *world) injectFaults(length time.Duration) {
	kinds, sequences := someOf(oneOf(3, 6, 12), faults), oneOf(1, 2, 2, 3)
	once := w.chooseLongFaults()
	switch {
	case w.HasBlackouts:
		kinds, sequences = append(someOf(2, faults), blackout, blackout, cutAtFullJournal), oneOf(1, 1, 2)
	case w.HasDamage:
		// After a failed write, a start cuts damage off together with the unsynced batches behind it, which may be their one good copy.
		others := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.name == "full disk" && !w.isDurable() })
		kinds, sequences = append(someOf(3, others), damageOfRunningNode, damageOfRunningNode, damageOfStoppedNode, damageOfAllReplicas), oneOf(2, 3)
	case w.DeposesLeaders:
		kinds, sequences = append(someOf(2, faults), deposedLeader, deposedLeader, deposedLeader), 1
	case w.has("acks-1") && oneIn(3):
		worst := oneOf(harmless, harmless, harmsReplication)
		kinds, sequences = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.harm > worst }), 1
		once = nil
	}
	end := time.Now().Add(length)
	var running sync.WaitGroup
	for range sequences {
		running.Go(func() {
			for time.Now().Before(end) {
				time.Sleep(oneOf(time.Millisecond, rand.N(2*time.Second), rand.N(10*time.Second)))
				f, target := oneOf(kinds...), oneOf(w.east, oneOf(w.sites...))
				if len(once) > 0 && oneIn(3) {
					f, target, once = once[0], w.east, once[1:]
				}
				w.inject(f, target)
			}
		})
	}
	running.Wait()
	if w.HasBlackouts && w.counts["blackouts"] == 0 {
		w.inject(blackout, w.east)
	}
	for _, s := range w.sites {
		for _, m := range s.machines {
			m.recoverFromFullDisk()
		}
	}
	w.note("FAULTS END")
	w.faultsEnded = time.Now()
}

func (w *world) inject(f fault, target *site) {
	w.count("fault: " + f.name)
	over := w.beginFault(f.harm)
	f.inject(target)
	over()
}

// chooseLongFaults returns the faults that the light workloads need. Each occurs at most once, because it takes the time of several others.
func (w *world) chooseLongFaults() (chosen []fault) {
	lostQuorum := fault{"lost quorum", harmsNodes, (*site).loseQuorum}
	if w.has("progress") {
		chosen = append(chosen, oneOf(lostQuorum, lostQuorum, fault{"hanging coordinator", harmsNodes, (*site).hangCoordinator}))
	}
	if w.has("unclean") {
		chosen = append(chosen, fault{"lost last replica", harmsNodes, (*site).loseLastReplica})
	}
	return someOf(len(chosen), chosen)
}

func (w *world) beginFault(h harm) (over func()) {
	period := &faultPeriod{harm: h, began: time.Now()}
	w.faults = append(w.faults, period)
	return func() { period.ended = time.Now() }
}

// worstHarm returns the highest harm of the faults between two times.
func (w *world) worstHarm(from, to time.Time) (worst harm) {
	for _, f := range w.faults {
		if f.began.Before(to) && (f.ended.IsZero() || f.ended.After(from)) {
			worst = max(worst, f.harm)
		}
	}
	return worst
}

// replicatedBy returns when followers have a record that was written at the given time, unless a node fails before.
func (w *world) replicatedBy(written time.Time) time.Time {
	const catchUp = 2 * time.Second
	by := written.Add(catchUp)
	for _, f := range w.faults { // in the order in which they began
		if end := f.ended.Add(catchUp); (f.harm == harmsReplication || f.isStop) && f.began.Before(by) && end.After(by) {
			by = end
		}
	}
	return by
}

// outage returns a time below, around or above the timeouts between nodes.
func outage() time.Duration {
	return oneOf(rand.N(2*time.Second), between(2*time.Second, 12*time.Second), between(12*time.Second, 30*time.Second))
}

func (s *site) anyMachine() *machine { return oneOf(s.machines...) }

// separate breaks the links between some machines and the other nodes of their site. Port 0 means all ports.
func (s *site) separate(side []*machine, v verdict, port uint16, d time.Duration) {
	s.world.note("FAULT separate %v: %v, port %d, for %v", side, v, port, d)
	isInSide := func(host netip.Addr) bool {
		return slices.ContainsFunc(side, func(m *machine) bool { return m.host == host })
	}
	s.world.network.holdRule(v, d, func(l *link) bool {
		return l.isInsideSite() && (port == 0 || l.port == port) && isInSide(l.from) != isInSide(l.to)
	})
}

// partition separates one or two nodes from the others, in one or two phases.
func (s *site) partition() {
	side := someOf(oneOf(1, 2), s.machines)
	for range oneOf(1, 2) {
		s.separate(side, oneOf(drop, reject), oneOf[uint16](0, 0, brokerPort, controllerPort), outage())
	}
}

// deposeLeader separates the leader of a partition until it has a successor. Clients still reach it.
func (s *site) deposeLeader() {
	topics := slices.Collect(s.image().Topics())
	if len(topics) == 0 {
		return
	}
	state := oneOf(cmp.Or(s.image().Topic(probedTopic), oneOf(topics...)).Partitions...)
	if state.Leader < 0 {
		return
	}
	var followers []*machine
	for _, id := range state.Replicas {
		if id != state.Leader {
			followers = append(followers, s.machine(id))
		}
	}
	side := []*machine{s.machine(state.Leader)}
	switch {
	case oneIn(3): // it is alone
	case s.minISR() == 1: // a follower still believes in it
		side = append(side, someOf(1, followers)...)
	default: // its successor is outside the ISR
		s.separate(followers, oneOf(drop, reject), 0, between(10*time.Second, 13*time.Second))
	}
	s.separate(side, oneOf(drop, reject), 0, between(15*time.Second, 28*time.Second))
}

// loseQuorum breaks all links to the controllers for longer than maxPause. The brokers still reach each other.
func (s *site) loseQuorum() {
	v, d := oneOf(drop, reject), between(15*time.Second, 25*time.Second)
	s.world.note("FAULT controllers of %s: %v for %v", s.name, v, d)
	subnet := subnetOf(s.machines[0].host)
	s.lostQuorums++
	s.world.network.holdRule(v, d, func(l *link) bool { return subnetOf(l.to) == subnet && l.port == controllerPort })
	s.lostQuorums--
}

// hangCoordinator lets the disk of a coordinator hang until the controller has fenced it.
func (s *site) hangCoordinator() {
	if t := s.image().Topic(metadata.OffsetsTopic); t != nil && t.Partitions[0].Leader >= 0 {
		s.machine(t.Partitions[0].Leader).hangDisk(between(18*time.Second, 28*time.Second))
	}
}

func (s *site) breakLinks() {
	var routes []route
	for range 1 + rand.N(2*len(s.machines)) {
		routes = append(routes, route{s.anyMachine().host, s.anyMachine().host, oneOf[uint16](brokerPort, controllerPort)})
	}
	v, d := oneOf(delay, dropResponses, drop, reject), outage()
	s.world.note("FAULT links %v: %v for %v", routes, v, d)
	s.world.network.holdRule(v, d, func(l *link) bool { return slices.Contains(routes, l.route) })
}

func (s *site) breakReplication() {
	m, v, d := oneOf(s.brokers...), oneOf(delay, drop, reject), outage()
	s.world.note("FAULT followers of %s: %v for %v", m, v, d)
	s.world.network.holdRule(v, d, func(l *link) bool { return l.isInsideSite() && l.to == m.host && l.port == brokerPort })
}

// disturbClients breaks the links to a broker from applications, commands and the other site.
func (s *site) disturbClients() {
	m, v, d := oneOf(s.brokers...), oneOf(delay, dropResponses, drop, reject), outage()
	s.world.note("FAULT clients of %s: %v for %v", m, v, d)
	s.world.network.holdRule(v, d, func(l *link) bool { return !l.isInsideSite() && l.to == m.host })
}

func (s *site) disturbApplication() {
	if all := s.world.applications; len(all) > 0 {
		oneOf(all...).disturb(outage())
	}
}

// reassign gives a partition of each topic other replicas, or moves the logs of a broker to its other directory.
func (s *site) reassign() {
	if dirs := someOf(2, s.world.dataDirs()); len(dirs) == 2 && oneIn(2) {
		s.tryCommand(fmt.Sprintf("cluster move-logs %d --from %s --to %s --execute", oneOf(s.brokers...).id, dirs[0], dirs[1]))
		return
	}
	var partitions, assignments []string
	for t := range s.image().Topics() {
		if i := rand.N(len(t.Partitions)); !t.Partitions[i].IsReassigning() || !s.world.has("acks-1") { // a replaced move has no hand-over
			partitions, assignments = append(partitions, fmt.Sprint(t.Name, ":", i)), append(assignments, s.drawAssignment())
		}
	}
	s.tryCommand(fmt.Sprintf("cluster reassign %s --assignment %s --execute", strings.Join(partitions, " "), strings.Join(assignments, ",")))
}

// drawAssignment returns random replicas for one partition, as `cluster reassign` takes them.
func (s *site) drawAssignment() string {
	var replicas []string
	for _, m := range someOf(s.replicas(), s.brokers) {
		replicas = append(replicas, fmt.Sprint(m.id))
	}
	return strings.Join(replicas, ":")
}
