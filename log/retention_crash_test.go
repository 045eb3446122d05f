package log

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A producer stays known after retention has deleted its batches. From then on only a snapshot has it, so the snapshot must
// be on the disk before the first segment goes, and the next start must use it.
func TestProducerOutlivesItsSegmentsAndAPowerCut(t *testing.T) {
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: 7}},
		protocol.Record{Timestamp: time.Now().UnixMilli(), Value: []byte("x")})
	noError(t, err)
	for _, tt := range []struct {
		segments     int
		lostSnapshot bool // as after a kill in the middle of a roll
	}{{2, false}, {3, false}, {2, true}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			for n, died := 1, true; died; n++ {
				fsys := faultyOn(twoDisks())
				m, l := startOn(t, fsys, "boot-1")
				appendCommitted(t, l, batch)
				noError(t, l.Flush())
				for l.SegmentCount() < tt.segments {
					appendNumbersUpTo(t, l, l.LogEndOffset()+1)
				}
				noError(t, filesOf(l).SyncSegment(filesOf(l).Segments()[0]))
				base := filesOf(l).Segments()[1].BaseOffset
				if tt.lostSnapshot {
					noError(t, producersOf(l).Live.RemoveSnapshot(base))
				}
				noError(t, errorOf(l.DeleteRecordsTo(base)))
				fsys.dieAfter(n)
				_, err := l.DeleteOldSegments()
				if died = fsys.revive(); !died {
					noError(t, err)
				}
				kill(m)
				for seed := range uint64(8) {
					m, l = startOn(t, fsys.cutPower(rand.New(rand.NewPCG(uint64(n), seed))), "boot-2")
					if known := l.ActiveProducers(); len(known) != 1 {
						t.Fatalf("power cut %d at change %d: the log is %d..%d and knows %v", seed, n, l.LocalStartOffset(), l.LogEndOffset(), known)
					}
					kill(m)
				}
			}
		})
	}
}

// Any goroutine may write the checkpoint of log start offsets at any time. It must keep the entry of a log until no power cut
// can bring back the segments with deleted records.
func TestLogStartIsCheckpointedUntilItsSegmentsAreGoneForGood(t *testing.T) {
	fsys := faultyOn(twoDisks())
	var l *Log
	var isDeleting, isSynced bool
	fsys.Faulty = crashfs.WithFaults(fsys.disk, func(op crashfs.Op) error {
		if isDeleting && !isSynced && op.Kind == crashfs.SyncDir && op.Path == l.Dir() {
			isSynced = true
			if filesOf(l).StartEntry() == 0 {
				t.Error("the checkpoint drops the entry before the deletion of the segment is synced")
			}
		}
		return nil
	})
	m, l := startOn(t, fsys, "boot-1")
	defer kill(m)
	for l.SegmentCount() < 2 {
		appendNumbersUpTo(t, l, l.LogEndOffset()+1)
	}
	noError(t, l.Flush())
	noError(t, errorOf(l.DeleteRecordsTo(filesOf(l).Segments()[1].BaseOffset)))
	isDeleting = true
	if n, err := l.DeleteOldSegments(); n != 1 || err != nil || !isSynced {
		t.Errorf("%d segments are deleted, synced: %v, error: %v", n, isSynced, err)
	}
}
