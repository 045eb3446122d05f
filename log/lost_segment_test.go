package log

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// A power cut can leave a segment empty, or without its last batches, although the next segment is there, because file
// systems write names and contents at different times. Without a check, such a log would count as complete.
func TestPowerCutLeavesNoHole(t *testing.T) {
	for _, tt := range []struct {
		name    string
		boot    string
		compact bool
		empty   bool // the segment, else it lacks its last batch
		dropped bool
	}{
		{"empty", "boot-2", false, true, true},
		{"empty, compacted topic", "boot-2", true, true, true},
		{"short", "boot-2", false, false, true},
		{"short, compacted topic", "boot-2", true, false, true},
		{"killed", "boot-1", false, true, false}, // the page cache has all that was written
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			cfg := configWith(func(c *Config) { c.SegmentSize, c.Compact = 500, tt.compact })
			m := testManager(t, dir, func(o *ManagerOptions) { o.Config = cfg })
			m.RunCheckpoint()
			l := testLog(t, m, nil)
			for range 20 {
				mustAppend(t, l, testBatch(t, 1, 100, 1000))
			}
			m.RunUrgent()
			m.RunProgress()
			segments := filesOf(l).Segments()
			third, fourth, end := segments[2], segments[3], l.LogEndOffset()
			kill(m)
			if !tt.empty {
				cutLastBatch(t, third, filepath.Join(dir, "t-0"))
			} else if err := os.Truncate(third.Path(filepath.Join(dir, "t-0"), segment.LogSuffix), 0); err != nil {
				t.Fatal(err)
			}

			m = testManager(t, dir, func(o *ManagerOptions) { o.Config, o.BootID = cfg, tt.boot })
			want := end
			switch {
			case tt.dropped && tt.empty:
				want = third.BaseOffset
			case tt.dropped:
				want = fourth.BaseOffset - 1
			}
			l = m.Get(testPartition)
			if got := l.LogEndOffset(); got != want {
				t.Fatalf("the log ends at %d, not %d", got, want)
			}
			if tt.dropped {
				mustAppend(t, l, testBatch(t, 1, 100, 1000))
				if data, err := l.ReadLocal(want, 1000, UpToLogEnd, true); err != nil || data.Region.Size() == 0 {
					t.Errorf("%d bytes, %v", data.Region.Size(), err)
				} else {
					data.Region.Release()
				}
			}
		})
	}
}

// A truncation into a batch leaves offsets without records. A start after a power cut must keep the batches after them.
func TestGapOfTruncationIsNotTakenForLoss(t *testing.T) {
	dir := t.TempDir()
	cfg := configWith(func(c *Config) { c.SegmentSize = 1000 })
	m := testManager(t, dir, func(o *ManagerOptions) { o.Config = cfg })
	l := testLog(t, m, nil)
	for _, offset := range []int64{0, 5, 10} {
		appendAt(t, l, offset, 5)
	}
	appendAt(t, l, 15, 2)
	if _, err := l.TruncateTo(16, 0); err != nil {
		t.Fatal(err)
	}
	appendAt(t, l, 16, 5) // does not fit into the segment
	if n := l.SegmentCount(); n != 4 {
		t.Fatalf("the log has %d segments", n)
	}
	m.RunCheckpoint()
	kill(m)
	m = testManager(t, dir, func(o *ManagerOptions) { o.Config, o.BootID = cfg, "boot-2" })
	if all := baseOffsets(t, m.Get(testPartition)); len(all) != 4 {
		t.Errorf("after a power cut that took nothing the log has batches at %v", all)
	}
}

// A recovery cuts off what a power cut has damaged, and other batches take its place. The next power cut can leave old
// sectors among new ones. The checksum of a batch does not cover its base offset, so a batch whose first bytes are old
// would seem to be sound, at an offset that was never its own.
func TestPowerCutMixesNoBatchWithWhatRecoveryTruncated(t *testing.T) {
	const sector = 512
	fsys := newFaultyFS()
	open := func(boot string) *Manager {
		return testManager(t, "/data", func(o *ManagerOptions) { o.FS, o.BootID = fsys, boot })
	}
	m := open("boot-1")
	l := testLog(t, m, nil)
	first := testBatch(t, 1, 400, 1000)
	first = testBatch(t, 1, 400+sector-8-len(first), 1000) // the base offset of the next batch is in this sector, the rest in the next
	mustAppend(t, l, first)
	l.Flush()
	kill(m) // before the recovery point is on the disk
	path := "/data/t-0/" + segment.FileName(0, segment.LogSuffix)
	if l.Size() != sector-8 {
		t.Fatalf("the first batch has %d bytes", l.Size())
	}
	fsys.damage(t, path, func(b []byte) []byte { return append(binary.BigEndian.AppendUint64(b, 2), make([]byte, sector)...) })

	m = open("boot-2")
	l = m.Get(testPartition)
	for range 2 {
		mustAppend(t, l, testBatch(t, 1, 100, 1000))
	}
	kill(m)
	synced := contentOf(t, fsys.disk.Synced(), path)
	fsys.damage(t, path, func(b []byte) []byte {
		clear(b[sector-8 : sector])
		copy(b[:sector], synced)
		return b
	})

	l = open("boot-3").Get(testPartition)
	if got := baseOffsets(t, l); !slices.Equal(got, []int64{0}) || l.LogEndOffset() != 1 {
		t.Errorf("the log has batches at %v and ends at %d", got, l.LogEndOffset())
	}
}
