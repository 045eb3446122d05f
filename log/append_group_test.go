package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// groupBatch makes the records of one request: good ones, or records that Append rejects, recognizes as a duplicate or
// rewrites.
func groupBatch(t *testing.T, r *rand.Rand, sequences map[int64]int32, nowMs int64) []byte {
	t.Helper()
	opts := protocol.BatchOptions{}
	count := 1 + r.IntN(3)
	if r.IntN(2) == 0 {
		id := int64(r.IntN(3))
		sequence := sequences[id]
		switch r.IntN(8) {
		case 0: // a gap
			sequence += 7
		case 1: // again, the last one or an older one
			sequence = max(0, sequence-int32(1+r.IntN(3)))
		default:
			sequences[id] += int32(count)
		}
		opts.Producer = &protocol.Producer{ID: id, BaseSequence: sequence}
	}
	if r.IntN(10) == 0 {
		opts.Codec = protocol.CodecLZ4
	}
	records := make([]protocol.Record, count)
	for i := range records {
		records[i] = protocol.Record{Value: make([]byte, r.IntN(300)), Timestamp: nowMs - int64(r.IntN(10_000))}
	}
	b, err := protocol.AppendBatch(nil, opts, records...)
	if err != nil {
		t.Fatal(err)
	}
	switch r.IntN(20) {
	case 0:
		b[len(b)-1] ^= 1 // the checksum is wrong
	case 1:
		b = b[:len(b)-1]
	}
	return b
}

func TestAGroupIsAppendedAsItsPartsAre(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"small segments": func(c *Config) { c.SegmentSize = 4 << 10 },
		"short segments": func(c *Config) { c.SegmentAge = 5 * time.Second },
		"small indexes":  func(c *Config) { c.MaxIndexSize, c.IndexInterval = 100, 0 },
		"often indexed":  func(c *Config) { c.IndexInterval = 500 },
		"rewritten":      func(c *Config) { c.ProducerCodec, c.Compression = false, protocol.CodecGzip },
		"flushed":        func(c *Config) { c.FlushMessages = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			r := rand.New(rand.NewPCG(seed, 1))
			clock := newTestClock()
			var dirs [2]string
			var logs [2]*Log
			for i := range logs {
				dirs[i] = t.TempDir()
				m := testManager(t, dirs[i], func(o *ManagerOptions) { o.Now = clock.Now })
				logs[i] = testLog(t, m, configWith(change))
			}
			sequences := map[int64]int32{}
			for range 200 {
				clock.advance(time.Duration(r.IntN(1000)) * time.Millisecond)
				group := make([]GroupAppend, 1+r.IntN(12))
				for i := range group {
					group[i].Options = AppendOptions{RequestVersion: 9, LeaderEpoch: 3}
					group[i].Records = groupBatch(t, r, sequences, clock.now.UnixMilli())
				}
				var infos []AppendInfo
				var errs []error
				for i := range group {
					info, err := logs[0].Append(append([]byte(nil), group[i].Records...), group[i].Options)
					infos, errs = append(infos, info), append(errs, err)
				}
				logs[1].AppendGroup(group)
				for i := range group {
					if !reflect.DeepEqual(group[i].Info, infos[i]) || fmt.Sprint(group[i].Err) != fmt.Sprint(errs[i]) {
						t.Fatalf("append %d of %d:\n%+v, %v; by itself\n%+v, %v", i, len(group), group[i].Info, group[i].Err, infos[i], errs[i])
					}
				}
				if a, b := logs[0].LogEndOffset(), logs[1].LogEndOffset(); a != b {
					t.Fatalf("log end offsets %d and %d", a, b)
				}
			}
			for i := range logs {
				filesOf(logs[i]).Mu.Lock()
				if err := filesOf(logs[i]).CloseSegmentLocked(filesOf(logs[i]).Segments().Active()); err != nil {
					t.Fatal(err)
				}
				filesOf(logs[i]).Mu.Unlock()
			}
			sameFiles(t, logs[0].Dir(), logs[1].Dir())
		})
	}
}

// sameFiles wants the same files with the same content in two log directories.
func sameFiles(t *testing.T, a, b string) {
	t.Helper()
	var names [2][]string
	for i, dir := range []string{a, b} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			names[i] = append(names[i], e.Name())
		}
	}
	if !reflect.DeepEqual(names[0], names[1]) {
		t.Fatalf("files\n%v and\n%v", names[0], names[1])
	}
	for _, name := range names[0] {
		if name == PartitionMetadataName {
			continue
		}
		x, _ := os.ReadFile(filepath.Join(a, name))
		y, _ := os.ReadFile(filepath.Join(b, name))
		if string(x) != string(y) {
			t.Errorf("%s differs: %d and %d bytes", name, len(x), len(y))
		}
	}
}

// If the write of a group fails, no batch is acknowledged that is not in the log.
func TestAGroupThatCannotBeWrittenIsRejected(t *testing.T) {
	fsys := newFaultyFS()
	m := testManager(t, "/data", func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 1 << 10 }))
	mustAppend(t, l, testBatch(t, 1, 100, 1000))
	end := l.LogEndOffset()
	group := make([]GroupAppend, 5)
	for i := range group {
		group[i] = GroupAppend{Records: testBatch(t, 1, 100, 1000), Options: AppendOptions{RequestVersion: 9}}
	}
	fsys.mu.Lock()
	fsys.failAt, fsys.failIn = fsys.changes+1, "/data"
	fsys.mu.Unlock()
	l.AppendGroup(group)
	for i := range group {
		var storage *StorageError
		if !errors.As(group[i].Err, &storage) {
			t.Errorf("append %d: %v", i, group[i].Err)
		}
	}
	if got := l.LogEndOffset(); got != end {
		t.Errorf("the log ends at %d, it ended at %d", got, end)
	}
}

