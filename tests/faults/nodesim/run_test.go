//go:build peers

package nodesim

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

var (
	seedFlag    = flag.Uint64("seed", 0, "the history of TestReplay, or the first of a long test")
	logFlag     = flag.Int("log", 1, "TestReplay prints 1: faults, commands and the logs of nodes; 2: also those of clients, and stacks; 3: also each write")
	programFlag = flag.String("program", "", "file for the simulation's program; it is built only if the file does not exist")
)

// hangTime is the real time after which a history counts as a busy loop. A history takes seconds.
const hangTime = 5 * time.Minute

// The first seeds of the histories with a repair, with blackouts and with damage, as in package history. They are above the seeds that
// testkit.DrawSeed draws, and further apart.
const (
	firstRepairSeed   = 2_000_000_000_000
	firstBlackoutSeed = 4_000_000_000_000
	firstDamageSeed   = 6_000_000_000_000
)

// result is the last line of a history's output.
type result struct {
	Violation string // "" if the history has passed
	Simulated time.Duration
	Digest    uint64
	Counts    map[string]int

	cpuTime time.Duration
}

// simulation says how to run histories.
type simulation struct {
	program string
	bug     int // the planted bug that is on, or 0
	flags   []string
	output  io.Writer // may be nil
}

func newSimulation(t *testing.T, sources map[string]string) simulation {
	if *programFlag == "" {
		return simulation{program: build(t, sources)}
	}
	if _, err := os.Stat(*programFlag); err != nil {
		if err := os.WriteFile(*programFlag, []byte(readFile(t, build(t, sources))), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return simulation{program: *programFlag}
}

// run runs one history. A panic or a busy loop is a violation. It is safe for concurrent use.
func (s simulation) run(t *testing.T, seed uint64) (r result) {
	var stdout, stderr bytes.Buffer
	cmd := overlay.Command(t, s.program, append([]string{fmt.Sprint("-seed=", seed)}, s.flags...)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), &stdout, &stderr
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=off", fmt.Sprint("PLANTED_BUG=", s.bug)}
	if s.output != nil {
		cmd.Stdout = io.MultiWriter(&stdout, s.output)
	}
	if err := cmd.Start(); err != nil {
		return result{Violation: err.Error()}
	}
	defer time.AfterFunc(hangTime, func() { cmd.Process.Signal(syscall.SIGQUIT) }).Stop()
	if err := cmd.Wait(); err != nil {
		return result{Violation: fmt.Sprintf("%v: %.4000s", err, &stderr)}
	}
	lines := bytes.TrimSpace(stdout.Bytes())
	if err := json.Unmarshal(lines[bytes.LastIndexByte(lines, '\n')+1:], &r); err != nil {
		return result{Violation: fmt.Sprintf("no result: %v", err)}
	}
	r.cpuTime = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return r
}

// runAll runs count histories on all cores. Each violation fails the test.
func (s simulation) runAll(t *testing.T, first uint64, count int) []result {
	results := make([]result, count)
	var running errgroup.Group
	running.SetLimit(runtime.GOMAXPROCS(0))
	for i := range results {
		running.Go(func() error {
			seed := first + uint64(i)
			results[i] = s.run(t, seed)
			if violation := results[i].Violation; violation != "" {
				t.Errorf("%s\n\tgo test -tags peers -v ./tests/faults/nodesim -run TestReplay -seed %d", violation, seed)
			}
			return nil
		})
	}
	running.Wait()
	return results
}

// checkReplay runs histories again, now with their logs. At most one in twenty may get another digest.
func (s simulation) checkReplay(t *testing.T, first uint64, earlier []result) {
	s.flags = []string{"-log=2"}
	var differing []uint64
	for i, again := range s.runAll(t, first, len(earlier)) {
		if again.Digest != earlier[i].Digest {
			differing = append(differing, first+uint64(i))
		}
	}
	t.Logf("%d of %d histories repeat their digest; the others are %v", len(earlier)-len(differing), len(earlier), differing)
	if len(differing) > (len(earlier)+19)/20 {
		t.Error("too few histories repeat their digest")
	}
}

// samples are the kinds of histories in [TestSample].
var samples = []struct {
	firstSeed        uint64
	histories, limit int
	reached          []string // what they must have done between them, so that no check is idle
}{
	{1, 60, 240, []string{"aimed at: WriteTxnMarkers", "assignments", "batches from followers", "committed offsets", "committed transactions",
		"compacted records", "dead letters", "denials in bursts", "end offsets", "failbacks", "finished jobs", "hoarded jobs", "interrupted commands",
		"power cuts", "repeated commands", "revocations", "saved records", "snapshots of Raft", "undeletes", "uploads",
		"aborts after offsets", "overlapping acknowledgements", "progress without a quorum", "records lost by unclean elections",
		"rejections by former coordinators", "repeated batches"}},
	{firstRepairSeed, 12, 120, []string{"repairs: accepted losses", "repairs: merges", "repairs: processed records given up", "repairs: rehearsals",
		"repairs: restores"}},
	{firstBlackoutSeed, 20, 200, []string{"blackouts during a start", "blackouts with unsynced writes to a journal",
		"records read without an acknowledgement", "blackouts after which a majority leads", "power cuts with a full journal"}},
	{firstDamageSeed, 10, 200, []string{"damage: flipped bits in headers", "damage: short segments", "damage: zeroed blocks", "damage: records replayed",
		"damage: unreadable ranges", "damage: emptied segments", "damage: removed files", "damage: emptied files", "damage: unreadable files",
		"damage: beside aborted batches that only other replicas have", "damage: on all replicas, of uploaded records"}},
}

// sumUp logs what the histories have done.
func sumUp(t *testing.T, results []result) {
	var simulated, cpuTime time.Duration
	counts := map[string]int{}
	for _, r := range results {
		simulated, cpuTime = simulated+r.Simulated, cpuTime+r.cpuTime
		for what, count := range r.Counts {
			counts[what] += count
		}
	}
	t.Logf("%d histories, %.1f simulated hours, %.0f s of CPU time", len(results), simulated.Hours(), cpuTime.Seconds())
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%8d %s", counts[what], what)
	}
}

// TestSample runs the same seeds each time. Each change of the program gives them other histories.
func TestSample(t *testing.T) {
	const replays, step = 10, 6
	s := newSimulation(t, map[string]string{})
	var results []result
	for _, sample := range samples {
		results = append(results, s.runAll(t, sample.firstSeed, sample.histories)...)
	}
	s.checkReplay(t, samples[0].firstSeed, results[:replays])
	// Some events are so rare that a change of the program can take them out of the sample by chance. Further histories of their kind follow.
	for _, sample := range samples {
		for done := sample.histories; done < sample.limit && len(unreached(sample.reached, results)) > 0 && !t.Failed(); done += step {
			results = append(results, s.runAll(t, sample.firstSeed+uint64(done), step)...)
		}
		for _, what := range unreached(sample.reached, results) {
			t.Errorf("no history has %s", what)
		}
	}
	sumUp(t, results)
}

// unreached returns the events that none of the histories has.
func unreached(events []string, results []result) []string {
	return slices.DeleteFunc(slices.Clone(events), func(what string) bool {
		return slices.ContainsFunc(results, func(r result) bool { return r.Counts[what] > 0 })
	})
}

// TestReplay prints the history of -seed.
func TestReplay(t *testing.T) {
	if *seedFlag == 0 {
		t.Skip("it needs -seed")
	}
	s := newSimulation(t, map[string]string{})
	s.flags, s.output = []string{fmt.Sprint("-log=", *logFlag)}, os.Stdout
	if r := s.run(t, *seedFlag); r.Violation != "" {
		t.Error(r.Violation)
	}
}
