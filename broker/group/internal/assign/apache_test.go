//go:build peers

package assign

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// figures are the measures of an assignment, by name. Less is better.
type figures map[string]int

// tally compares the figures of many steps.
type tally map[string]*tallyRow

// tallyRow counts steps.
type tallyRow struct{ better, equal, worse, ourSum, theirSum int }

func (y tally) add(ours, theirs figures) {
	for name := range ours {
		if y[name] == nil {
			y[name] = new(tallyRow)
		}
		row := y[name]
		row.ourSum += ours[name]
		row.theirSum += theirs[name]
		switch {
		case ours[name] < theirs[name]:
			row.better++
		case ours[name] == theirs[name]:
			row.equal++
		default:
			row.worse++
		}
	}
}

func (y tally) log(t *testing.T, title string) {
	const format = "\n%-36v %7v %7v %7v %16v %16v"
	text := title + fmt.Sprintf(format, "steps", "better", "equal", "worse", "our sum", "Apache's sum")
	for _, name := range slices.Sorted(maps.Keys(y)) {
		row := y[name]
		text += fmt.Sprintf(format, name, row.better, row.equal, row.worse, row.ourSum, row.theirSum)
	}
	t.Log(text)
}

// squares is lowest when counts with the same sum are most even.
func squares(counts []int) (sum int) {
	for _, n := range counts {
		sum += n * n
	}
	return sum
}

// groupFigures measures an assignment of partitions. A share group is balanced within each pool, as in Apache Kafka.
func groupFigures(assignor string, g *Group, targets [][]int32) figures {
	if assignor != "simple" {
		return figures{"moves": countMoves(g, targets), "spread of members": spread(lengths(targets)), "squares of members": squares(lengths(targets))}
	}
	f := figures{"moves": countMoves(g, targets), "spread of members over all topics": spread(lengths(targets))}
	for _, p := range g.pools() {
		loads, readers := poolCounts(p, targets)
		f["spread of members"] += spread(loads)
		f["spread of readers"] += spread(readers)
	}
	return f
}

// mustNotBeWorse has the figures in which no step may be worse than Apache Kafka's.
var mustNotBeWorse = []string{"moves", "spread of members", "squares of members", "spread of readers", "squares of processes"}

func isWorse(ours, theirs figures) bool {
	return slices.ContainsFunc(mustNotBeWorse, func(figure string) bool { return ours[figure] > theirs[figure] })
}

func checkStep(t *testing.T, name string, ours, theirs figures) {
	t.Helper()
	if isWorse(ours, theirs) {
		t.Errorf("%s: our assignment has %v, and Apache's %v", name, ours, theirs)
	}
}

// followsApache reports whether the steps of a sequence begin with Apache's last assignment, as after a change of the coordinator
// in a mixed cluster, or with ours. Both assignors always begin with the same one.
func followsApache(sequence int) bool { return (*firstSeed+uint64(sequence))%3 == 0 }

// With unequal subscriptions, Apache's uniform assignor gives other results for another order of the members. No assignment
// is as good as all of those in both moves and balance, so the second table is only printed.
func TestPartitionsAreAssignedAsWellAsByApache(t *testing.T) {
	compareGroupAssignors(t, *sequenceCount)
}

func compareGroupAssignors(t *testing.T, sequences int) {
	for _, assignor := range slices.Sorted(maps.Keys(groupAssignors)) {
		t.Run(assignor, func(t *testing.T) { comparePartitions(t, assignor, sequences) })
	}
}

func comparePartitions(t *testing.T, assignor string, sequences int) {
	java := startApache(t, quickStart...)
	sameOrder, otherOrder, proven := tally{}, tally{}, map[string]int{}
	var names []string
	var models []*randomGroup
	eachSequence(sequences, func(name string, r *rand.Rand) {
		names, models = append(names, assignor+" "+name), append(models, newRandomGroup(r))
	})
	for step := range stepsPerSequence {
		groups, requests := make([]*Group, len(models)), make([]string, len(models))
		for i, model := range models {
			groups[i] = model.step()
			requests[i] = groupQuestion(groups[i])
		}
		java.hashed = true
		hashedResults := java.ask(assignor, requests...)
		java.hashed = false
		for i, theirTargets := range java.ask(assignor, requests...) {
			g, name := groups[i], fmt.Sprint(names[i], ", step ", step)
			targets := groupAssignors[assignor](g)
			checkPartitions(t, name, g, targets)
			ours, theirs := groupFigures(assignor, g, targets), groupFigures(assignor, g, theirTargets)
			if assignor == "simple" {
				for _, reason := range checkShareStep(t, name, java, g, targets, theirTargets) {
					proven[reason]++
				}
			} else {
				checkStep(t, name, ours, theirs)
			}
			sameOrder.add(ours, theirs)
			otherOrder.add(ours, groupFigures(assignor, g, hashedResults[i]))
			if followsApache(i) {
				targets = theirTargets
			}
			models[i].adopt(g, targets)
		}
	}
	sameOrder.log(t, assignor)
	for _, reason := range slices.Sorted(maps.Keys(proven)) {
		t.Logf("%d steps, %s", proven[reason], reason)
	}
	otherOrder.log(t, assignor+", if Apache has the members in the order of a hash map")
}

