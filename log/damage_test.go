package log

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Found by tests/faults/torture, which damages data directories by the thousand.

var otherPartition = protocol.TopicPartition{Topic: "healthy", Partition: 0}

// damagedDir leaves a clean shutdown of two partitions of 30 records behind, the first
// with several segments, and returns the first one's directory.
func damagedDir(t *testing.T) (dir, partition string) {
	t.Helper()
	dir = t.TempDir()
	m := testManager(t, dir, nil)
	cfg := configWith(func(c *Config) { c.SegmentSize, c.IndexInterval = 2000, 300 })
	l := testLog(t, m, cfg)
	healthy, err := m.Create(otherPartition, protocol.NewUUID(), cfg, "")
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		mustAppend(t, l, testBatch(t, 3, 100, 1000))
		mustAppend(t, healthy, testBatch(t, 3, 100, 1000))
	}
	l.RaiseHighWatermark(30, l.LeaderEpoch())
	healthy.RaiseHighWatermark(30, healthy.LeaderEpoch())
	partition = l.Dir()
	mustClose(t, m)
	return dir, partition
}

func mustClose(t *testing.T, m *Manager) {
	t.Helper()
	if err := m.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// wantHealthy fails unless the partition that was not damaged has all its records, and the
// data directory is online.
func wantHealthy(t *testing.T, m *Manager) {
	t.Helper()
	if err := m.Dirs()[0].Err; err != nil {
		t.Errorf("the data directory is offline: %v", err)
	}
	l := m.Get(otherPartition)
	if l == nil {
		t.Fatal("the partition that was not damaged is not there")
	}
	l.RaiseHighWatermark(l.LogEndOffset(), l.LeaderEpoch())
	wantRange(t, readAll(t, l, 1<<20), 0, 30)
}

func lastSegment(t *testing.T, partition string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(partition, "*.log"))
	if err != nil || len(names) < 2 {
		t.Fatalf("%d segments, %v", len(names), err)
	}
	return names[len(names)-1]
}

func TestSegmentTruncatedAfterCleanStop(t *testing.T) {
	for _, size := range []int64{0, 500} {
		dir, partition := damagedDir(t)
		if err := os.Truncate(lastSegment(t, partition), size); err != nil {
			t.Fatal(err)
		}
		m := testManager(t, dir, nil)
		l := m.Get(testPartition)
		wantHoles(t, l, 30, OffsetRange{From: 15 + size/400*3, To: 30})
		wantHealthy(t, m)
	}
}

func TestLastSegmentWithEarlierOffsetsHidesNoOtherSegments(t *testing.T) {
	dir, partition := damagedDir(t)
	first, err := os.ReadFile(filepath.Join(partition, segment.FileName(0, segment.LogSuffix)))
	if err != nil {
		t.Fatal(err)
	}
	_, _, size, err := protocol.PeekBatch(first)
	last := lastSegment(t, partition)
	noError(t, err)
	noError(t, os.WriteFile(last, first[:size], 0o644))
	base, _, _ := segment.ParseFileName(filepath.Base(last))
	l := testManager(t, dir, nil).Get(testPartition)
	wantHoles(t, l, 30, OffsetRange{From: base, To: 30})
}

func TestADirectoryOrADeadLinkForAFileTakesOnlyItsPartitionOffline(t *testing.T) {
	for _, suffix := range []string{segment.LogSuffix, segment.IndexSuffix, segment.TimeIndexSuffix} {
		for _, what := range []string{"directory", "link"} {
			dir, partition := damagedDir(t)
			path := strings.TrimSuffix(lastSegment(t, partition), segment.LogSuffix) + suffix
			noError(t, os.Remove(path))
			if what == "directory" {
				noError(t, os.MkdirAll(filepath.Join(path, "x"), 0o755))
			} else {
				noError(t, os.Symlink("/nonexistent/x", path))
			}
			m := testManager(t, dir, nil)
			if err := m.Broken()[testPartition]; err == nil || !strings.Contains(err.Error(), path) {
				t.Errorf("%s for %s: the partition is offline because of %v, which does not name it", what, suffix, err)
			}
			wantHealthy(t, m)
		}
	}
}

func TestAnErrorOfOneFileTakesOnlyItsPartitionOffline(t *testing.T) {
	dir, partition := damagedDir(t)
	m := testManager(t, dir, nil)
	if err := os.RemoveAll(partition); err != nil {
		t.Fatal(err)
	}
	l := m.Get(testPartition)
	if _, err := l.ReadLocal(0, 100, UpToLogEnd, true); !errors.Is(err, protocol.ErrKafkaStorageError) {
		t.Errorf("a read of a log whose files are gone: %v", err)
	}
	if _, err := appendAsLeader(l, testBatch(t, 1, 10, 1000), AppendOptions{RequestVersion: 9}); !errors.Is(err, protocol.ErrKafkaStorageError) {
		t.Errorf("an append to it: %v", err)
	}
	wantHealthy(t, m)
	mustClose(t, m)
	if _, err := os.Stat(filepath.Join(dir, checkpoint.CleanShutdownName)); err == nil {
		t.Error("a directory with a log that failed was left as after a clean shutdown")
	}
}

