package assign

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRandomGroupsGetEvenAndStableAssignments(t *testing.T) {
	checkRandomGroups(t, *sequenceCount)
}

func checkRandomGroups(t *testing.T, sequences int) {
	for assignor, assign := range groupAssignors {
		eachSequence(sequences, func(name string, r *rand.Rand) {
			name = assignor + " " + name
			model := newRandomGroup(r)
			for range stepsPerSequence {
				g := model.step()
				targets := assign(g)
				checkPartitions(t, name, g, targets)
				for _, p := range g.pools() {
					loads, readers := poolCounts(p, targets)
					mustBeEven := assignor == "simple" || (assignor == "uniform") == (len(g.pools()) == 1)
					if spread(readers) > 0 || (mustBeEven && spread(loads) > 1) {
						t.Fatalf("%s: the members have %v partitions, and the partitions %v readers", name, loads, readers)
					}
				}
				model.adopt(g, targets)
				if assignor == "simple" && hasTotalsToEven(g, targets) {
					continue
				}
				if again := model.group(); countMoves(again, assign(again)) > 0 {
					t.Fatalf("%s: partitions move although nothing has changed", name)
				}
			}
		})
	}
}

// hasTotalsToEven reports whether the totals of a share group still differ more than evenTotals allows.
func hasTotalsToEven(g *Group, targets [][]int32) bool {
	divisions := divide(g.pools(), slices.Repeat([]bool{true}, g.partitionCount()))
	for i, d := range divisions {
		divisions[i] = d.spacedOut()
	}
	totals := sumCounts(divisions, len(g.Members))
	return spread(lengths(targets)) > int(slices.Max(totals)-slices.Min(totals))
}

// mostLocal returns how many partitions of a pool can be local if each member keeps its count. By Hall's theorem, that is the
// least, over all sets of racks, of the places in these racks plus the partitions that have a replica in another one.
func mostLocal(g *Group, p pool, loads []int, rackCount int) int {
	least := int(p.end - p.first)
	for set := range uint64(2) << rackCount {
		bound := 0
		for i, m := range p.members {
			if hasRack(set, g.Members[m].Rack) {
				bound += loads[i]
			}
		}
		for _, racks := range g.Racks[p.first:p.end] {
			if racks&^set != 0 {
				bound++
			}
		}
		least = min(least, bound)
	}
	return least
}

func TestRacksCostNoBalanceAndLeaveNoBetterChoice(t *testing.T) {
	checkRandomRacks(t, *sequenceCount)
}

func checkRandomRacks(t *testing.T, sequences int) {
	const rackCount = 5 // no member is in the last
	eachSequence(sequences, func(name string, r *rand.Rand) {
		model, replicas := newRandomGroup(r), 1+r.IntN(3)
		for range stepsPerSequence {
			g := model.step()
			plain := groupAssignors["uniform"](g)
			g.Racks = make([]uint64, g.partitionCount())
			for p := range g.Racks {
				for range r.IntN(replicas + 1) {
					g.Racks[p] |= 2 << r.IntN(rackCount)
				}
			}
			owners := Uniform(g)
			targets := ByOwner(owners, len(g.Members))
			checkPartitions(t, name, g, targets)
			if !slices.Equal(lengths(targets), lengths(plain)) {
				t.Fatalf("%s: the members have %v partitions, and without racks %v", name, lengths(targets), lengths(plain))
			}
			for _, p := range g.pools() {
				local := 0
				for n := p.first; n < p.end; n++ {
					if hasRack(g.Racks[n], g.Members[owners[n]].Rack) {
						local++
					}
				}
				loads, _ := poolCounts(p, targets)
				if most := mostLocal(g, p, loads, rackCount); local != most {
					t.Fatalf("%s: %d partitions are local, and %d can be", name, local, most)
				}
			}
			model.adopt(g, targets)
			again := model.group()
			again.Racks = g.Racks
			if !slices.Equal(Uniform(again), owners) {
				t.Fatalf("%s: partitions move although nothing has changed", name)
			}
		}
	})
}

func TestNewMemberTakesPartitionsOfItsRackWithoutFurtherMoves(t *testing.T) {
	g := &Group{Starts: startsOf(12), Racks: slices.Repeat([]uint64{1<<1 | 1<<2, 1<<2 | 1<<3, 1<<3 | 1<<1}, 4)}
	g.Members = []Member{{Rack: 1, Topics: []int32{0}}, {Rack: 2, Topics: []int32{0}}}
	for m, target := range groupAssignors["uniform"](g) {
		g.Members[m].Previous = target
	}
	g.Members = append(g.Members, Member{Rack: 3, Topics: []int32{0}})
	if targets := groupAssignors["uniform"](g); countMoves(g, targets) != 4 {
		t.Errorf("%d partitions moved, want 4: %v", countMoves(g, targets), targets)
	}
}

