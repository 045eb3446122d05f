package log

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

// inodeFS has plenty of bytes, and reports the inodes that a test sets.
type inodeFS struct {
	errorFS
	inodes, freeInodes int64
}

func (f *inodeFS) Inodes(string) (total, free int64, err error) { return f.inodes, f.freeInodes, nil }

func TestRecordsAreRejectedBeforeTheInodesAreGone(t *testing.T) {
	fsys := &inodeFS{}
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	for _, step := range []struct {
		inodes, free int64
		rejected     bool
	}{
		// These file systems do not count inodes.
		{0, 0, false}, {100_000, 0, false}, {999, 1, false}, {100_000, -1, false},
		{100_000, 1000, false}, {100_000, 999, true}, {100_000, 0, true}, {100_000, 1249, true}, {100_000, 1250, false},
	} {
		fsys.inodes, fsys.freeInodes = step.inodes, step.free
		m.RunSpaceCheck()
		_, err := appendAsLeader(l, testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9})
		if errors.Is(err, protocol.ErrKafkaStorageError) != step.rejected || (m.Dirs()[0].Full != nil) != step.rejected {
			t.Errorf("%d of %d inodes are free: %v", step.free, step.inodes, err)
		}
	}
}

func TestFootprintHasAllFilesOfTheSegments(t *testing.T) {
	m := testManager(t, t.TempDir(), nil)
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize, c.IndexInterval = 5000, 0 }))
	if got := l.Footprint(); got != 0 {
		t.Errorf("an empty log takes %d bytes", got)
	}
	for range 200 {
		mustAppend(t, l, testBatch(t, 1, 10, 1))
	}
	entries, err := os.ReadDir(l.Dir())
	noError(t, err)
	want := int64(l.SegmentCount()) * SegmentOverhead
	for _, e := range entries {
		info, err := e.Info()
		noError(t, err)
		if strings.HasPrefix(e.Name(), "0") {
			want += info.Size()
		}
	}
	if got := l.Footprint(); got != want || l.SegmentCount() < 3 {
		t.Errorf("%d bytes in %d segments, want %d bytes", got, l.SegmentCount(), want)
	}
}

func TestTooManySegmentsStopOnlySmallRolls(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"segment.ms":          func(c *Config) { c.SegmentAge = 1 },
		"segment.bytes":       func(c *Config) { c.SegmentSize = 100 },
		"segment.index.bytes": func(c *Config) { c.MaxIndexSize = 4 },
	} {
		t.Run(name, func(t *testing.T) {
			const limit = 20
			m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.MaxSegments = limit })
			l := testLog(t, m, configWith(change))
			for i := range int64(3 * limit) {
				mustAppend(t, l, testBatch(t, 1, 10, 10*i))
				m.RunSegmentLimit()
			}
			if l.SegmentCount() != limit || l.LogEndOffset() != 3*limit {
				t.Fatalf("%d segments up to offset %d", l.SegmentCount(), l.LogEndOffset())
			}
			l.SetConfig(configWith(func(c *Config) { c.SegmentSize = replica.MinCrowdedSegmentSize }))
			for range 3 {
				mustAppend(t, l, testBatch(t, 1, 600_000, 1))
			}
			if l.SegmentCount() != limit+1 {
				t.Errorf("%d segments after a large one", l.SegmentCount())
			}
		})
	}
}

func TestLogWithTooManySegmentsRollsAtOneMiB(t *testing.T) {
	const limit = 10
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.MaxSegments = limit })
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentAge = 1 }))
	for i := range int64(limit) {
		mustAppend(t, l, testBatch(t, 1, 10, 10*i))
		m.RunSegmentLimit()
	}
	mustAppend(t, l, testBatch(t, 1, 1<<20-2000, 1000))
	for i := int64(0); i < 100 && l.SegmentCount() == limit; i++ {
		mustAppend(t, l, testBatch(t, 1, 10, 2000+10*i))
	}
	size, batchSize := filesOf(l).Segments()[limit-1].Size.Load(), int64(len(testBatch(t, 1, 10, 0)))
	if l.SegmentCount() != limit+1 || size < 1<<20 || size >= 1<<20+batchSize {
		t.Errorf("the log has %d segments, and the large one has %d bytes", l.SegmentCount(), size)
	}
}

func TestSegmentMemoryMatchesHeap(t *testing.T) {
	if testkit.RanInChildProcess(t) {
		return
	}
	const count = 200
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.MaxOpenSegments = 1 })
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 100 }))
	heapAfter := func(segments int) int64 {
		for range segments {
			mustAppend(t, l, testBatch(t, 1, 10, 1))
		}
		m.RunIdleClose()
		m.RunIdleClose()
		return testkit.LiveHeap()
	}
	before := heapAfter(10)
	testkit.CheckCharge(t, "segments", count*segmentMemory, heapAfter(count)-before)
}