func TestAFileInAPartitionsPlaceTakesOnlyThatPartitionOffline(t *testing.T) {
	dir, partition := damagedDir(t)
	noError(t, os.RemoveAll(partition))
	noError(t, os.WriteFile(partition, nil, 0o644))
	m := testManager(t, dir, nil)
	if _, err := m.Create(testPartition, protocol.NewUUID(), nil, ""); !errors.Is(err, protocol.ErrKafkaStorageError) ||
		!strings.Contains(err.Error(), partition) {
		t.Errorf("a log where a file is: %v", err)
	}
	wantHealthy(t, m)
}

func TestALinkedPartitionIsLoaded(t *testing.T) {
	dir, partition := damagedDir(t)
	elsewhere := filepath.Join(t.TempDir(), "elsewhere")
	noError(t, os.Rename(partition, elsewhere))
	noError(t, os.Symlink(elsewhere, partition))
	m := testManager(t, dir, nil)
	l := m.Get(testPartition)
	if l == nil {
		t.Fatal("the partition behind the link is not there")
	}
	l.RaiseHighWatermark(l.LogEndOffset(), l.LeaderEpoch())
	wantRange(t, readAll(t, l, 1<<20), 0, 30)
}

// A wrong index must never hide records. In Apache Kafka it does.
func TestAWrongIndexHidesNoRecords(t *testing.T) {
	dir := t.TempDir()
	m := testManager(t, dir, nil)
	l := testLog(t, m, configWith(func(c *Config) { c.IndexInterval = 300 }))
	for range 10 {
		mustAppend(t, l, testBatch(t, 3, 100, 1000))
	}
	partition := l.Dir()
	mustClose(t, m)
	path := filepath.Join(partition, segment.FileName(0, segment.IndexSuffix))
	b, err := os.ReadFile(path)
	if err != nil || len(b) < 3*index.OffsetEntrySize {
		t.Fatalf("%d bytes of index, %v", len(b), err)
	}
	for _, change := range []struct {
		name string
		do   func(b []byte)
	}{
		{"a place in the middle of a batch", func(b []byte) { b[index.OffsetEntrySize+7] += 3 }},
		{"a later batch's place", func(b []byte) { copy(b[4:8], b[2*index.OffsetEntrySize+4:]) }},
		{"a lower offset", func(b []byte) { b[index.OffsetEntrySize+3] = 0 }},
		{"a place beyond the end", func(b []byte) { b[4] = 0x7f }},
	} {
		damaged := append([]byte(nil), b...)
		change.do(damaged)
		if err := os.WriteFile(path, damaged, 0o644); err != nil {
			t.Fatal(err)
		}
		m := testManager(t, dir, nil)
		l := m.Get(testPartition)
		l.RaiseHighWatermark(30, l.LeaderEpoch())
		for offset := range int64(30) {
			data, err := l.ReadLocal(offset, 1, UpToHighWatermark, true)
			if err != nil {
				t.Errorf("%s: read at %d: %v", change.name, offset, err)
				continue
			}
			var head [8]byte
			if _, err := data.Region.ReadAt(head[:], 0); err != nil {
				t.Fatal(err)
			}
			if base := int64(head[7]); base > offset || base+3 <= offset {
				t.Errorf("%s: a read at %d begins with the batch at %d", change.name, offset, base)
			}
			data.Region.Release()
		}
		mustClose(t, m)
	}
}

func TestADamagedFirstBatchDoesNotStopAppends(t *testing.T) {
	dir, partition := damagedDir(t)
	path := lastSegment(t, partition)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	clear(b[:200])
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
	m := testManager(t, dir, nil)
	l := m.Get(testPartition)
	end := l.LogEndOffset()
	if info := mustAppend(t, l, testBatch(t, 1, 10, 1000)); info.FirstOffset != end {
		t.Errorf("appended at %d, the log ended at %d", info.FirstOffset, end)
	}
}

func TestEmptyMetaPropertiesAreRejectedByName(t *testing.T) {
	dir, _ := damagedDir(t)
	path := filepath.Join(dir, MetaPropertiesName)
	if err := os.WriteFile(path, []byte("#\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenManager(t.Context(), ManagerOptions{Dirs: []string{dir}, NodeID: -1}); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a meta.properties without anything in it: %v", err)
	}
}

func TestADirectoryWithoutAnIDGetsOne(t *testing.T) {
	for _, file := range []string{"version=1\nnode.id=1\ncluster.id=GY366tcbSDmDbNW0KN8iKA\n", "version=0\nbroker.id=1\ncluster.id=GY366tcbSDmDbNW0KN8iKA\n"} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, MetaPropertiesName), []byte(file), 0o644); err != nil {
			t.Fatal(err)
		}
		var ids [2]protocol.UUID
		for i := range ids {
			m := testManager(t, dir, func(o *ManagerOptions) { o.NodeID, o.ClusterID = 1, "" })
			ids[i] = m.Dirs()[0].ID
			mustClose(t, m)
		}
		if ids[0].IsZero() || ids[0] != ids[1] {
			t.Errorf("ids %v and then %v of a directory that had\n%s", ids[0], ids[1], file)
		}
	}
}

