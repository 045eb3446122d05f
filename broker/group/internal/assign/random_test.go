package assign

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

var (
	firstSeed     = flag.Uint64("assign.seed", 1, "the seed of the first random sequence")
	sequenceCount = flag.Int("assign.sequences", 40, "how many random sequences each assignor gets")
)

const stepsPerSequence = 25

// eachSequence calls run for count random sequences. The name is for messages.
func eachSequence(count int, run func(name string, r *rand.Rand)) {
	for seed := *firstSeed; seed < *firstSeed+uint64(count); seed++ {
		run(fmt.Sprintf("-assign.seed %d", seed), rand.New(rand.NewPCG(seed, 0)))
	}
}

// unit is a partition or a task. Its number in a Group or an Application changes when partitions are added.
type unit struct{ topic, partition int32 }

func numbers(units []unit, starts, topics []int32) (list []int32) {
	for _, u := range units {
		if i := slices.Index(topics, u.topic); i >= 0 {
			list = append(list, starts[i]+u.partition)
		}
	}
	return list
}

func units(numbers, starts, topics []int32) (list []unit) {
	for _, n := range numbers {
		i, found := slices.BinarySearch(starts, n)
		if !found {
			i--
		}
		list = append(list, unit{topics[i], n - starts[i]})
	}
	return list
}

func startsOf(sizes ...int32) []int32 {
	starts := []int32{0}
	for i, size := range sizes {
		starts = append(starts, starts[i]+size)
	}
	return starts
}

func randomSizes(r *rand.Rand) []int32 {
	sizes, limit := make([]int32, 1+r.IntN(6)), []int32{3, 12, 60}[r.IntN(3)]
	for t := range sizes {
		sizes[t] = 1 + r.Int32N(limit)
	}
	return sizes
}

// randomGroup is a group whose members join, leave, restart and change their subscriptions, and whose topics grow.
type randomGroup struct {
	*rand.Rand
	isUnequal bool
	sizes     []int32
	members   []*randomMember
	topics    []int32 // those of the last Group
}

type randomMember struct {
	id, instanceID string
	rack           uint8
	topics         []int32
	target         []unit
}

func newRandomGroup(r *rand.Rand) *randomGroup {
	g := &randomGroup{Rand: r, isUnequal: r.IntN(2) == 0, sizes: randomSizes(r)}
	for range 1 + r.IntN(20) {
		g.join()
	}
	return g
}

func (g *randomGroup) newID() string { return fmt.Sprintf("%016x", g.Uint64()) }

func (g *randomGroup) subscription() []int32 {
	always := g.Int32N(int32(len(g.sizes)))
	return slices.DeleteFunc(indexes(len(g.sizes)), func(t int32) bool { return g.isUnequal && t != always && g.IntN(2) == 0 })
}

func (g *randomGroup) join() {
	m := &randomMember{id: g.newID(), rack: uint8(g.IntN(5)), topics: g.subscription()}
	if g.IntN(2) == 0 {
		m.instanceID = g.newID()
	}
	g.members = append(g.members, m)
}

// step makes one to three changes, and returns the group that needs an assignment.
func (g *randomGroup) step() *Group {
	for range max(1, g.IntN(4)) {
		i := g.IntN(len(g.members))
		m := g.members[i]
		switch g.IntN(7) {
		case 0, 1:
			g.join()
		case 2, 3:
			if len(g.members) > 1 {
				g.members = slices.Delete(g.members, i, i+1)
			}
		case 4:
			m.id = g.newID()
			if m.instanceID == "" {
				m.target = nil
			}
		case 5:
			g.sizes[g.IntN(len(g.sizes))] += 1 + g.Int32N(4)
		case 6:
			m.topics = g.subscription()
		}
	}
	return g.group()
}

func (g *randomGroup) group() *Group {
	slices.SortFunc(g.members, func(a, b *randomMember) int { return strings.Compare(a.id, b.id) })
	g.topics = slices.DeleteFunc(indexes(len(g.sizes)), func(t int32) bool {
		return !slices.ContainsFunc(g.members, func(m *randomMember) bool { return slices.Contains(m.topics, t) })
	})
	var sizes []int32
	for _, t := range g.topics {
		sizes = append(sizes, g.sizes[t])
	}
	group := &Group{Starts: startsOf(sizes...)}
	for _, m := range g.members {
		next := Member{ID: m.id, InstanceID: m.instanceID, Rack: m.rack, Previous: numbers(m.target, group.Starts, g.topics)}
		for _, t := range m.topics {
			next.Topics = append(next.Topics, int32(slices.Index(g.topics, t)))
		}
		group.Members = append(group.Members, next)
	}
	return group
}

func (g *randomGroup) adopt(group *Group, targets [][]int32) {
	for i, m := range g.members {
		m.target = units(targets[i], group.Starts, g.topics)
	}
}

// randomApplication is an application whose processes join, leave, restart with their disks and change their threads, and
// whose topics grow.
type randomApplication struct {
	*rand.Rand
	sizes      []int32
	isStateful []bool
	standbys   int
	threads    int // of each new process; 0 for a random number
	processes  []*randomProcess
	offset     int64
}

type randomProcess struct {
	active, standby [][]unit // by thread
	disk            []unit
	offsets         []int64
}

func newRandomApplication(r *rand.Rand) *randomApplication {
	a := &randomApplication{Rand: r, sizes: randomSizes(r), standbys: r.IntN(3), threads: r.IntN(5)}
	for range a.sizes {
		a.isStateful = append(a.isStateful, r.IntN(3) > 0)
	}
	for range 1 + r.IntN(8) {
		a.join()
	}
	return a
}

