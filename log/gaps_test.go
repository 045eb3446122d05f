package log

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// appendAt appends a batch as fetched from a leader, whose first record has the offset.
func appendAt(t *testing.T, l *Log, offset int64, count int) {
	t.Helper()
	b := testBatch(t, count, 100, 1000)
	binary.BigEndian.PutUint64(b, uint64(offset))
	binary.BigEndian.PutUint32(b[12:], 0)
	if err := l.BecomeFollower(0); err != nil {
		t.Fatal(err)
	}
	if _, err := l.AppendAsFollower(b, 0); err != nil {
		t.Fatal(err)
	}
}

// baseOffsets are the offsets of a log's batches.
func baseOffsets(t *testing.T, l *Log) (offsets []int64) {
	t.Helper()
	for next := l.LocalStartOffset(); next < l.LogEndOffset(); {
		data, err := l.ReadLocal(next, 1<<20, UpToLogEnd, true)
		if err != nil {
			t.Fatal(err)
		}
		b, err := data.Region.AppendStored(nil)
		data.Region.Release()
		if err != nil {
			t.Fatal(err)
		}
		if len(b) == 0 {
			break // the log was truncated into a batch
		}
		for len(b) > 0 {
			h, err := protocol.ParseRecordBatch(b)
			if err != nil {
				t.Fatal(err)
			}
			offsets = append(offsets, h.BaseOffset)
			b = b[h.Size():]
		}
		next = data.NextOffset
	}
	return offsets
}

// Compaction and truncations into a batch leave gaps between segments. A power cut that loses nothing
// else must not cost the records behind them.
func TestPowerCutKeepsRecordsBehindGaps(t *testing.T) {
	small := configWith(func(c *Config) { c.SegmentSize = 500 })
	compacted := configWith(func(c *Config) { c.SegmentSize, c.Compact, c.MinDirtyRatio = 500, true, 0 })
	for _, tt := range []struct {
		name   string
		config *Config
		write  func(t *testing.T, m *Manager, l *Log)
	}{
		{"a follower of a compacted log", small, func(t *testing.T, _ *Manager, l *Log) {
			for i := range int64(20) {
				appendAt(t, l, 10*i, 1)
			}
		}},
		{"offsets too far apart for one segment", small, func(t *testing.T, _ *Manager, l *Log) {
			for i := range int64(20) {
				appendAt(t, l, i<<31, 1)
			}
		}},
		{"truncations into a batch", small, func(t *testing.T, _ *Manager, l *Log) {
			for i := range int64(20) {
				appendAt(t, l, 10*i, 2)
				appendAt(t, l, 10*i+2, 5)
				if _, err := l.TruncateTo(10*i+4, 0); err != nil {
					t.Fatal(err)
				}
			}
			appendAt(t, l, 200, 1)
		}},
		{"compaction", compacted, func(t *testing.T, m *Manager, l *Log) {
			for range 20 {
				mustAppend(t, l, testBatch(t, 1, 100, 1000))
			}
			producersOf(l).SetHighWatermark(l.LogEndOffset())
			if cleaned, err := m.Cleaner().CleanOnce(context.Background()); !cleaned || err != nil {
				t.Fatal(cleaned, err)
			}
			for range 5 {
				mustAppend(t, l, testBatch(t, 1, 100, 1000))
			}
		}},
		{"a compacted log that moves to another directory", compacted, func(t *testing.T, m *Manager, l *Log) {
			for i := range int64(20) {
				appendAt(t, l, 10*i, 1)
			}
			future, err := m.CreateFuture(testPartition, m.dirs[1].Path)
			if err != nil {
				t.Fatal(err)
			}
			for future.LogEndOffset() < l.LogEndOffset() {
				copyNext(t, l, future, 300)
			}
			if _, err := m.SwapFuture(testPartition, func(*Log) {}); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dirs := []string{t.TempDir(), t.TempDir()}
			open := func(boot string) *Manager {
				return testManager(t, "", func(o *ManagerOptions) {
					o.Dirs, o.Config, o.BootID, o.Cleaner = dirs, tt.config, boot, &CleanerOptions{DedupeBufferSize: 1 << 16}
				})
			}
			m := open("boot-1")
			m.RunCheckpoint()
			l, err := m.Create(testPartition, protocol.UUID{1}, nil, dirs[0])
			if err != nil {
				t.Fatal(err)
			}
			tt.write(t, m, l)
			l = m.Get(testPartition)
			want := baseOffsets(t, l)
			if l.SegmentCount() < 3 {
				t.Fatalf("the log has %d segments", l.SegmentCount())
			}
			kill(m)
			if got := baseOffsets(t, open("boot-2").Get(testPartition)); !slices.Equal(got, want) {
				t.Errorf("after the power cut the log has batches at\n%v, before at\n%v", got, want)
			}
		})
	}
}

