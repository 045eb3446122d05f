//go:build peers

package nodesim

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

// goRelease is the release of Go whose runtime the patches were written for.
const goRelease = "go1.27"

// patch replaces the one occurrence of a text in a file. In the new text, $0 is the old one.
type patch struct{ file, old, new string }

func (p patch) apply(t *testing.T, sources map[string]string, dir string) {
	t.Helper()
	overlay.Patch(t, sources, filepath.Join(dir, p.file), p.old, strings.ReplaceAll(p.new, "$0", p.old))
}

// runtimePatches connect the runtime to the files in testdata. They add no line, so stack traces stay true.
var runtimePatches = []patch{
	// The seed decides math/rand, and the order of maps, of select and of equal timers. Goroutine 1 initializes the packages.
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:]); $0"},
	{"runtime/rand.go", "c := &mp.chacha8", "if gp := getg(); gp.bubble != nil || gp.goid == 1 { return simRand() }; $0"},
	{"runtime/rand.go", "func maps_rand() uint64 {", "$0 return simPeek();"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simRand())"},
	{"hash/maphash/maphash.go", "var m map[T]struct{}", "if maps.SimHasAddress(abi.TypeFor[T]()) { return s }; $0"},
	// A select starts its timers in the order of their addresses, which would decide the random number that each gets.
	{"runtime/select.go", "\tblockTimerChan(c)", ""},
	{"runtime/select.go", "nextp = &gp.waiting", "for _, i := range pollorder { if c := scases[i].c; c.timer != nil { blockTimerChan(c) } }; $0"},
	// A table whose keys have one hash cannot be split.
	{"internal/runtime/maps/table.go", "const maxTableCapacity = 1024", "const maxTableCapacity = 8192"},

	// The seed decides which goroutine runs next.
	{"runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "$0 if gp.bubble != nil { sim.runnable.add(gp); return };"},
	{"runtime/proc.go", "// Poll network.\n", "if gp := simNext(); gp != nil { return gp, false, false } $0"},

	// Real time decides nothing: there is no preemption, and a mutex starves by the fake clock.
	{"runtime/proc.go", "retake(now) != 0", "false && $0"},
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "$0 if b := getg().bubble; b != nil { return b.now };"},

	// Goroutines and timers belong to the simulated process that creates them.
	{"runtime/runtime2.go", "bubble  *synctestBubble", "$0; simProcess uint16"},
	{"runtime/proc.go", "newg.bubble = callergp.bubble", "$0; newg.simProcess = callergp.simProcess"},
	{"runtime/time.go", "isFake bool", "simProcess uint16; $0"},
	{"runtime/time.go", "bubble != nil {\n\t\tt.isFake = true", "$0; t.simProcess = getg().simProcess"},
	{"runtime/time.go", "gp.bubble = bubble", "$0; gp.simProcess = t.simProcess"},

	// Huge pages save a short process most of its page faults.
	{"runtime/mem_linux.go", "if debug.disablethp != 0 {\n\t\tsysNoHugePageOS(v, n)\n\t}\n}", "sysHugePageOS(v, n); $0"},
}

// filesThatHash are those of internal/runtime/maps that hash keys which can hold an address.
var filesThatHash = []string{"map.go", "runtime.go", "runtime_fast32.go", "runtime_fast64.go", "table.go"}

// hashOfKey matches the statements in those files that hash a key.
var hashOfKey = regexp.MustCompile(`(hash :?= )((?:typ\.Hasher|memHash\w+)\(.*\))`)

// scalePatches shrink what has no setting, and is too large for a history of minutes.
var scalePatches = []patch{
	{"log/internal/segment/read.go", "const TrustPeriod = time.Minute", "const TrustPeriod = time.Second"},
	{"log/internal/journal/sync_notes.go", "const syncNotePause = time.Second", "const syncNotePause = 50 * time.Millisecond"},
	{"log/internal/journal/journal.go", "cmp.Or(maxFileSize, journalMaxFileSize)", "min($0, 8<<10<<(2*d.Rand(3)))"}, // 1, 7 or 31 frames
	// The topic "ledger" stands for a log that has more than 16 MiB behind any damage.
	{"log/internal/repair/producers.go", "<= replay.RecallSizeAfterCrash", `$0 && l.Files.Partition.Topic != "ledger"`},
	{"metadata/raftstore/options.go", "o.SnapshotThreshold = 4096", "o.SnapshotThreshold = 32"},
	{"metadata/raftstore/store.go", "config.TrailingLogs = aloneTrailingLogs", "$0; config.SnapshotInterval = 10 * time.Second"},
	{"metadata/raftstore/log_growth.go", "return raft.DefaultConfig().TrailingLogs", "return min(8, raft.DefaultConfig().TrailingLogs)"},
}

// probePatches let a node log what a history counts and aims at, and cannot see otherwise.
var probePatches = []patch{
	{"log/internal/durable/syncer.go", "frame = reserveFrame(s.dir.Journal, records)",
		"$0; if frame == nil && s.dir.Journal.IsFull() { s.dir.Logger.Info(`the journal is full`) }"},
	{"log/internal/journal/journal.go", "var errNoFreeFile =",
		"func (j *Journal) IsFull() bool { j.mu.Lock(); defer j.mu.Unlock(); return j.current == nil && len(j.files) >= MaxFiles }; $0"},
}

// clockPatches give files the time of their last write. A disk in memory only counts its changes, so retention would take a damaged segment,
// whose timestamps it cannot read, for decades old.
var clockPatches = []patch{
	{"internal/testkit/crashfs/disk.go", "n.metadata, n.modified = d.seq, int64(d.seq)", "$0; n.modified += time.Now().UnixNano()"},
	{"internal/testkit/crashfs/disk.go", "\tn.modified = int64(d.seq)", "$0 + time.Now().UnixNano()"},
}

// build compiles package history with the changed runtime and the given sources, and returns the path of the program.
func build(t *testing.T, sources map[string]string) string {
	if version := goEnv(t, "GOVERSION"); !strings.HasPrefix(version, goRelease+".") {
		t.Fatalf("the simulation's runtime is for %s, and this is %s: adapt overlay_test.go, and run TestNewSeeds", goRelease, version)
	}
	// An overlay cannot replace files in the module cache, where the go command keeps a toolchain that it has downloaded.
	goRoot := filepath.Join(t.TempDir(), "go")
	if err := os.Symlink(goEnv(t, "GOROOT"), goRoot); err != nil {
		t.Fatal(err)
	}
	library := filepath.Join(goRoot, "src")
	sources[filepath.Join(library, "runtime/simulation.go")] = readFile(t, "testdata/scheduler.go")
	sources[filepath.Join(library, "internal/runtime/maps/simulation.go")] = readFile(t, "testdata/hash.go")
	for _, name := range filesThatHash {
		path := filepath.Join(library, "internal/runtime/maps", name)
		sources[path] = hashOfKey.ReplaceAllString(readFile(t, path), "${1}simHash(typ, $2)")
	}
	for _, p := range runtimePatches {
		p.apply(t, sources, library)
	}
	for _, p := range slices.Concat(scalePatches, probePatches, clockPatches) {
		p.apply(t, sources, repository)
	}
	environment := []string{"GOROOT=" + goRoot, "GOTOOLCHAIN=local", "CGO_ENABLED=0"}
	return overlay.BuildTestsIn(t, environment, sources, "-trimpath", "-tags=nodesim,invariants", "./history")
}

func goEnv(t *testing.T, name string) string {
	out, err := overlay.Command(t, "go", "env", name).Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

func readFile(t *testing.T, path string) string {
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}
