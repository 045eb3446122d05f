package cleaner_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/logtest"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestManagerCompactsApacheDirectories opens log directories that Apache Kafka wrote,
// compacts them on the disk, and finds the same segments as Apache's cleaner left.
func TestManagerCompactsApacheDirectories(t *testing.T) {
	for name, fsys := range logtest.GoldenCases(t, "../../testdata", "compact") {
		rounds, modified := cleaner.GoldenMeta(t, fsys)
		for _, r := range rounds {
			t.Run(name+"/"+r.Name, func(t *testing.T) { testManagerCompacts(t, fsys, r, modified) })
		}
	}
}

func testManagerCompacts(t *testing.T, fsys fs.FS, r cleaner.GoldenRound, modified map[string]time.Time) {
	dir := t.TempDir()
	from, to := "in"+r.Name, filepath.Join(dir, "t-0")
	files := copyGoldenLog(t, fsys, from, to, modified)
	tp := protocol.TopicPartition{Topic: "t"}
	for name, offset := range map[string]int64{
		log.CleanerOffsetCheckpointName: r.Values["dirty"], log.HighWatermarkCheckpointName: r.Values["leo"],
	} {
		if err := checkpoint.NewFile(log.OS{}, filepath.Join(dir, name)).Write([]checkpoint.PartitionOffset{{Partition: tp, Offset: offset}}); err != nil {
			t.Fatal(err)
		}
	}
	config := cleaner.CompactConfig()
	config.SegmentSize, config.MaxIndexSize, config.MinDirtyRatio = r.Values["segmentBytes"], 4096, 0
	config.SegmentAge, config.DeleteRetention = log.Forever, 10*time.Second
	producers := &log.ProducerStateConfig{}
	producers.ExpirationMs.Store(1 << 40)
	open := func() *log.Manager {
		m, err := log.OpenManager(context.Background(), log.ManagerOptions{
			Dirs: []string{dir}, Config: config, ProducerState: producers, NoBackground: true,
			Now:     func() time.Time { return time.UnixMilli(r.Values["now"]) },
			Cleaner: &log.CleanerOptions{DedupeBufferSize: r.Values["mapBytes"]},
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
	recoveryPoint := []checkpoint.PartitionOffset{{Partition: tp, Offset: r.Values["leo"]}}
	if err := checkpoint.NewFile(log.OS{}, filepath.Join(dir, log.RecoveryPointCheckpointName)).Write(recoveryPoint); err != nil {
		t.Fatal(err)
	}
	m = open()
	l := m.Get(tp)
	if l == nil {
		t.Fatal("the log was not found")
	}
	replica.DiskOf(l).Producers.SetHighWatermark(r.Values["leo"])
	if l.LogEndOffset() != r.Values["leo"] || l.LastStableOffset() != r.Values["lso"] {
		t.Errorf("log end offset %d, last stable offset %d, want %v", l.LogEndOffset(), l.LastStableOffset(), r.Values)
	}
	if r.Values["mapBytes"] < 1<<16 {
		t.Skip("Apache's map was made too small, which ours cannot be made just so")
	}
	cleaned, err := m.Cleaner().CleanOnce(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if cleaned != (r.Values["cleanableBytes"] > 0) {
		t.Fatalf("compacted: %v", cleaned)
	}
	want := cleaner.GoldenSegments(t, fsys, "out"+r.Name, nil, modified)
	check := func() {
		t.Helper()
		if difference := cleaner.CompareSegments(t, segmentsOnDisk(t, to), want); difference != "" {
			t.Error(difference)
		}
	}
	check()
	if err := m.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	m = open()
	if l = m.Get(tp); l == nil || l.LogEndOffset() != r.Values["leo"] {
		t.Error("the compacted log cannot be opened again")
	}
	check()
	if err := m.Close(context.Background()); err != nil {
		t.Fatal(err)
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

func segmentsOnDisk(t *testing.T, dir string) []*cleaner.MemorySegment {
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
	return cleaner.GoldenSegments(t, os.DirFS(dir), ".", nil, modified)
}
