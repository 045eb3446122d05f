//go:build peers

// Package torture damages data directories and looks at what becomes of them. It fills a
// broker with everything that leaves traces on disk (every codec, messages of magic 0 and
// 1, idempotent and transactional producers, compaction, deleted records, committed
// offsets, topics about to be deleted, several segments per partition, two data
// directories), stops it by a clean stop and by kill -9, and then, for each case, damages
// one file of a copy, starts the broker on it, and asserts:
//
//   - The broker does not panic. It starts, or exits with 1 and a line that names the
//     file; only meta.properties, the metadata store and directories that are there twice
//     may keep it from starting.
//   - All settings and ACLs are unchanged, and no log start offset has risen.
//   - Every other partition serves exactly its records, groups have their offsets.
//   - The damaged partition serves what lies before the damage, and nothing that was
//     never written to it; or it is offline with a line in the log that names it, and
//     /readyz and the metrics say so.
//   - A record appended now gets the next offset, and after another clean stop and start
//     everything is as it was.
//
// Other cases leave the files whole. The file system runs full, connections take all
// descriptors, syncs and writes fail; or the broker is killed, or one of its system calls fails,
// at some change on the disk that a compaction, retention, DeleteRecords, a move between
// directories or a roll makes. Whatever was acknowledged is served after the next start, and
// /readyz is degraded exactly while records are rejected. These cases need strace, and root for a
// file system of their own; without, they are skipped.
//
// In further cases a broker with barnabas.durable loses power during these operations: its ext4
// file system drops what was not synced. Again no acknowledged record may be missing. With -durable
// all brokers have that setting, and the files of their journal are damaged too.
//
// Each case is a subtest whose name begins with its number. The log has a table of the outcomes by kind of file and of damage.
//
//	go test -count=1 -tags peers ./tests/faults/torture -durable
//	go test -count=1 -tags peers,long -v ./tests/faults/torture -run 'TestTorture$/^17_' -keep
package torture

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

var (
	durable     = flag.Bool("durable", false, "all brokers have barnabas.durable=on")
	caseCount   = flag.Int("cases", 0, "number of cases; 0 is the test's own number")
	runSeed     = flag.Int64("seed", 1, "of all that is random")
	onlyFile    = flag.String("file", "", "spend all cases on this kind of file")
	onlyDamages = flag.String("damage", "", "spend all cases on these kinds of damage, separated by commas; flip changes one bit, digit one digit")
	scenesDir   = flag.String("scenes", "", "use the scenes in this directory, which is made if missing")
)

func TestTortureSample(t *testing.T) { testTorture(t, 150) }

// runner has what the cases of a test share.
type runner struct {
	seed   int64
	cache  *peers.Cache
	dir    string
	scenes []*scene

	mu    sync.Mutex
	table table
}

func newRunner(t *testing.T) *runner {
	t.Logf("-seed %d", *runSeed)
	cache := peers.CacheFor(t)
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("BARNABAS_PROGRAM", program) // built once
	return &runner{seed: *runSeed, cache: cache, dir: workdir.NewIn(t, scratch()), table: table{}}
}

func testTorture(t *testing.T, count int) {
	kinds := pairs(*runSeed, *onlyFile, *onlyDamages)
	if len(kinds) == 0 {
		t.Fatal("-file and -damage match no case")
	}
	r := newRunner(t)
	var err error
	r.scenes, err = prepare(r.cache, cmp.Or(*scenesDir, filepath.Join(r.dir, "scenes")), r.seed)
	if err != nil {
		t.Fatalf("prepare the scenes: %v", err)
	}
	t.Logf("%d scenes of %d partitions, %d records", len(r.scenes), len(r.scenes[0].truth), r.scenes[0].recordCount())

	// Cases mostly wait, so more of them run at once than t.Parallel would allow.
	next := make(chan int)
	var wg sync.WaitGroup
	for range 3 * runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for i := range next {
				p := kinds[i%len(kinds)]
				t.Run(fmt.Sprintf("%d %s, %s", i, p.file, p.damage), func(t *testing.T) { r.runCase(t, i, p) })
			}
		})
	}
	for i := range cmp.Or(*caseCount, count) {
		next <- i
	}
	close(next)
	wg.Wait()
	r.table.print(t.Output(), outIdentical, outTailCut, outUnreadable, outHole, outAside, outOffline, outRejected, outChanged, outFailed)
}

// scratch is where cases are played: in memory, if the system has a place for that.
func scratch() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		return "/dev/shm"
	}
	return ""
}
