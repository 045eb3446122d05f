package log

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// diskFailures are what happens to the n-th operation on the disk from now on, and to some after it.
var diskFailures = []struct {
	name    string
	fail    func(f *faultyFS, n int)
	offline bool // whether the log may be out of service afterwards
}{
	{"one I/O error", func(f *faultyFS, n int) { f.failAfter(n, 1, syscall.EIO) }, true},
	{"I/O errors", func(f *faultyFS, n int) { f.failAfter(n, 0, syscall.EIO) }, true},
	{"disk full for a moment", func(f *faultyFS, n int) { f.failAfter(n, 3, syscall.ENOSPC) }, false},
	{"disk full", func(f *faultyFS, n int) { f.failAfter(n, 0, syscall.ENOSPC) }, false},
	{"no descriptors for a moment", func(f *faultyFS, n int) { f.failOpensAfter(n, 3, syscall.EMFILE) }, false},
	{"no descriptors", func(f *faultyFS, n int) { f.failOpensAfter(n, 1<<30, syscall.EMFILE) }, false},
}

// TestOperationsFailAtEveryDiskOperation has the disk fail, or run full, or the descriptors run
// out, at each operation that a change of a log makes on the disk. When that is over, the log
// either serves all its records and takes new ones, or says that it is out of service. The next
// start serves it, also after a power cut.
func TestOperationsFailAtEveryDiskOperation(t *testing.T) {
	for _, operation := range diskOperations {
		for _, failure := range diskFailures {
			t.Run(operation.name+", "+failure.name, func(t *testing.T) {
				for n, failed := 1, true; failed; n++ {
					synctest.Test(t, func(t *testing.T) { // repetitions wait
						fsys, clock := newFaultyFS(), newTestClock()
						m, l := numberedLog(t, fsys, clock)
						failure.fail(fsys, n)
						err := operation.do(m, l)
						if failed = fsys.repair(); !failed && err != nil {
							t.Fatal(err)
						}
						clock.advance(time.Minute)
						m.RunUrgent()
						kept := operation.kept
						if l = m.Get(testPartition); l != nil && l.Err() == nil {
							if kept == syncedNumbers {
								kept = l.LogEndOffset()
							}
							if err := appendAndCheck(l, operation.from, kept); err != nil {
								t.Fatalf("failed at operation %d: %v", n, err)
							}
							kept++
							m.RunDeletions()
							m.RunUrgent()
							m.RunProgress()
							m.RunCheckpoint()
						} else if !failure.offline {
							t.Fatalf("failed at operation %d: out of service: %v, %+v", n, err, m.Dirs())
						}
						boot, failedDir := "boot-1", m.Dirs()[0].Err != nil
						kill(m)
						if n%2 == 0 {
							fsys, kept = fsys.cutPower(rand.New(rand.NewPCG(uint64(n), 3))), operation.kept
							if !failedDir || n%4 == 0 {
								boot = "boot-2" // else it is the page cache that has lost what was not synced
							}
						}
						m = openNumbered(t, fsys, clock, boot)
						if l = m.Get(testPartition); l == nil {
							t.Fatalf("failed at operation %d: the partition is not served after a start: %v", n, m.Broken())
						}
						if err := appendAndCheck(l, operation.from, kept); err != nil {
							t.Fatalf("failed at operation %d, after a start: %v", n, err)
						}
						kill(m)
					})
					if t.Failed() {
						return
					}
				}
			})
		}
	}
}

// appendAndCheck appends a record, which must get the next offset, and reads the log.
func appendAndCheck(l *Log, from, to int64) error {
	end := l.LogEndOffset()
	if end < to {
		return fmt.Errorf("the log ends at %d, before %d", end, to)
	}
	if info, err := appendNumber(l); err != nil || info.FirstOffset != end {
		return fmt.Errorf("append at %d: %+v, %w", end, info, err)
	}
	if err := checkNumbers(l, from, end+1); err != nil {
		return fmt.Errorf("log %d..%d in %s: %w", l.LocalStartOffset(), l.LogEndOffset(), l.Dir(), err)
	}
	return nil
}

// TestCompactionFailsAtEveryDiskOperation is the same for a compaction: no key loses its newest
// value, and no producer its last batch.
func TestCompactionFailsAtEveryDiskOperation(t *testing.T) {
	for _, failure := range diskFailures {
		t.Run(failure.name, func(t *testing.T) {
			for n, failed := 1, true; failed && !t.Failed(); n++ {
				synctest.Test(t, func(t *testing.T) {
					c := newCompactionCrash(t, 0, fmt.Sprintf("failed at operation %d", n))
					m, l := c.openHalfCompacted()
					failure.fail(c.fs, n)
					_, err := m.Cleaner().CleanOnce(t.Context())
					m.RunDeletions()
					m.RunUrgent()
					m.RunProgress()
					if failed = c.fs.repair(); !failed && err != nil {
						t.Fatal(err)
					}
					c.clock.advance(time.Minute)
					m.RunUrgent()
					if l.Err() == nil {
						c.write(l, 1) // finds that there is room
						c.check(l, "after the failure")
						c.write(l, 10)
						c.compact(m)
						c.check(l, "after another compaction")
					} else if !failure.offline {
						t.Fatalf("%s: out of service: %v, %v", c.label, err, l.Err())
					}
					kill(m)
					m, l = c.open("boot-1")
					producersOf(l).SetHighWatermark(l.LogEndOffset())
					c.check(l, "after a start")
					c.compact(m)
					c.check(l, "after a start and a compaction")
					kill(m)
				})
			}
		})
	}
}
