package log

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// compactedDir is a data directory whose log has one record in each segment, and has been compacted.
type compactedDir struct {
	stoppedDir
	t    *testing.T
	fsys *faultyFS
	m    *Manager
	l    *Log
}

func newCompactedDir(t *testing.T, keys ...string) *compactedDir {
	d := &compactedDir{t: t, fsys: newFaultyFS()}
	d.boot, d.config = "1", compactConfig()
	d.config.SegmentSize, d.config.MinDirtyRatio = int64(len(keyedAt(t, 0, 0, "a", "v"))), 0.01
	d.m = d.start(t, d.fsys)
	d.l = testLog(t, d.m, nil)
	d.write(keys...)
	noError(t, d.m.RunCompaction(t.Context()))
	return d
}

func (d *compactedDir) write(keys ...string) {
	for _, key := range keys {
		mustAppend(d.t, d.l, keyedAt(d.t, 0, 0, key, "v"))
	}
	filesOf(d.l).StoreHighWatermark(d.l.LogEndOffset())
}

func (d *compactedDir) stop(stop stopKind) {
	if stop == cleanStop {
		mustClose(d.t, d.m)
		return
	}
	noError(d.t, d.l.Flush())
	d.m.RunCheckpoint()
	d.m.RunProgress()
	kill(d.m)
	if stop == powerCutStop {
		d.boot = "2"
	}
}

func (d *compactedDir) remove(matches func(name string) bool) {
	files, err := d.fsys.ReadDir("/d/t-0")
	noError(d.t, err)
	for _, f := range files {
		if matches(f.Name()) {
			noError(d.t, d.fsys.Remove("/d/t-0/"+f.Name()))
		}
	}
}

func (d *compactedDir) removeSegment(base int64) {
	d.remove(func(name string) bool {
		return strings.HasPrefix(name, segment.FileName(base, ".")) && !strings.HasSuffix(name, segment.DeletedSuffix)
	})
}

func (d *compactedDir) restart() *Log { return d.start(d.t, d.fsys).Get(testPartition) }

func TestStartNoticesLostSegmentOfCompactedLog(t *testing.T) {
	for _, stop := range []stopKind{cleanStop, killStop, powerCutStop} {
		for _, lost := range []int64{0, 2, 4} {
			t.Run(fmt.Sprint(stop, ", segment ", lost), func(t *testing.T) {
				d := newCompactedDir(t, "a", "b", "c", "d", "e", "f")
				d.stop(stop)
				d.removeSegment(lost) // the files that compaction has replaced are still there
				l := d.restart()
				if !l.IsShort() {
					t.Error("the log does not count as short")
				}
				want := []OffsetRange{{From: lost, To: lost + 1}}
				if !slices.Equal(holesOf(l), want) {
					t.Fatalf("the holes are %v, want %v", holesOf(l), want)
				}
				kill(managerOf(l))
				if holes := holesOf(d.restart()); !slices.Equal(holes, want) {
					t.Errorf("after another start the holes are %v, want %v", holes, want)
				}
			})
		}
	}
}

func TestIdleCleanerListsTheSegmentsOfItsLastPass(t *testing.T) {
	d := newCompactedDir(t, "a", "b", "c")
	d.write("d", "e", "f")
	ctx, stop := context.WithCancel(t.Context())
	onIdle := private[CleanerOptions](d.m.Cleaner(), "opts").OnIdle
	private[CleanerOptions](d.m.Cleaner(), "opts").OnIdle = func() {
		onIdle()
		stop()
	}
	d.m.Cleaner().Run(ctx)
	kill(d.m)
	d.removeSegment(3)
	if holes := holesOf(d.restart()); !slices.Equal(holes, []OffsetRange{{From: 3, To: 4}}) {
		t.Errorf("the holes are %v", holes)
	}
}

func TestRemovedSegmentIsNoLoss(t *testing.T) {
	for name, change := range map[string]func(*compactedDir){
		"compaction merges it, and no later checkpoint is written": func(d *compactedDir) {
			d.m.RunCheckpoint()
			larger := *d.config
			larger.SegmentSize *= 3
			d.write("b", "c", "g", "h", "i", "j")
			d.l.SetConfig(&larger)
			noError(d.t, d.m.RunCompaction(d.t.Context()))
			if filesOf(d.l).Segments().HasBase(2) {
				d.t.Fatal("compaction has kept the segment")
			}
			kill(d.m)
			d.remove(func(name string) bool { return strings.HasSuffix(name, segment.DeletedSuffix) })
		},
		"retention": func(d *compactedDir) {
			d.m.RunCheckpoint()
			_, err := d.l.DeleteRecordsTo(3)
			noError(d.t, err)
			_, err = d.l.DeleteOldSegments()
			noError(d.t, err)
			kill(d.m)
			d.remove(func(name string) bool { return strings.HasSuffix(name, segment.DeletedSuffix) })
		},
		"Apache Kafka is killed in its first pass": func(d *compactedDir) {
			d.stop(killStop)
			d.removeSegment(2)
			noError(d.t, d.fsys.Rename("/d/t-0/"+segment.FileName(1, segment.LogSuffix+segment.ReplacedSuffix),
				"/d/t-0/"+segment.FileName(2, segment.LogSuffix+segment.DeletedSuffix)))
		},
		"Apache Kafka is killed after its first pass": func(d *compactedDir) {
			d.stop(killStop)
			d.removeSegment(2)
			d.fsys.damage(d.t, "/d/"+CleanerOffsetCheckpointName, func([]byte) []byte { return []byte("0\n1\nt 0 5\n") })
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newCompactedDir(t, "a", "b", "c", "d", "e", "f")
			change(d)
			if l := d.restart(); l.IsShort() || len(l.Damage()) > 0 {
				t.Errorf("short: %v, holes: %v", l.IsShort(), holesOf(l))
			}
		})
	}
}
