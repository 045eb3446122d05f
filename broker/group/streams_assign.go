package group

import (
	"cmp"
	"maps"
	"slices"
)

// assignTasks computes the target assignment of every member. It spreads the active tasks as evenly as possible, and keeps
// as many tasks as possible with their current member or moves them to a member that has a standby copy of their state. The
// argument standbys is the number of standby replicas for each stateful task. Two members of the same process never get the
// same task.
func (sg *streamsGroup) assignTasks(standbys int) {
	if len(sg.members) == 0 {
		return
	}
	a := newTaskAssignment(sg)
	a.keepCurrentOwners()
	a.placeUnowned()
	a.balanceActiveTasks()
	a.placeStandbys(standbys, sg.topology.statefulSubtopologies())
	a.commit()
}

// taskAssignment is a target assignment under construction. Moving a stateful task means restoring its state, so each step
// moves as little as it can. The members keep their previous targets until commit.
type taskAssignment struct {
	members []*streamsMember       // sorted by id, so that the result does not depend on the order of a map; never empty
	tasks   []taskID               // all tasks of the topology, sorted
	index   map[*streamsMember]int // the position in members

	next  map[*streamsMember]*streamsTasks // the new target of each member
	owner map[taskID]*streamsMember        // Invariant: owner[t] == m exactly if next[m].active has t.
	loads *loadHeap                        // Invariant: the load of index[m] is len(next[m].active).
}

func newTaskAssignment(sg *streamsGroup) *taskAssignment {
	count := len(sg.members)
	a := &taskAssignment{
		members: make([]*streamsMember, count),
		tasks:   sg.allTasks(),
		index:   make(map[*streamsMember]int, count),
		next:    make(map[*streamsMember]*streamsTasks, count),
	}
	positions := make([]int, count)
	for i, id := range slices.Sorted(maps.Keys(sg.members)) {
		m := sg.members[id]
		tasks := newTasks()
		a.members[i] = m
		a.index[m] = i
		a.next[m] = &tasks
		positions[i] = i
	}
	a.owner = make(map[taskID]*streamsMember, len(a.tasks))
	a.loads = newLoadHeap(make([]int, count), positions)
	return a
}

// assignActive makes m the owner of t. No other member may have t as an active task.
func (a *taskAssignment) assignActive(t taskID, m *streamsMember) {
	a.next[m].active[t] = struct{}{}
	a.owner[t] = m
	a.loads.addLoad(a.index[m], 1)
}

func (a *taskAssignment) activeCount(m *streamsMember) int { return len(a.next[m].active) }

func (a *taskAssignment) leastLoaded() *streamsMember { return a.members[a.loads.first()] }

// keepCurrentOwners leaves each task that is still in the topology with the member whose previous target has it.
func (a *taskAssignment) keepCurrentOwners() {
	for _, m := range a.members {
		for _, t := range m.target.active.sorted() {
			if _, exists := slices.BinarySearchFunc(a.tasks, t, taskID.compare); exists && a.owner[t] == nil {
				a.assignActive(t, m)
			}
		}
	}
}

// placeUnowned gives each task without an owner to a member that has a standby copy of it and less than its fair share of
// tasks, or else to the least loaded member. Afterwards every task has an owner.
func (a *taskAssignment) placeUnowned() {
	standbyHolders := map[taskID][]*streamsMember{}
	for _, m := range a.members {
		for t := range m.target.standby {
			standbyHolders[t] = append(standbyHolders[t], m)
		}
	}
	fairShare := (len(a.tasks) + len(a.members) - 1) / len(a.members)
	for _, t := range a.tasks {
		if a.owner[t] != nil {
			continue
		}
		var to *streamsMember
		for _, m := range standbyHolders[t] {
			if n := a.activeCount(m); n < fairShare && (to == nil || n < a.activeCount(to)) {
				to = m
			}
		}
		if to == nil {
			to = a.leastLoaded()
		}
		a.assignActive(t, to)
	}
}

// balanceActiveTasks moves tasks to the least loaded member until the counts of active tasks differ by at most one. Tasks with the
// highest partition numbers move first, so that tasks of different subtopologies with the same partition number tend to
// stay together.
func (a *taskAssignment) balanceActiveTasks() {
	candidates := slices.Clone(a.tasks)
	slices.SortStableFunc(candidates, func(x, y taskID) int { return cmp.Compare(y.partition, x.partition) })
	for moved := true; moved; {
		moved = false
		for _, t := range candidates {
			if from, to := a.owner[t], a.leastLoaded(); a.activeCount(from) > a.activeCount(to)+1 {
				delete(a.next[from].active, t)
				a.loads.addLoad(a.index[from], -1)
				a.assignActive(t, to)
				moved = true
			}
		}
	}
}

// placeStandbys gives each task of a stateful subtopology up to count standby copies, each in another process.
func (a *taskAssignment) placeStandbys(count int, stateful map[string]bool) {
	for _, t := range a.tasks {
		if !stateful[t.subtopology] {
			continue
		}
		usedProcesses := map[string]bool{a.owner[t].processID: true}
		for range count {
			var best *streamsMember
			for _, m := range a.members {
				if !usedProcesses[m.processID] && (best == nil || a.isBetterStandby(t, m, best)) {
					best = m
				}
			}
			if best == nil {
				break // there are too few processes for more standbys
			}
			a.next[best].standby[t] = struct{}{}
			usedProcesses[best.processID] = true
		}
	}
}

// isBetterStandby prefers the member whose previous target has t, and then the member with fewer standby tasks.
func (a *taskAssignment) isBetterStandby(t taskID, m, other *streamsMember) bool {
	if has := m.target.has(t); has != other.target.has(t) {
		return has
	}
	return len(a.next[m].standby) < len(a.next[other].standby)
}

func (a *taskAssignment) commit() {
	for _, m := range a.members {
		m.target = *a.next[m]
	}
}

// allTasks lists the tasks of the topology in order.
func (sg *streamsGroup) allTasks() []taskID {
	var tasks []taskID
	for _, s := range slices.Sorted(maps.Keys(sg.plan.tasks)) {
		for n := range sg.plan.tasks[s] {
			tasks = append(tasks, taskID{s, n})
		}
	}
	return tasks
}
