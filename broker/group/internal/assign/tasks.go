package assign

import (
	"cmp"
	"math"
	"slices"
)

// Application is a streams group. The tasks of all its subtopologies are numbered in one sequence.
type Application struct {
	Starts     []int32  // the number of the first task of each subtopology, and then the count of all tasks
	IsStateful []bool   // by subtopology
	Threads    []Thread // the members; never empty
	Standbys   int      // the wanted number of standby copies of each stateful task
}

// Thread is a member of an [Application].
type Thread struct {
	Process         int32        // processes are numbered from 0, without gaps
	Active, Standby []int32      // the tasks of the previous target
	Stored          []StoredTask // the state that the thread has found on the disk of its process
}

// StoredTask is the state of a task on a disk. A higher offset leaves less to restore.
type StoredTask struct {
	Task   int32
	Offset int64
}

// Tasks returns the active tasks and the standby tasks of each thread. Its goals, in this order:
//
//  1. The threads' counts of active tasks differ by at most one.
//  2. As few active tasks as possible leave their thread.
//  3. The processes have the same number of tasks for each of their threads.
//  4. A task that needs a new thread goes to a process that has its state.
//
// The first goal gives way where Apache Kafka's rules gain a move or more even processes by it; see [greedyTasks].
// Standby tasks then even the threads' counts of all tasks. A process never gets a task twice.
func Tasks(app *Application) (active, standby [][]int32) {
	s := newTaskState(app)
	owners := chooseActiveTasks(s)
	return ByOwner(owners, len(app.Threads)), placeStandbys(s, owners)
}

// taskState is what is known of an application before its tasks are placed.
type taskState struct {
	*Application
	processOf  []int32       // by thread
	threadsOf  lists[int32]  // by process
	isStateful []bool        // by task
	holders    lists[holder] // of each stateful task, the newest state first
	// byPartition has the tasks in the order of their partition numbers. A thread keeps those that come first, so it keeps some
	// of each subtopology.
	byPartition []int32

	threadsPassed int // the work of all threadCursors, which tests bound
}

// holder is a thread whose process has the state of a task.
type holder struct {
	thread int32
	offset int64
}

// The state of a task in the previous target counts as newer than any that is only on a disk.
const (
	activeOffset  = math.MaxInt64
	standbyOffset = math.MaxInt64 - 1
)

// searchStepsPerTask bounds the searches that improve a finished placement.
const searchStepsPerTask = 256

func newTaskState(app *Application) *taskState {
	taskCount := app.Starts[len(app.Starts)-1]
	s := &taskState{Application: app, processOf: make([]int32, len(app.Threads)), isStateful: make([]bool, taskCount)}
	for m := range app.Threads {
		s.processOf[m] = app.Threads[m].Process
	}
	s.threadsOf = indexesByKey(s.processOf, int(slices.Max(s.processOf))+1)
	partitions := make([]int32, taskCount)
	for i, isStateful := range app.IsStateful {
		for t := app.Starts[i]; t < app.Starts[i+1]; t++ {
			partitions[t], s.isStateful[t] = t-app.Starts[i], isStateful
		}
	}
	s.byPartition = indexesByKey(partitions, int(taskCount)).items

	sizes := make([]int32, taskCount)
	s.eachHolder(func(t int32, _ holder) { sizes[t]++ })
	s.holders = newLists[holder](sizes)
	s.eachHolder(s.holders.add)
	for t := range taskCount {
		if sizes[t] > 1 {
			slices.SortStableFunc(s.holders.of(t), func(a, b holder) int { return cmp.Compare(b.offset, a.offset) })
		}
	}
	return s
}

func (s *taskState) eachHolder(visit func(task int32, h holder)) {
	for m := range s.Threads {
		holds := func(t int32, offset int64) {
			if s.isStateful[t] {
				visit(t, holder{int32(m), offset})
			}
		}
		for _, t := range s.Threads[m].Active {
			holds(t, activeOffset)
		}
		for _, t := range s.Threads[m].Standby {
			holds(t, standbyOffset)
		}
		for _, stored := range s.Threads[m].Stored {
			holds(stored.Task, min(stored.Offset, standbyOffset-1))
		}
	}
}

func (s *taskState) processCount() int { return len(s.threadsOf.starts) }

// threadCursors finds the least loaded thread of each process, while loads only rise. It passes each thread once for each level
// of load, however often it is asked. Members decide how often that is, with the tasks that they report.
type threadCursors struct {
	state *taskState
	load  func(thread int32) int32
	// By process. Invariant: no thread has a load below the level, and those before the position have a higher one.
	levels    []int32
	positions []int
}

func (s *taskState) newThreadCursors(load func(thread int32) int32) threadCursors {
	levels := slices.Repeat([]int32{math.MaxInt32}, s.processCount())
	for m, p := range s.processOf {
		levels[p] = min(levels[p], load(int32(m)))
	}
	return threadCursors{state: s, load: load, levels: levels, positions: make([]int, len(levels))}
}

// leastLoaded returns the first thread with the lowest load in a process.
func (c *threadCursors) leastLoaded(p int32) int32 {
	threads := c.state.threadsOf.of(p)
	for c.load(threads[c.positions[p]]) > c.levels[p] {
		c.state.threadsPassed++
		c.positions[p]++
		if c.positions[p] == len(threads) {
			c.positions[p] = 0
			c.levels[p]++
		}
	}
	return threads[c.positions[p]]
}

// candidate is a thread that may get one more task. The cost is what that adds to the imbalance of its process: to the square
// of its count of tasks, divided by its threads. The sum of the imbalances is lowest when all processes have the same count for
// each thread.
type candidate struct {
	thread int32
	cost   float64
}

// byProcessLoad sorts threads so that the processes stay most even if any number of the first threads get one more task
// each. quotas has the counts of all threads before that.
func (s *taskState) byProcessLoad(threads, quotas []int32) []candidate {
	counts, candidates := make([]int32, s.processCount()), make([]candidate, len(threads))
	for m, quota := range quotas {
		counts[s.processOf[m]] += quota
	}
	for i, m := range threads {
		p := s.processOf[m]
		candidates[i] = candidate{m, float64(2*counts[p]+1) / float64(len(s.threadsOf.of(p)))}
		counts[p]++
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.cost, b.cost), cmp.Compare(a.thread, b.thread)) })
	return candidates
}