func TestPartitionsThatAreNotReadyAreNotShared(t *testing.T) {
	g := &Group{Starts: startsOf(2, 1), Members: []Member{{Topics: []int32{0, 1}, Previous: []int32{0, 2}}, {Topics: []int32{0}}}}
	if got := Shared(g, []bool{false, true, false}); !slices.Equal(got[0], []int32{1}) || !slices.Equal(got[1], []int32{1}) {
		t.Errorf("the members read %v, want partition 1 for both", got)
	}
}

func TestRandomApplicationsGetEvenAndStableAssignments(t *testing.T) {
	checkRandomApplications(t, *sequenceCount)
}

func checkRandomApplications(t *testing.T, sequences int) {
	eachSequence(sequences, func(name string, r *rand.Rand) {
		model := newRandomApplication(r)
		for range stepsPerSequence {
			app := model.step()
			active, standby := Tasks(app)
			checkTasks(t, name, app, active, standby)
			model.adopt(app, active, standby)
			if spread(lengths(active)) > 1 {
				checkUnevenThreads(t, name, app, active)
				continue
			}
			activeAgain, standbyAgain := Tasks(model.application())
			for m := range active {
				if countMissing(active[m], activeAgain[m])+countMissing(standby[m], standbyAgain[m]) > 0 {
					t.Fatalf("%s: tasks move although nothing has changed: %v %v, then %v %v", name, active, standby, activeAgain, standbyAgain)
				}
			}
		}
	})
}

// checkUnevenThreads fails unless no thread has more tasks than with even threads, and even threads would have cost something.
func checkUnevenThreads(t *testing.T, name string, app *Application, active [][]int32) {
	t.Helper()
	s := newTaskState(app)
	owners, even := make([]int32, len(s.isStateful)), placeActiveTasks(s)
	for m, tasks := range active {
		for _, task := range tasks {
			owners[task] = int32(m)
		}
	}
	evenCounts := lengths(ByOwner(even, len(app.Threads)))
	gains := s.countMoves(owners) < s.countMoves(even) || s.imbalanceAdded(even, owners) < 0
	if spread(evenCounts) > 1 || slices.Max(lengths(active)) > slices.Min(evenCounts)+1 || !gains {
		t.Fatalf("%s: the threads have %v active tasks, and could have %v", name, lengths(active), evenCounts)
	}
}

// A third thread has joined the first process. Task 4 is new. Even threads would leave five tasks there and three in the other.
func TestNewTaskGoesToTheEmptierProcess(t *testing.T) {
	app := &Application{Starts: startsOf(8), IsStateful: []bool{false}, Threads: []Thread{
		{Active: []int32{0, 1}}, {Active: []int32{2, 3}}, {},
		{Process: 1, Active: []int32{5}}, {Process: 1, Active: []int32{6}}, {Process: 1, Active: []int32{7}},
	}}
	if active, _ := Tasks(app); len(slices.Concat(active[3:]...)) != 4 {
		t.Errorf("the threads have the tasks %v, want four in each process", active)
	}
}

// The new member reads only the first topic. It gets the odd partition too, because the old one has another topic.
func TestSharersOfUnequalTopicsGetEvenTotals(t *testing.T) {
	g := &Group{Starts: startsOf(3, 1), Members: []Member{{Topics: []int32{0}}, {Topics: []int32{0, 1}, Previous: indexes(4)}}}
	if targets := groupAssignors["simple"](g); spread(lengths(targets)) > 0 {
		t.Errorf("the members read %v, want two partitions each", targets)
	}
}

// Task 0 prefers the first disk, but only that one has the state of task 1.
func TestTaskMakesRoomForOneWithoutOtherState(t *testing.T) {
	app := &Application{Starts: startsOf(2), IsStateful: []bool{true}, Threads: []Thread{
		{Process: 0, Stored: []StoredTask{{0, 100}, {1, 100}}},
		{Process: 1, Stored: []StoredTask{{0, 90}}},
	}}
	if active, _ := Tasks(app); !slices.Equal(active[0], []int32{1}) {
		t.Errorf("the threads have the tasks %v, want [[1] [0]]", active)
	}
}

// All threads of one process report all tasks, and half of the tasks must go to the other process.
func TestWorkDoesNotGrowWithThreadsForEachStoredTask(t *testing.T) {
	const tasks, threadsEach = 1000, 50
	var stored []StoredTask
	for task := range int32(tasks) {
		stored = append(stored, StoredTask{task, 1})
	}
	for _, standbys := range []int{0, 1} {
		app := &Application{Starts: startsOf(tasks), IsStateful: []bool{true}, Standbys: standbys}
		app.Threads = slices.Concat(slices.Repeat([]Thread{{Stored: stored}}, threadsEach), slices.Repeat([]Thread{{Process: 1}}, threadsEach))
		s := newTaskState(app)
		owners := placeActiveTasks(s)
		checkTasks(t, "two processes", app, ByOwner(owners, len(app.Threads)), placeStandbys(s, owners))
		if limit := 2 * tasks * (1 + standbys); s.threadsPassed > limit {
			t.Errorf("with %d standbys the searches have passed %d threads, want at most %d", standbys, s.threadsPassed, limit)
		}
	}
}
