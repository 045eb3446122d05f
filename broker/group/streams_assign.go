package group

import (
	"cmp"
	"slices"
)

// assignTasks computes the target assignment of every member. It spreads the active tasks as evenly as possible, and keeps
// as many tasks as possible with their current member or moves them to a member that has a standby copy of their state. The
// argument standbys is the number of standby replicas for each stateful task. Two members of the same process never get the
// same task.
func (sg *streamsGroup) assignTasks(standbys int) {
	members := make([]*streamsMember, 0, len(sg.members))
	for _, id := range sortedKeys(sg.members) {
		members = append(members, sg.members[id])
	}
	if len(members) == 0 {
		return
	}
	next := make(map[*streamsMember]*streamsTasks, len(members))
	hasState := map[taskID][]*streamsMember{}
	for _, m := range members {
		tasks := newTasks()
		next[m] = &tasks
		for t := range m.target.standby {
			hasState[t] = append(hasState[t], m)
		}
	}
	tasks := sg.allTasks()

	index, order := make(map[*streamsMember]int, len(members)), make([]int, len(members))
	for i, m := range members {
		index[m], order[i] = i, i
	}
	active, loads := make(map[taskID]*streamsMember, len(tasks)), newLeastLoaded(make([]int, len(members)), order)
	give := func(t taskID, m *streamsMember) {
		next[m].active[t], active[t] = struct{}{}, m
		loads.addLoad(index[m], 1)
	}
	most := (len(tasks) + len(members) - 1) / len(members)
	for _, m := range members {
		for _, t := range m.target.active.sorted() {
			if _, wanted := slices.BinarySearchFunc(tasks, t, taskID.compare); wanted && active[t] == nil {
				give(t, m)
			}
		}
	}
	for _, t := range tasks {
		if active[t] != nil {
			continue
		}
		var to *streamsMember
		for _, m := range hasState[t] {
			if n := len(next[m].active); n < most && (to == nil || n < len(next[to].active)) {
				to = m
			}
		}
		if to == nil {
			to = members[loads.first()]
		}
		give(t, to)
	}
	// Move tasks from members that have more to members that have fewer. Tasks with the highest partition numbers move
	// first, so that tasks of different subtopologies with the same partition number tend to stay together.
	last := slices.Clone(tasks)
	slices.SortStableFunc(last, func(a, b taskID) int { return cmp.Compare(b.partition, a.partition) })
	for moved := true; moved; {
		moved = false
		for _, t := range last {
			if from, to := active[t], members[loads.first()]; len(next[from].active) > len(next[to].active)+1 {
				delete(next[from].active, t)
				loads.addLoad(index[from], -1)
				give(t, to)
				moved = true
			}
		}
	}
	sg.assignStandbys(standbys, tasks, members, next, active)
	for _, m := range members {
		m.target = *next[m]
	}
}

func (sg *streamsGroup) assignStandbys(standbys int, tasks []taskID, members []*streamsMember, next map[*streamsMember]*streamsTasks, active map[taskID]*streamsMember) {
	stateful := sg.topology.statefulSubtopologies()
	for _, t := range tasks {
		if !stateful[t.subtopology] {
			continue
		}
		used := map[string]bool{active[t].processID: true}
		for range standbys {
			var best *streamsMember
			better := func(m *streamsMember) bool {
				if best == nil {
					return true
				}
				has, bestHas := m.target.has(t), best.target.has(t)
				if has != bestHas {
					return has
				}
				return len(next[m].standby) < len(next[best].standby)
			}
			for _, m := range members {
				if !used[m.processID] && better(m) {
					best = m
				}
			}
			if best == nil {
				break // there are too few processes for more standbys
			}
			next[best].standby[t], used[best.processID] = struct{}{}, true
		}
	}
}

// allTasks lists the tasks of the topology in order.
func (sg *streamsGroup) allTasks() []taskID {
	var tasks []taskID
	for _, s := range sortedKeys(sg.plan.tasks) {
		for n := range sg.plan.tasks[s] {
			tasks = append(tasks, taskID{s, n})
		}
	}
	return tasks
}