// wholeNumbers is a factor of the squares of processes. Each number of threads up to 15 divides it.
const wholeNumbers = 360_360

// taskFigures measures an assignment of tasks. A restore is a stateful task in a process that lacks its state.
func taskFigures(app *Application, active, standby [][]int32) figures {
	s := newTaskState(app)
	countRestores := func(m int, tasks []int32) (count int) {
		for _, t := range tasks {
			if s.isStateful[t] && !slices.ContainsFunc(s.holders.of(t), func(h holder) bool { return s.processOf[h.thread] == s.processOf[m] }) {
				count++
			}
		}
		return count
	}
	f := figures{"spread of members": spread(lengths(active)), "squares of members": squares(lengths(active))}
	processes, totals := make([]int, s.processCount()), lengths(standby)
	for m, thread := range app.Threads {
		f["moves"] += countMissing(thread.Active, active[m])
		f["restores of active tasks"] += countRestores(m, active[m])
		f["restores of standby tasks"] += countRestores(m, standby[m])
		processes[thread.Process] += len(active[m])
		totals[m] += len(active[m])
	}
	f["squares of members with standbys"] = squares(totals)
	for p, count := range processes {
		f["squares of processes"] += count * count * wholeNumbers / len(s.threadsOf.of(int32(p)))
	}
	return f
}

// splitTasks sorts the lists of a response into those of active tasks and those of standby tasks.
func splitTasks(response [][]int32) (active, standby [][]int32) {
	for pair := range slices.Chunk(response, 2) {
		active, standby = append(active, pair[0]), append(standby, pair[1])
	}
	return active, standby
}

// Moves and balance of active tasks must be as good as Apache's in every step, if it has the threads and processes in our order.
// For the order of a hash map, a worse step needs the proof that no placement is as good as Apache's in all orders, unless Apache
// pays with uneven threads. Restores and standbys come after these figures, so they must be as good in the sum of all steps.
func TestTasksAreAssignedAsWellAsByApache(t *testing.T) {
	compareTasks(t, *sequenceCount)
}

func compareTasks(t *testing.T, sequences int) {
	java, sameOrder, otherOrder, alike := startApache(t, quickStart...), tally{}, tally{}, tally{}
	proven, unproven := 0, 0
	var names []string
	var models []*randomApplication
	eachSequence(sequences, func(name string, r *rand.Rand) {
		names, models = append(names, name), append(models, newRandomApplication(r))
	})
	for step := range stepsPerSequence {
		apps, requests := make([]*Application, len(models)), make([]string, len(models))
		for i, model := range models {
			apps[i] = model.step()
			requests[i] = applicationQuestion(apps[i])
		}
		java.hashed = true
		hashedResults := java.ask("sticky", requests...)
		java.hashed = false
		for i, response := range java.ask("sticky", requests...) {
			app, name := apps[i], fmt.Sprint(names[i], ", step ", step)
			active, standby := Tasks(app)
			checkTasks(t, name, app, active, standby)
			ours := taskFigures(app, active, standby)
			theirActive, theirStandby := splitTasks(response)
			theirs := taskFigures(app, theirActive, theirStandby)
			checkStep(t, name, ours, theirs)
			sameOrder.add(ours, theirs)

			theirActive, theirStandby = splitTasks(hashedResults[i])
			theirs = taskFigures(app, theirActive, theirStandby)
			switch {
			case !isWorse(ours, theirs):
			case !isAttainable(app, theirs):
				t.Errorf("%s: the search misses Apache's own placement", name)
			case ordersConflict(java, app, theirs):
				proven++
			case theirs["spread of members"] > 1:
				unproven++
			default:
				t.Errorf("%s: our assignment has %v, and Apache's for the order of a hash map %v", name, ours, theirs)
			}
			otherOrder.add(ours, theirs)
			if ours["squares of members"] == theirs["squares of members"] && ours["squares of processes"] == theirs["squares of processes"] {
				alike.add(ours, theirs)
			}
			if followsApache(i) {
				active, standby = theirActive, theirStandby
			}
			models[i].adopt(app, active, standby)
		}
	}
	sameOrder.log(t, "sticky")
	otherOrder.log(t, "sticky, if Apache has the threads and processes in the order of a hash map")
	t.Logf("no placement matches all orders in %d of the worse steps; in the other %d, Apache's threads are uneven", proven, unproven)
	alike.log(t, "sticky, only those of these steps with the same balance of active tasks")
	for _, y := range []tally{sameOrder, otherOrder} {
		for name, row := range y {
			if row.ourSum > row.theirSum && !slices.Contains(mustNotBeWorse, name) {
				t.Errorf("%s: our sum is %d, and Apache's %d", name, row.ourSum, row.theirSum)
			}
		}
	}
}
