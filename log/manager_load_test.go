package log

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Controllers of Apache Kafka trust the replicas of a broker only if it names the registration with which it stopped.
func TestCleanStopKeepsTheBrokerEpoch(t *testing.T) {
	dir := t.TempDir()
	m := testManager(t, dir, nil)
	if m.StoppedEpoch() != -1 {
		t.Errorf("a new directory: epoch %d", m.StoppedEpoch())
	}
	m.SetBrokerEpoch(95)
	if err := m.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	m = testManager(t, dir, nil)
	if m.StoppedEpoch() != 95 {
		t.Errorf("after a clean stop: epoch %d", m.StoppedEpoch())
	}
	if clean, epoch, err := checkpoint.ReadCleanShutdown(OS{}, dir); clean || epoch != -1 || err != nil {
		t.Errorf("while it runs: %v, epoch %d, %v", clean, epoch, err)
	}
	if err := m.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
}

// A volume that was replaced during a clean stop has lost its logs.
func TestNewDirectoryHasNoStoppedEpoch(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	for i, start := range []struct {
		second string
		want   int64
	}{{second, -1}, {second, 95}, {t.TempDir(), -1}} {
		m := testManager(t, first, func(o *ManagerOptions) { o.Dirs = append(o.Dirs, start.second) })
		if epoch := m.StoppedEpochOfAllDirs(); epoch != start.want {
			t.Errorf("start %d: epoch %d, want %d", i, epoch, start.want)
		}
		m.SetBrokerEpoch(95)
		if err := m.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
}

// The progress file only shortens a start. A directory in its place holds no notes that the start would have to void.
func TestDirectoryInPlaceOfProgressFileIsIgnored(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, datadir.ProgressName, "something"), 0o755); err != nil {
		t.Fatal(err)
	}
	m, err := OpenManager(t.Context(), ManagerOptions{Dirs: []string{dir}, Config: compactConfig()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Discard()
	if _, err := m.Create(protocol.TopicPartition{Topic: "t"}, protocol.NewUUID(), nil, ""); err != nil {
		t.Error(err)
	}
}

// A power cut soon after the creation of a topic leaves a log without records, which the broker sets aside.
func TestStartRemovesStrayDirectoryWithoutRecords(t *testing.T) {
	for name, tt := range map[string]struct {
		files map[string]string
		kept  int
	}{
		"empty":        {},
		"no records":   {files: map[string]string{PartitionMetadataName: "x", checkpoint.LeaderEpochsName: "x", segment.FileName(0, segment.LogSuffix): ""}},
		"records":      {files: map[string]string{PartitionMetadataName: "x", segment.FileName(0, segment.LogSuffix): "x"}, kept: 1},
		"another file": {files: map[string]string{"notes": "x"}, kept: 1},
	} {
		dir := t.TempDir()
		stray := filepath.Join(dir, datadir.SuffixedName(testPartition, datadir.StraySuffix))
		if err := os.Mkdir(stray, 0o755); err != nil {
			t.Fatal(err)
		}
		for file, content := range tt.files {
			if err := os.WriteFile(filepath.Join(stray, file), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		testManager(t, dir, nil)
		if left, err := filepath.Glob(filepath.Join(dir, "*"+datadir.StraySuffix)); err != nil || len(left) != tt.kept {
			t.Errorf("%s: left are %v, %v", name, left, err)
		}
	}
}

// The high watermark checkpoint shows the next start which partitions had records. One that was deleted must not stay in
// it, or a topic of the same name that is created while the broker is down would seem to have lost its records.
func TestDeletedPartitionIsNotAbsent(t *testing.T) {
	for _, noted := range []bool{false, true} { // killed before and after the checkpoint is written again
		dir := t.TempDir()
		m := testManager(t, dir, nil)
		l := testLog(t, m, nil)
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		producersOf(l).SetHighWatermark(1)
		m.RunWatermarkCheckpoint()
		if err := m.Delete(testPartition); err != nil {
			t.Fatal(err)
		}
		if noted {
			m.RunWatermarkCheckpoint()
			for _, x := range m.dirs[0].Deletions.Waiting {
				os.RemoveAll(x.Log.Files.Dir())
			}
		}
		kill(m)
		if err := testManager(t, dir, nil).CheckAbsent(testPartition); err != nil {
			t.Errorf("noted=%v: %v", noted, err)
		}
	}
}