// After a failed write the producers' state includes batches that are not in the log. The log must be out of service
// before the next request, otherwise a retry on another connection would count as a duplicate.
func TestLogIsOutOfServiceImmediatelyAfterFailedWrite(t *testing.T) {
	fsys := newFaultyFS()
	var l *Log
	failures := 0
	m := testManager(t, "/data", func(o *ManagerOptions) {
		o.FS = fsys
		o.OnDirFailure = func(string, error, int) {
			failures++
			if filesOf(l).Mu.TryLock() {
				filesOf(l).Mu.Unlock()
				t.Error("others may ask before the directory has failed")
			}
		}
	})
	l = testLog(t, m, nil)
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: 1}}, protocol.Record{Value: []byte("v")})
	if err != nil {
		t.Fatal(err)
	}
	fsys.failAt, fsys.failIn = fsys.changes+1, "/data"
	group := []GroupAppend{
		{Records: b, Options: AppendOptions{RequestVersion: 9}},
		{Records: testBatch(t, 1, 100, 1), Options: AppendOptions{RequestVersion: 9}},
	}
	l.AppendGroup(group)
	if !errors.Is(group[0].Err, protocol.ErrKafkaStorageError) || failures != 1 {
		t.Errorf("%v, after %d failures", group[0].Err, failures)
	}
}

func TestGroupReportsWhichOfItsAppendsWereWritten(t *testing.T) {
	fsys := &errorFS{}
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	if _, err := l.BecomeLeader(0); err != nil {
		t.Fatal(err)
	}
	writes := 0
	fsys.set(func(op, name string) error {
		if op != "write" || !strings.HasSuffix(name, segment.LogSuffix) {
			return nil
		}
		writes++
		if writes > 1 {
			return syscall.ENOSPC
		}
		return nil
	})
	producer := protocol.Producer{ID: 1}
	transactional, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: &producer, Transactional: true},
		protocol.Record{Value: []byte("v")})
	if err != nil {
		t.Fatal(err)
	}
	group := []GroupAppend{
		{Records: transactional, Options: AppendOptions{RequestVersion: 9}}, // written by itself
		{Records: testBatch(t, 1, 100, 1), Options: AppendOptions{RequestVersion: 9}},
		{Records: testBatch(t, 1, 100, 1), Options: AppendOptions{RequestVersion: 9}},
	}
	l.AppendGroup(group)
	if group[0].Err != nil || group[1].Err == nil || group[2].Err == nil || l.LogEndOffset() != 1 {
		t.Errorf("%v, %v, %v; the log ends at %d", group[0].Err, group[1].Err, group[2].Err, l.LogEndOffset())
	}
	if private[atomic.Int64](producersOf(l), "firstUnstable").Load() != 0 {
		t.Errorf("the open transaction begins at %d", private[atomic.Int64](producersOf(l), "firstUnstable").Load())
	}
	fsys.set(nil)
	if producers := l.ActiveProducers(); len(producers) != 1 {
		t.Errorf("producers: %+v", producers)
	}
}

// After a failed write the state of producers is loaded again. Until then a transaction that was open must not seem to
// stay open, because the next append can be a long time away, especially on a full disk.
func TestATransactionEndsForReadersAfterAFailedWrite(t *testing.T) {
	fsys := &errorFS{}
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = fsys })
	l := testLog(t, m, nil)
	if _, err := l.BecomeLeader(0); err != nil {
		t.Fatal(err)
	}
	marker := protocol.AppendEndTxnBatch(nil, 1, 0, 1, protocol.EndTxnMarker{Commit: true})
	if _, err := l.Append(transactionalBatch(t, 0, 1, 0), AppendOptions{RequestVersion: 9}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Append(marker, AppendOptions{RequestVersion: 11, Origin: OriginCoordinator}); err != nil {
		t.Fatal(err)
	}
	fsys.set(failsWith(syscall.ENOSPC, "write"))
	group := []GroupAppend{
		{Records: testBatch(t, 1, 100, 1), Options: AppendOptions{RequestVersion: 9}},
		{Records: testBatch(t, 1, 100, 1), Options: AppendOptions{RequestVersion: 9}},
	}
	l.AppendGroup(group)
	if group[0].Err == nil {
		t.Fatal("appended to a full disk")
	}
	l.RaiseHighWatermark(2, 0)
	if l.LastStableOffset() != 2 {
		t.Errorf("last stable offset %d, want 2", l.LastStableOffset())
	}
}

// A producer snapshot for which there is no room leaves no file behind.
func TestSnapshotOnAFullDiskIsLeftOut(t *testing.T) {
	fsys := &errorFS{}
	l := testLog(t, testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = fsys }), nil)
	if _, err := appendAsLeader(l, transactionalBatch(t, 0, 1, 0), AppendOptions{RequestVersion: 9}); err != nil {
		t.Fatal(err)
	}
	fsys.set(failsWith(syscall.ENOSPC, "write"))
	filesOf(l).Mu.Lock()
	err := producersOf(l).TakeSnapshotLocked(producersOf(l).Live)
	filesOf(l).Mu.Unlock()
	fsys.set(nil)
	if err != nil {
		t.Fatal(err)
	}
	if files, _ := filepath.Glob(filepath.Join(l.Dir(), "*.snapshot")); len(files) != 0 {
		t.Errorf("left behind: %v", files)
	}
}