// Deleting a topic also deletes its logs that could not be loaded.
func TestWhatCouldNotBeLoadedCanBeDeleted(t *testing.T) {
	dir, partition := damagedDir(t)
	path := strings.TrimSuffix(lastSegment(t, partition), segment.LogSuffix) + segment.IndexSuffix
	noError(t, os.Remove(path))
	noError(t, os.Mkdir(path, 0o755))
	m := testManager(t, dir, nil)
	if len(m.Broken()) != 1 {
		t.Fatal(m.Broken())
	}
	if err := m.Delete(testPartition); err != nil {
		t.Error(err)
	}
	mustClose(t, m)
	if _, err := os.Stat(filepath.Join(dir, checkpoint.CleanShutdownName)); err != nil {
		t.Errorf("the shutdown was not clean: %v", err)
	}
	m = testManager(t, dir, nil)
	m.RunDeletions()
	if left, _ := filepath.Glob(partition + "*"); len(left) > 0 || len(m.Broken()) > 0 {
		t.Errorf("after a start there are %v, offline %v", left, m.Broken())
	}
	wantHealthy(t, m)
}

func TestWhatCouldNotBeLoadedIsRecoveredLater(t *testing.T) {
	dir, partition := damagedDir(t)
	m := testManager(t, dir, nil)
	if _, err := m.Get(testPartition).DeleteRecordsTo(4); err != nil {
		t.Fatal(err)
	}
	mustClose(t, m)
	path := strings.TrimSuffix(lastSegment(t, partition), segment.LogSuffix) + segment.IndexSuffix
	noError(t, os.Remove(path))
	noError(t, os.Mkdir(path, 0o755))
	m = testManager(t, dir, nil)
	if len(m.Broken()) != 1 {
		t.Fatal(m.Broken())
	}
	mustClose(t, m)
	if _, err := os.Stat(filepath.Join(dir, checkpoint.CleanShutdownName)); err == nil {
		t.Error("a directory with a log that could not be loaded was left as after a clean shutdown")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	m = testManager(t, dir, nil)
	l := m.Get(testPartition)
	if l == nil || l.LocalStartOffset() != 4 || l.LogEndOffset() != 30 {
		t.Errorf("the log after its repair: %v", l)
	}
}

// If the file of leader epochs is damaged, Apache Kafka takes the whole data directory offline. This broker reads the
// epochs from the batches, which have all that the file has.
func TestLeaderEpochsAreTakenFromTheBatchesIfTheirFileIsDamaged(t *testing.T) {
	dir := t.TempDir()
	m := testManager(t, dir, nil)
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 2000 }))
	for i := range 20 {
		if _, err := appendAsLeader(l, testBatch(t, 3, 100, 1000), AppendOptions{RequestVersion: 9, LeaderEpoch: int32(i / 4 * 2)}); err != nil {
			t.Fatal(err)
		}
	}
	l.RaiseHighWatermark(l.LogEndOffset(), l.LeaderEpoch())
	if _, err := l.DeleteRecordsTo(15); err != nil {
		t.Fatal(err)
	}
	want := slices.Clone(filesOf(l).Epochs.Load().Entries())
	file := filepath.Join(l.Dir(), checkpoint.LeaderEpochsName)
	mustClose(t, m)
	if err := os.WriteFile(file, []byte("0\n5\n0 0\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second start finds a sound file
		m = testManager(t, dir, nil)
		if got := filesOf(m.Get(testPartition)).Epochs.Load().Entries(); !slices.Equal(got, want) {
			t.Errorf("epochs %v, want %v", got, want)
		}
		mustClose(t, m)
	}
	if _, err := checkpoint.OpenEpochCache(OS{}, filepath.Dir(file)); err != nil {
		t.Error(err)
	}
}

func TestRecordsBehindDamageSurviveCleanStop(t *testing.T) {
	dir, partition := damagedDir(t)
	path := lastSegment(t, partition)
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, _, size, err := protocol.PeekBatch(data)
	if err != nil || len(data) < 3*size {
		t.Fatalf("%d bytes with batches of %d: %v", len(data), size, err)
	}
	clear(data[size+8 : size+12]) // the length of the second batch
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
	m := testManager(t, dir, nil)
	l := m.Get(testPartition)
	if l.LogEndOffset() != 30 {
		t.Errorf("log end offset %d, it was 30", l.LogEndOffset())
	}
	if info := mustAppend(t, l, testBatch(t, 1, 10, 1000)); info.FirstOffset != 30 {
		t.Errorf("appended at %d", info.FirstOffset)
	}
}

// Broken returns the partitions that could not be loaded, and why. They stay offline
// until they are deleted or the broker is restarted; the others are served.
func (m *Manager) Broken() map[protocol.TopicPartition]error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	broken := make(map[protocol.TopicPartition]error, len(m.broken))
	for tp, err := range m.broken {
		broken[tp] = err
	}
	return broken
}
