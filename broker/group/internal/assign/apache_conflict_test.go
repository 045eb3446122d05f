//go:build peers

package assign

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// This file has the proofs that a step needs if one of its figures is worse than Apache Kafka's.

// otherOrders is in how many random orders of the members Apache Kafka is asked for a proof, at most.
const otherOrders = 30

// The reasons for which a step of a share group may be worse.
const (
	readerIsMissing = "members: Apache leaves out a reader, and no assignment with all readers has equal counts"
	orderDecides    = "moves: Apache's members are uneven in this order and even in another, and no assignment matches both"
	sharesAreMissed = "totals: Apache's counts miss the shares that it has computed, by at least as much as its totals are more even"
)

func countInPool(p pool, partitions []int32) (count int) {
	for _, n := range partitions {
		count += int(digit(n >= p.first && n < p.end))
	}
	return count
}

func movesInPool(g *Group, p pool, targets [][]int32) (moves int) {
	for m := range g.Members {
		moves += countInPool(p, slices.DeleteFunc(slices.Clone(g.Members[m].Previous), func(n int32) bool { return slices.Contains(targets[m], n) }))
	}
	return moves
}

// leastEvenMoves is a lower bound for the moves of all assignments of a pool with this many places, whose counts differ by at most one.
func leastEvenMoves(g *Group, p pool, places int) (moves int) {
	base, extras := places/len(p.members), places%len(p.members)
	for m := range g.Members {
		had := countInPool(p, g.Members[m].Previous)
		switch {
		case !slices.Contains(p.members, int32(m)):
			moves += had
		case had > base:
			moves += had - base - min(extras, 1)
			extras = max(0, extras-1)
		}
	}
	return moves
}

// isEvenInSomeOrder reports whether Apache Kafka's counts in a pool differ by at most one, for some order of the members.
func isEvenInSomeOrder(java *apache, g *Group, poolIndex int) bool {
	r, other := rand.New(rand.NewPCG(1, 0)), &Group{Starts: g.Starts, Members: slices.Clone(g.Members)}
	for range otherOrders {
		r.Shuffle(len(other.Members), func(i, j int) { other.Members[i], other.Members[j] = other.Members[j], other.Members[i] })
		if loads, _ := poolCounts(other.pools()[poolIndex], java.ask("simple", groupQuestion(other))[0]); spread(loads) <= 1 {
			return true
		}
	}
	return false
}

// checkShareStep compares each pool on its own, and then the members' totals. It returns the proven reasons for what is worse.
func checkShareStep(t *testing.T, name string, java *apache, g *Group, ours, theirs [][]int32) (reasons []string) {
	t.Helper()
	prove := func(reason string, isProven bool) {
		if !isProven {
			t.Errorf("%s: our assignment is %v and Apache's %v, and this does not hold: %s", name, ours, theirs, reason)
		}
		reasons = append(reasons, reason)
	}
	pools, missed := g.pools(), 0
	divisions := divide(pools, slices.Repeat([]bool{true}, g.partitionCount()))
	for i, p := range pools {
		loads, readers := poolCounts(p, ours)
		theirLoads, theirReaders := poolCounts(p, theirs)
		readersEach := (len(loads) + len(readers) - 1) / len(readers)
		places := readersEach * len(readers)
		if spread(loads) > 1 || spread(readers) > 0 || readers[0] != readersEach {
			t.Errorf("%s: the members have %v partitions, and the partitions %v readers", name, loads, readers)
		}
		if spread(loads) > spread(theirLoads) {
			prove(readerIsMissing, slices.Min(theirReaders) < readersEach && places%len(loads) > 0)
		}
		if moves, theirMoves := movesInPool(g, p, ours), movesInPool(g, p, theirs); moves > theirMoves {
			prove(orderDecides, moves == leastEvenMoves(g, p, places) && isEvenInSomeOrder(java, g, i))
		}
		divisions[i] = divisions[i].spacedOut()
		for n, load := range theirLoads {
			share := int(divisions[i].base + digit(divisions[i].hasExtra[n]))
			missed += max(load-share, share-load)
		}
	}
	if excess := spread(lengths(ours)) - spread(lengths(theirs)); len(pools) > 1 && excess > 0 {
		prove(sharesAreMissed, excess <= missed)
	}
	return slices.Compact(slices.Sorted(slices.Values(reasons)))
}

