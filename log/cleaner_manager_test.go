package log

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/logtest"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestManagerCompactsApacheDirectories opens log directories that Apache Kafka wrote,
// compacts them on the disk, and finds the same segments as Apache's cleaner left.
func TestManagerCompactsApacheDirectories(t *testing.T) {
	for name, fsys := range logtest.GoldenCases(t, "testdata", "compact") {
		rounds, modified := goldenMeta(t, fsys)
		for _, r := range rounds {
			t.Run(name+"/"+r.name, func(t *testing.T) { testManagerCompacts(t, fsys, r, modified) })
		}
	}
}

func testManagerCompacts(t *testing.T, fsys fs.FS, r goldenRound, modified map[string]time.Time) {
	dir := t.TempDir()
	from, to := "in"+r.name, filepath.Join(dir, "t-0")
	files := copyGoldenLog(t, fsys, from, to, modified)
	tp := protocol.TopicPartition{Topic: "t"}
	for name, offset := range map[string]int64{
		CleanerOffsetCheckpointName: r.values["dirty"], HighWatermarkCheckpointName: r.values["leo"],
	} {
		if err := checkpoint.NewFile(OS{}, filepath.Join(dir, name)).Write([]checkpoint.PartitionOffset{{Partition: tp, Offset: offset}}); err != nil {
			t.Fatal(err)
		}
	}
	config := compactConfig()
	config.SegmentSize, config.MaxIndexSize, config.MinDirtyRatio = r.values["segmentBytes"], 4096, 0
	config.SegmentAge, config.DeleteRetention = Forever, 10*time.Second
	producers := &ProducerStateConfig{}
	producers.ExpirationMs.Store(1 << 40)
	open := func() *Manager {
		m, err := OpenManager(context.Background(), ManagerOptions{
			Dirs: []string{dir}, Config: config, ProducerState: producers, NoBackground: true,
			Now:     func() time.Time { return time.UnixMilli(r.values["now"]) },
			Cleaner: &CleanerOptions{DedupeBufferSize: r.values["mapBytes"]},
		})
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	m := open()
	if err := m.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	// The first start has made the offset indexes, which the files lack, and the transaction indexes anew with them: from the batches that
	// earlier rounds have left, so that transactions seem to begin later.
	for _, f := range files {
		if b, err := fs.ReadFile(fsys, from+"/"+f.Name()); err == nil && strings.HasSuffix(f.Name(), ".txnindex") {
			if err := os.WriteFile(filepath.Join(to, f.Name()), b, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Apache Kafka would have dropped the checksums of the indexes that were just replaced.
	recoveryPoint := []checkpoint.PartitionOffset{{Partition: tp, Offset: r.values["leo"]}}
	noError(t, checkpoint.NewFile(OS{}, filepath.Join(dir, RecoveryPointCheckpointName)).Write(recoveryPoint))
	m = open()
	l := m.Get(tp)
	if l == nil {
		t.Fatal("the log was not found")
	}
	l.setHighWatermark(r.values["leo"])
	if l.LogEndOffset() != r.values["leo"] || l.LastStableOffset() != r.values["lso"] {
		t.Errorf("log end offset %d, last stable offset %d, want %v", l.LogEndOffset(), l.LastStableOffset(), r.values)
	}
	if r.values["mapBytes"] < 1<<16 {
		t.Skip("Apache's map was made too small, which ours cannot be made just so")
	}
	cleaned, err := m.Cleaner().CleanOnce(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if cleaned != (r.values["cleanableBytes"] > 0) {
		t.Fatalf("compacted: %v", cleaned)
	}
	want := goldenSegments(t, fsys, "out"+r.name, nil, modified)
	check := func() {
		t.Helper()
		if difference := compareSegments(t, segmentsOnDisk(t, to), want); difference != "" {
			t.Error(difference)
		}
	}
	check()
	if err := m.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	m = open()
	if l = m.Get(tp); l == nil || l.LogEndOffset() != r.values["leo"] {
		t.Error("the compacted log cannot be opened again")
	}
	check()
	if err := m.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
}

func segmentsOnDisk(t *testing.T, dir string) []*memorySegment {
	t.Helper()
	modified := make(map[string]time.Time)
	files, _ := filepath.Glob(dir + "/*.log")
	for _, f := range files {
		info, err := os.Stat(f)
		if err != nil {
			t.Fatal(err)
		}
		modified[filepath.Base(f)] = info.ModTime()
	}
	return goldenSegments(t, os.DirFS(dir), ".", nil, modified)
}

// A log that is set aside, or deleted, leaves its name to another one, of which nothing has been compacted.
func TestCompactionBeginsAnewForALogOfTheSameName(t *testing.T) {
	for name, remove := range map[string]func(*Manager) error{
		"stray":   func(m *Manager) error { return m.MarkStray(testPartition) },
		"deleted": func(m *Manager) error { return m.Delete(testPartition) },
	} {
		cfg := configWith(func(c *Config) { c.SegmentSize, c.Compact, c.MinDirtyRatio = 500, true, 0 })
		m := testManager(t, t.TempDir(), func(o *ManagerOptions) {
			o.Config, o.Cleaner = cfg, &CleanerOptions{DedupeBufferSize: 1 << 16}
		})
		l := testLog(t, m, nil)
		for range 20 {
			mustAppend(t, l, testBatch(t, 1, 100, 1000))
		}
		l.setHighWatermark(l.LogEndOffset())
		if cleaned, err := m.Cleaner().CleanOnce(t.Context()); !cleaned || err != nil {
			t.Fatal(cleaned, err)
		}
		if _, ok := m.Cleaner().Checkpoint(l.DataDir(), testPartition); !ok {
			t.Fatal("there is no checkpoint")
		}
		if err := remove(m); err != nil {
			t.Fatal(err)
		}
		if offset, ok := m.Cleaner().Checkpoint(l.DataDir(), testPartition); ok {
			t.Errorf("%s: the next log counts as compacted up to offset %d", name, offset)
		}
	}
}

// copyGoldenLog copies the files of a log into a new directory, with their modification times, and returns them.
func copyGoldenLog(t *testing.T, fsys fs.FS, from, to string, modified map[string]time.Time) []fs.DirEntry {
	if err := os.Mkdir(to, 0o755); err != nil {
		t.Fatal(err)
	}
	files, err := fs.ReadDir(fsys, from)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		b, err := fs.ReadFile(fsys, from+"/"+f.Name())
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(to, f.Name())
		if err := os.WriteFile(path, b, 0o644); err != nil {
			t.Fatal(err)
		}
		if m, ok := modified[from+"/"+f.Name()]; ok {
			if err := os.Chtimes(path, m, m); err != nil {
				t.Fatal(err)
			}
		}
	}
	return files
}