// Earlier versions, and Apache Kafka, name a segment after its first batch, and leave gaps above the recovery point.
// The first start cannot distinguish these gaps from losses and accepts them. Later starts detect losses.
func TestGapsOfEarlierVersionsAreKept(t *testing.T) {
	dir := t.TempDir()
	open := func(boot string) (*Manager, *Log) {
		m := testManager(t, dir, func(o *ManagerOptions) {
			o.Config, o.BootID = configWith(func(c *Config) { c.SegmentSize = 500 }), boot
		})
		l := m.Get(testPartition)
		if l == nil {
			l = testLog(t, m, nil)
		}
		return m, l
	}
	m, l := open("boot-1")
	for i := range int64(20) {
		appendAt(t, l, 10*i, 1)
	}
	want := baseOffsets(t, l)
	segments := filesOf(l).Segments()
	kill(m)
	os.Remove(filepath.Join(dir, RecoveryPointCheckpointName)) // they did not list a new log
	for i, s := range segments[1:] {
		first := want[slices.IndexFunc(want, func(offset int64) bool { return offset >= s.BaseOffset })]
		for _, suffix := range segment.Suffixes {
			os.Remove(filepath.Join(dir, "t-0", segment.FileName(first, suffix)))
			if err := os.Rename(s.Path(filepath.Join(dir, "t-0"), suffix),
				filepath.Join(dir, "t-0", segment.FileName(first, suffix))); err != nil && suffix == segment.LogSuffix {
				t.Fatal(i, err)
			}
		}
	}

	m, l = open("boot-2")
	if got := baseOffsets(t, l); !slices.Equal(got, want) {
		t.Fatalf("after the power cut the log has batches at\n%v, before at\n%v", got, want)
	}
	m.RunCheckpoint()
	kill(m)
	m, l = open("boot-3")
	if got := baseOffsets(t, l); !slices.Equal(got, want) {
		t.Fatalf("after another power cut the log has batches at\n%v, before at\n%v", got, want)
	}

	m.RunRolledFlush()
	m.RunCheckpoint()
	for i := range int64(20) {
		appendAt(t, l, 200+10*i, 1)
	}
	all := baseOffsets(t, l)
	segments = filesOf(l).Segments()
	lost := segments[len(segments)-3]
	kill(m)
	cutLastBatch(t, lost, filepath.Join(dir, "t-0"))
	_, l = open("boot-4")
	if got := baseOffsets(t, l); len(got) < len(want) || len(got) > len(all)-3 || !slices.Equal(got, all[:len(got)]) {
		t.Fatalf("after the power cut that lost the end of segment %d the log has batches at\n%v, before at\n%v", lost.BaseOffset, got, all)
	}
}

// cutLastBatch takes the last batch off a segment's file.
func cutLastBatch(t *testing.T, s *segment.Segment, dir string) {
	t.Helper()
	path := s.Path(dir, segment.LogSuffix)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	last := 0
	for pos := 0; pos < len(b); {
		last = pos
		_, _, size, err := protocol.PeekBatch(b[pos:])
		if err != nil {
			t.Fatal(err)
		}
		pos += size
	}
	if err := os.Truncate(path, int64(last)); err != nil {
		t.Fatal(err)
	}
}