// isAttainable reports whether any placement of the active tasks is within the limits for moves, for the spread and the squares of
// members, and for the squares of processes. These figures depend only on the threads' counts, and it tries all of those.
func isAttainable(app *Application, limits figures) bool {
	s := newTaskState(app)
	taskCount, threadCount := len(s.isStateful), len(app.Threads)
	base, width := taskCount/threadCount, limits["spread of members"]
	// The distances of the counts from base have a known sum, so the limit for squares is also one for their squares.
	extras := taskCount % threadCount
	maxSquares := limits["squares of members"] - threadCount*base*base - 2*base*extras
	type partial struct{ extras, moves, squares, inProcess int }
	for low := max(0, base-width); low <= base; low++ {
		best := map[partial]int{{}: 0} // the lowest squares of the finished processes
		for _, threads := range s.threadsOf.all() {
			for i, m := range threads {
				next := map[partial]int{}
				for from, processSquares := range best {
					for count := low; count <= low+width; count++ {
						distance, sum := count-base, processSquares
						to := partial{
							extras: from.extras + distance, moves: from.moves + max(0, len(app.Threads[m].Active)-count),
							squares: from.squares + distance*distance, inProcess: from.inProcess + count,
						}
						if i == len(threads)-1 {
							sum += to.inProcess * to.inProcess * wholeNumbers / len(threads)
							to.inProcess = 0
						}
						isWithin := to.moves <= limits["moves"] && to.squares+max(to.extras-extras, extras-to.extras) <= maxSquares
						if old, ok := next[to]; isWithin && (!ok || sum < old) {
							next[to] = sum
						}
					}
				}
				best = next
			}
		}
		for end, processSquares := range best {
			if end.extras == extras && processSquares <= limits["squares of processes"] {
				return true
			}
		}
	}
	return false
}

// shuffled returns an application with another order of threads and processes.
func shuffled(r *rand.Rand, app *Application) *Application {
	other, numbers := *app, r.Perm(newTaskState(app).processCount())
	other.Threads = nil
	for _, m := range r.Perm(len(app.Threads)) {
		thread := app.Threads[m]
		thread.Process = int32(numbers[thread.Process])
		other.Threads = append(other.Threads, thread)
	}
	return &other
}

// ordersConflict reports whether no placement is as good both as theirs and as Apache Kafka's placements for other orders.
func ordersConflict(java *apache, app *Application, theirs figures) bool {
	r, limits, other := rand.New(rand.NewPCG(1, 0)), maps.Clone(theirs), app
	for range otherOrders {
		active, standby := splitTasks(java.ask("sticky", applicationQuestion(other))[0])
		if f := taskFigures(other, active, standby); isWorse(limits, f) {
			for name := range limits {
				limits[name] = min(limits[name], f[name])
			}
			if !isAttainable(app, limits) {
				return true
			}
		}
		other = shuffled(r, app)
	}
	return false
}

func TestSmallestConflictsOfShareGroups(t *testing.T) {
	java := startApache(t, quickStart...)
	for reason, previous := range map[string][][]int32{
		// Apache keeps this, with one reader for partition 0 and two for partition 1. Four places do not divide among three members.
		readerIsMissing: {{0}, {1}, {1}},
		// 29.0 / 7 * 7 is above 29, so Apache's last member has room for a fifth partition, and nothing moves to the one with three.
		orderDecides: {{0, 1, 2, 3, 4}, {5, 6, 7, 8}, {9, 10, 11, 12}, {13, 14, 15, 16}, {17, 18, 19, 20}, {21, 22, 23}, {24, 25, 26, 27, 28}},
	} {
		g := &Group{Starts: startsOf(slices.Max(slices.Concat(previous...)) + 1)}
		for m, partitions := range previous {
			g.Members = append(g.Members, Member{ID: strconv.Itoa(m), Topics: []int32{0}, Previous: partitions})
		}
		theirs := java.ask("simple", groupQuestion(g))[0]
		if got := checkShareStep(t, reason, java, g, groupAssignors["simple"](g), theirs); !slices.Equal(got, []string{reason}) {
			t.Errorf("Apache assigns %v: the reasons are %q, want %q", theirs, got, reason)
		}
	}
}
