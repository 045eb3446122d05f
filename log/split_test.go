package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

const farOffset = 3 << 30

var (
	wideOffsets = []int64{0, 1, 2, farOffset, farOffset + 1, 3 * farOffset, 3*farOffset + 1, 3*farOffset + 2, 5 * farOffset}
	wideTxns    = []endedTxn{
		{producer: 1, first: 0, marker: 1, aborted: true},
		{producer: 2, first: 2, marker: farOffset, aborted: true},
		{producer: 3, first: farOffset + 1, marker: 3 * farOffset, aborted: true},
		{producer: 4, first: 3*farOffset + 1, marker: 3*farOffset + 2},
	}
)

// wideLog returns a file system with a log after a clean shutdown. Its first segment has all of wideOffsets but the last,
// as Apache Kafka's cleaner could merge them. If change is not nil, it may damage that segment.
func wideLog(t *testing.T, indexed bool, change func(segment []byte)) *faultyFS {
	t.Helper()
	fsys := newFaultyFS()
	m := testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	err := l.BecomeFollower(0)
	for _, x := range wideTxns {
		for _, b := range [][]byte{transactionalBatch(t, x.first, x.producer, 0), markerAt(x.marker, x.producer, !x.aborted)} {
			_, failed := l.AppendAsFollower(b, 0)
			err = errors.Join(err, failed)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	appendAt(t, l, 5*farOffset, 1)
	mustClose(t, m)
	mergeSegments(t, fsys, filesOf(l).Segments(), indexed, change)
	return fsys
}

// mergeSegments puts the batches of all segments but the last into the first one.
func mergeSegments(t *testing.T, fsys *faultyFS, segments segment.List, indexed bool, change func(segment []byte)) {
	t.Helper()
	var err error
	const dir = "/d/t-0"
	for _, suffix := range []string{segment.LogSuffix, segment.TxnIndexSuffix, segment.IndexSuffix, segment.TimeIndexSuffix} {
		var merged []byte
		for i, s := range segments[:len(segments)-1] {
			b, _ := vfs.ReadFile(fsys, s.Path(dir, suffix), 1<<20)
			if i == 0 || suffix == segment.LogSuffix || suffix == segment.TxnIndexSuffix {
				merged = append(merged, b...)
			}
			err = errors.Join(err, vfs.RemoveIfExists(fsys, s.Path(dir, suffix)))
		}
		if suffix == segment.LogSuffix && change != nil {
			change(merged)
		}
		if suffix == segment.LogSuffix || indexed {
			err = errors.Join(err, vfs.WriteFile(fsys, segments[0].Path(dir, suffix), merged, true))
		}
	}
	if err = errors.Join(err, fsys.SyncDir(dir)); err != nil {
		t.Fatal(err)
	}
}

// interruptSplit crashes the start on a copy of first at each of its changes, and calls check after the next start.
func interruptSplit(t *testing.T, first *faultyFS, check func(label string, l *Log)) {
	t.Helper()
	for _, powerCut := range []bool{false, true} {
		for change, died := 1, true; died && !t.Failed(); change++ {
			label := fmt.Sprintf("power cut %v, change and seed %d", powerCut, change)
			random := rand.New(rand.NewPCG(1, uint64(change)))
			fsys := first.cutPower(random)
			options := ManagerOptions{Dirs: []string{"/d"}, NodeID: 1, FS: fsys, BootID: "2", NoBackground: true, RecoveryThreads: 1}
			fsys.dieAfter(change)
			if m, err := OpenManager(t.Context(), options); err == nil {
				kill(m)
			}
			died = fsys.revive()
			if powerCut {
				options.FS, options.BootID = fsys.cutPower(random), "3"
			}
			l := testManager(t, "", func(o *ManagerOptions) { *o = options }).Get(testPartition)
			if l == nil {
				t.Fatalf("%s: the log is offline", label)
			}
			check(label, l)
		}
	}
}

func TestWideSegmentIsSplitDespiteCrashes(t *testing.T) {
	for _, indexed := range []bool{false, true} {
		interruptSplit(t, wideLog(t, indexed, nil), func(label string, l *Log) {
			label = fmt.Sprintf("indexed %v, %s", indexed, label)
			if got := baseOffsets(t, l); !slices.Equal(got, wideOffsets) || l.SegmentCount() != 4 {
				t.Fatalf("%s: %d segments with batches at %v", label, l.SegmentCount(), got)
			}
			wantAborted(t, label, l, wideTxns)
			if all, err := l.AbortedTxnsIn(0, l.LogEndOffset()); err != nil || len(all) != 3 {
				t.Errorf("%s: aborted transactions %v, %v", label, all, err)
			}
		})
	}
}

// If no gap is as wide as 2^31, the second part begins at an offset that still fits into the first.
func TestWideSegmentWithSmallGapsIsSplitDespiteCrashes(t *testing.T) {
	offsets := []int64{0, 1 << 30, 1<<31 + 5, 5 * farOffset}
	fsys := newFaultyFS()
	m := testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	for _, offset := range offsets {
		appendAt(t, l, offset, 1)
	}
	mustClose(t, m)
	mergeSegments(t, fsys, filesOf(l).Segments(), true, nil)
	interruptSplit(t, fsys, func(label string, l *Log) {
		if got := baseOffsets(t, l); !slices.Equal(got, offsets) || l.SegmentCount() != 3 {
			t.Fatalf("%s: %d segments with batches at %v", label, l.SegmentCount(), got)
		}
	})
}

// A damaged segment stays as it is, and so do the segments after it. Recovery notes the damage.
func TestDamagedSegmentIsNotSplit(t *testing.T) {
	fourth := 2*len(transactionalBatch(t, 0, 1, 0)) + len(markerAt(1, 1, false))
	for name, damage := range map[string]func([]byte){
		"offset above later batches":    func(b []byte) { binary.BigEndian.PutUint64(b[fourth:], 4*farOffset) },
		"offset above the next segment": func(b []byte) { binary.BigEndian.PutUint64(b[fourth:], 6*farOffset) },
		"checksum":                      func(b []byte) { b[fourth+segment.HeaderPeekSize]++ },
	} {
		t.Run(name, func(t *testing.T) {
			open := func(indexed bool) *Log {
				fsys := wideLog(t, indexed, damage)
				return testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys }).Get(testPartition)
			}
			if l := open(false); l.LogEndOffset() != 5*farOffset+1 || len(l.Damage()) == 0 || l.Damage()[0].From != 3 {
				t.Errorf("after recovery the log ends at %d, and has the holes %v", l.LogEndOffset(), holesOf(l))
			}
			if l := open(true); l.LogEndOffset() != 5*farOffset+1 || l.SegmentCount() != 2 {
				t.Errorf("without recovery the log has %d segments and ends at %d", l.SegmentCount(), l.LogEndOffset())
			}
		})
	}
}

func TestSegmentIsSplitOnlyIfAnOffsetDoesNotFit(t *testing.T) {
	for distance, want := range map[int64]int{1<<31 - 1: 2, 1 << 31: 3} {
		offsets := []int64{0, distance, 5 * farOffset}
		fsys := newFaultyFS()
		m := testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys })
		l := testLog(t, m, nil)
		for _, offset := range offsets {
			appendAt(t, l, offset, 1)
		}
		mustClose(t, m)
		mergeSegments(t, fsys, filesOf(l).Segments(), true, nil)
		l = testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys }).Get(testPartition)
		if got := baseOffsets(t, l); !slices.Equal(got, offsets) || l.SegmentCount() != want {
			t.Errorf("offsets %d apart: %d segments with batches at %v", distance, l.SegmentCount(), got)
		}
	}
}