func (a *randomApplication) join() {
	count := a.threads
	if count == 0 {
		count = 1 + a.IntN(4)
	}
	a.processes = append(a.processes, &randomProcess{active: make([][]unit, count), standby: make([][]unit, count)})
}

func (a *randomApplication) restart(p *randomProcess) {
	a.offset += 100
	p.disk, p.offsets = nil, nil
	for lag, lists := range [][][]unit{p.active, p.standby} {
		for _, u := range slices.Concat(lists...) {
			if a.isStateful[u.topic] {
				p.disk, p.offsets = append(p.disk, u), append(p.offsets, a.offset-int64(lag))
			}
		}
		clear(lists)
	}
}

// step makes one to three changes, and returns the application that needs an assignment.
func (a *randomApplication) step() *Application {
	for range max(1, a.IntN(4)) {
		i := a.IntN(len(a.processes))
		p := a.processes[i]
		switch a.IntN(10) {
		case 0, 1:
			a.join()
		case 2, 3:
			if len(a.processes) > 1 {
				a.processes = slices.Delete(a.processes, i, i+1)
			}
		case 4, 5:
			a.restart(p)
		case 6:
			for _, p := range a.processes {
				a.restart(p)
			}
		case 7:
			a.sizes[a.IntN(len(a.sizes))] += 1 + a.Int32N(4)
		case 8:
			p.active, p.standby = append(p.active, nil), append(p.standby, nil)
		case 9:
			if len(p.active) > 1 {
				p.active, p.standby = p.active[1:], p.standby[1:]
			}
		}
	}
	return a.application()
}

func (a *randomApplication) application() *Application {
	app, all := &Application{Starts: startsOf(a.sizes...), IsStateful: a.isStateful, Standbys: a.standbys}, indexes(len(a.sizes))
	for n, p := range a.processes {
		var stored []StoredTask
		for i, t := range numbers(p.disk, app.Starts, all) {
			stored = append(stored, StoredTask{t, p.offsets[i]})
		}
		for i := range p.active {
			app.Threads = append(app.Threads,
				Thread{Process: int32(n), Active: numbers(p.active[i], app.Starts, all), Standby: numbers(p.standby[i], app.Starts, all), Stored: stored})
		}
	}
	return app
}

func (a *randomApplication) adopt(app *Application, active, standby [][]int32) {
	m, all := 0, indexes(len(a.sizes))
	for _, p := range a.processes {
		for i := range p.active {
			p.active[i], p.standby[i] = units(active[m], app.Starts, all), units(standby[m], app.Starts, all)
			m++
		}
	}
}

// groupAssignors has the assignors of partitions, by their names in Apache Kafka.
var groupAssignors = map[string]func(*Group) [][]int32{
	"uniform": func(g *Group) [][]int32 { return ByOwner(Uniform(g), len(g.Members)) },
	"range":   func(g *Group) [][]int32 { return ByOwner(Range(g), len(g.Members)) },
	"simple":  func(g *Group) [][]int32 { return Shared(g, slices.Repeat([]bool{true}, g.partitionCount())) },
}

func countMissing(before, after []int32) (count int) {
	for _, n := range before {
		if !slices.Contains(after, n) {
			count++
		}
	}
	return count
}

// countMoves returns how many partitions are taken from members.
func countMoves(g *Group, targets [][]int32) (moves int) {
	for m := range g.Members {
		moves += countMissing(g.Members[m].Previous, targets[m])
	}
	return moves
}

func lengths(lists [][]int32) (counts []int) {
	for _, list := range lists {
		counts = append(counts, len(list))
	}
	return counts
}

func spread(counts []int) int { return slices.Max(counts) - slices.Min(counts) }

// poolCounts returns how many partitions of a pool each subscriber has, and how many readers each partition has.
func poolCounts(p pool, targets [][]int32) (loads, readers []int) {
	loads, readers = make([]int, len(p.members)), make([]int, p.end-p.first)
	for i, m := range p.members {
		for _, n := range targets[m] {
			if n >= p.first && n < p.end {
				loads[i]++
				readers[n-p.first]++
			}
		}
	}
	return loads, readers
}

// checkPartitions fails unless members have only partitions of their topics, none twice, and all partitions are read.
func checkPartitions(t *testing.T, name string, g *Group, targets [][]int32) {
	t.Helper()
	subscribed := 0
	for _, p := range g.pools() {
		_, readers := poolCounts(p, targets)
		for _, count := range readers {
			subscribed += count
		}
		if slices.Min(readers) == 0 {
			t.Fatalf("%s: a partition has no reader: %v", name, targets)
		}
	}
	for _, target := range targets {
		subscribed -= len(slices.Compact(slices.Sorted(slices.Values(target))))
	}
	if subscribed != 0 {
		t.Fatalf("%s: a member has a partition twice, or without a subscription: %v", name, targets)
	}
}

// checkTasks fails unless each stateful task has its copies, each in another process, and the other tasks have none.
func checkTasks(t *testing.T, name string, app *Application, active, standby [][]int32) {
	t.Helper()
	s := newTaskState(app)
	processes := make([][]int32, len(s.isStateful))
	for m := range app.Threads {
		for _, task := range slices.Concat(active[m], standby[m]) {
			if slices.Contains(processes[task], s.processOf[m]) {
				t.Fatalf("%s: process %d has task %d twice", name, s.processOf[m], task)
			}
			processes[task] = append(processes[task], s.processOf[m])
		}
	}
	for task, isStateful := range s.isStateful {
		want := 1
		if isStateful {
			want += min(app.Standbys, s.processCount()-1)
		}
		if len(processes[task]) != want {
			t.Fatalf("%s: task %d is in the processes %v, want %d", name, task, processes[task], want)
		}
	}
}
