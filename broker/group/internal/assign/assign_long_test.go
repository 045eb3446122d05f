//go:build long

package assign

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestRandomSequencesLong(t *testing.T) {
	const sequences = 1000
	t.Run("partitions beside Apache", func(t *testing.T) { compareGroupAssignors(t, sequences) })
	t.Run("tasks beside Apache", func(t *testing.T) { compareTasks(t, sequences) })
	testkit.DrawSeed(t, "assign.seed") // the comparisons above are measurements, and keep their inputs
	t.Run("groups", func(t *testing.T) { checkRandomGroups(t, sequences) })
	t.Run("racks", func(t *testing.T) { checkRandomRacks(t, sequences) })
	t.Run("applications", func(t *testing.T) { checkRandomApplications(t, sequences) })
}

const largeMembers, largePartitions = 1000, 50_000

// processorTime measures as Assignors.java does: the best of five rounds, with the time of the garbage collector.
func processorTime(t *testing.T, run func()) time.Duration {
	now := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			t.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	best := time.Duration(math.MaxInt64)
	for range 5 {
		before, runs := now(), time.Duration(0)
		for ; now()-before < 100*time.Millisecond; runs++ {
			run()
		}
		best = min(best, (now()-before)/runs)
	}
	return best
}

func largeGroup(topicCount int, isUnequal bool) *Group {
	r := rand.New(rand.NewPCG(1, 0))
	model := &randomGroup{Rand: r, isUnequal: isUnequal, sizes: slices.Repeat([]int32{int32(largePartitions / topicCount)}, topicCount)}
	for range largeMembers {
		model.join()
	}
	return model.group()
}

func TestLargeGroupIsAssignedAsQuicklyAsByApache(t *testing.T) {
	java := startApache(t, "-Xms1g", "-Xmx1g")
	java.runs = 3
	compare := func(name string, run func()) {
		ours, theirs := processorTime(t, run), time.Duration(java.nanos)
		t.Logf("%-48s %8.2f ms, Apache %8.2f ms", name, ours.Seconds()*1000, theirs.Seconds()*1000)
		if ours > theirs {
			t.Errorf("%s takes longer than with Apache Kafka", name)
		}
	}
	for _, assignor := range slices.Sorted(maps.Keys(groupAssignors)) {
		for _, shape := range []struct {
			name       string
			topicCount int
			isUnequal  bool
		}{{"1 topic", 1, false}, {"100 topics", 100, false}, {"100 unequal", 100, true}} {
			g := largeGroup(shape.topicCount, shape.isUnequal)
			ready := slices.Repeat([]bool{true}, largePartitions)
			run := map[string]func(){"uniform": func() { Uniform(g) }, "range": func() { Range(g) }, "simple": func() { Shared(g, ready) }}[assignor]
			java.ask(assignor, groupQuestion(g))
			compare(fmt.Sprintf("%s, %s, first assignment", assignor, shape.name), run)

			for m, target := range groupAssignors[assignor](&Group{Starts: g.Starts, Members: g.Members[:largeMembers-1]}) {
				g.Members[m].Previous = target
			}
			java.ask(assignor, groupQuestion(g))
			compare(fmt.Sprintf("%s, %s, a member joins", assignor, shape.name), run)
		}
	}
	for standbys := range 2 {
		model := &randomApplication{Rand: rand.New(rand.NewPCG(1, 0)), threads: 4, standbys: standbys}
		model.sizes, model.isStateful = slices.Repeat([]int32{largePartitions / 10}, 10), slices.Repeat([]bool{true}, 10)
		step := func(name string) {
			app := model.application()
			java.ask("sticky", applicationQuestion(app))
			compare(fmt.Sprintf("sticky, %d standbys, %s", standbys, name), func() { Tasks(app) })
			active, standby := Tasks(app)
			model.adopt(app, active, standby)
		}
		for range largeMembers/model.threads - 1 {
			model.join()
		}
		step("first assignment")
		model.join()
		step("a process joins")
		for _, p := range model.processes {
			model.restart(p)
		}
		step("all restart")
	}
}
