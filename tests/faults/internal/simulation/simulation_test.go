package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
)

var (
	oneSeed       = flag.Uint64("seed", 0, "run the history of this seed alone, and log everything that happens")
	firstSeed     = flag.Uint64("from", 1, "the first seed; 0 chooses a new one")
	seedStep      = flag.Uint64("step", 1, "multiplies each seed; with 5, all histories have tiered storage")
	withOperators = flag.Bool("operators", false, "the histories are those of operators with an object store")
	withLosses    = flag.Bool("losses", false, "the histories are those in which the bucket loses objects")
	seedCount     = flag.Int("seeds", 0, "how many histories to run; 0 leaves it to the test")
)

// simulate runs a history in a bubble of synctest: where the real code sleeps, because a disk is full, no time passes.
func simulate(t *testing.T, seed uint64, trace func(line string)) (r Result) {
	run := Run
	if *withOperators {
		run = RunOperators
	}
	if *withLosses {
		operatorKeys := newOperatorKeys(t)
		run = func(seed uint64, trace func(string)) Result { return RunLosses(seed, operatorKeys, trace) }
	}
	synctest.Test(t, func(*testing.T) { r = run(seed, trace) })
	return r
}

// Whatever fails, no record is lost that was acknowledged with acks=all, and no consumer reads one that may still be lost.
func TestClusterKeepsItsPromises(t *testing.T) { checkHistories(t, defaultSeeds) }

// checkHistories runs count histories, or those that the flags select.
func checkHistories(t *testing.T, count int) {
	count = cmp.Or(*seedCount, count)
	if *oneSeed != 0 {
		r := simulate(t, *oneSeed, func(line string) { fmt.Println(line) })
		t.Logf("%+v", r)
		if r.Violation != "" {
			t.Error(r.Violation)
		}
		return
	}
	first := firstOfSeeds()
	t.Logf("%d histories from seed %d on", count, first)
	total := Result{Faults: map[string]int{}}
	failures := 0
	for n := first; n < first+uint64(count) && failures < 5; n++ {
		seed := n * *seedStep
		r := simulate(t, seed, nil)
		if r.Violation != "" {
			failures++
			t.Errorf("%s\n%s\ngo test ./tests/faults/internal/simulation -run %s -seed %d prints the whole history",
				r.Violation, lastLines(t, seed), strings.TrimSuffix(strings.TrimSuffix(t.Name(), "Long"), "Sample"), seed)
		}
		total.Events += r.Events
		total.Time += r.Time
		total.Committed += r.Committed
		total.Elections += r.Elections
		total.CatchUps += r.CatchUps
		total.Frames += r.Frames
		for kind, count := range r.Faults {
			total.Faults[kind] += count
		}
	}
	t.Logf("%v simulated, %d events, %d records committed, %d elections, %d catch-up fetches, %d frames, faults: %v",
		total.Time, total.Events, total.Committed, total.Elections, total.CatchUps, total.Frames, total.Faults)
}

// Whatever operators do, no broker deletes the last copy of a record, and no consumer skips one.
func TestOperatorsLoseNoRecord(t *testing.T) { checkOperators(t, defaultSeeds) }

func checkOperators(t *testing.T, count int) {
	defer func(before bool) { *withOperators = before }(*withOperators)
	*withOperators = true
	checkHistories(t, count)
}

// Whatever the bucket loses, each record whose segment survives can be read, and no other record appears.
func TestSurvivingSegmentsAreRead(t *testing.T) { checkLosses(t, max(1, defaultSeeds/5)) }

func checkLosses(t *testing.T, count int) {
	defer func(before bool) { *withLosses = before }(*withLosses)
	*withLosses = true
	checkHistories(t, count)
}

func newOperatorKeys(t *testing.T) *keys.Source {
	file := filepath.Join(t.TempDir(), "key")
	if _, err := keys.CreateFile(file); err != nil {
		t.Fatal(err)
	}
	source, err := keys.OpenSource(t.Context(), file, "")
	if err != nil {
		t.Fatal(err)
	}
	return source
}

// lastLines runs a history again and returns the end of its log.
func lastLines(t *testing.T, seed uint64) string {
	const most = 40
	var lines []string
	simulate(t, seed, func(line string) {
		if lines = append(lines, line); len(lines) > 2*most {
			lines = append(lines[:0], lines[most:]...)
		}
	})
	return strings.Join(lines[max(0, len(lines)-most):], "\n")
}

// A seed always gives the same history, so that a failure can be repeated. The test takes a fifth of the seeds of
// TestClusterKeepsItsPromises.
func TestSeedIsOneHistory(t *testing.T) { checkRepeatable(t, defaultSeeds) }

func checkRepeatable(t *testing.T, count int) {
	count = cmp.Or(*seedCount, count)
	first := firstOfSeeds()
	for seed := first; seed < first+uint64(max(1, count/5)); seed++ {
		if a, b := simulate(t, seed**seedStep, nil), simulate(t, seed**seedStep, nil); a.Digest != b.Digest {
			t.Errorf("seed %d: %+v and %+v", seed, a, b)
		}
	}
}

func firstOfSeeds() uint64 {
	if *firstSeed == 0 {
		return rand.Uint64()>>16 + 1
	}
	return *firstSeed
}
