package raftstore

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore/internal/storage"
	"github.com/barnabas-broker/barnabas/protocol"
)

var testDirectory = protocol.UUID{1, 2, 3, 4, 5, 6, 7, 8, 9}

func testOptions(tb testing.TB, dir string) Options {
	return Options{Dir: dir, NodeID: 1, DirectoryID: testDirectory}
}

func open(tb testing.TB, opts Options) *Store {
	tb.Helper()
	s, err := Open(context.Background(), opts)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { s.Close() })
	return s
}

func register(tb testing.TB, s *Store) int64 {
	tb.Helper()
	epoch, err := s.RegisterBroker(context.Background(), metadata.BrokerRegistration{ID: s.opts.NodeID, Incarnation: protocol.NewUUID(),
		LogDirs: []protocol.UUID{testDirectory}, PreviousEpoch: -1})
	if err != nil {
		tb.Fatal(err)
	}
	return epoch
}

func create(tb testing.TB, s *Store, name string, partitions int32) metadata.CreateTopicResult {
	tb.Helper()
	out, err := s.CreateTopics(context.Background(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: name, Partitions: partitions, ReplicationFactor: -1}}})
	if err != nil || out[0].Err != nil {
		tb.Fatal(err, out)
	}
	return out[0]
}

func TestRestartKeepsEverything(t *testing.T) {
	dir := t.TempDir()
	s := open(t, testOptions(t, dir))
	clusterID := s.Image().ClusterID()
	if _, err := protocol.ParseUUID(clusterID); err != nil {
		t.Errorf("cluster id %q: %v", clusterID, err)
	}
	register(t, s)
	id := create(t, s, "orders", 3).ID
	controllerEpoch := s.Image().ControllerEpoch()
	version := s.Image().Version()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, testOptions(t, dir))
	m := s.Image()
	if m.ClusterID() != clusterID || m.Topic("orders") == nil || m.Topic("orders").ID != id || len(m.TopicByID(id).Partitions) != 3 ||
		m.ControllerEpoch() != controllerEpoch+1 || m.Version() <= version || m.ControllerID() != 1 {
		t.Errorf("after the restart: cluster %s, %d topics, controller epoch %d, version %d", m.ClusterID(), m.TopicCount(), m.ControllerEpoch(), m.Version())
	}
}

func TestSnapshotTakesThePlaceOfTheLog(t *testing.T) {
	dir := t.TempDir()
	s := open(t, testOptions(t, dir))
	register(t, s)
	for i := range 300 {
		create(t, s, fmt.Sprintf("topic-%d", i), 2)
	}
	if err := s.Raft().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	create(t, s, "after", 1)
	s.Close()
	s = open(t, testOptions(t, dir))
	if m := s.Image(); m.TopicCount() != 301 || m.PartitionCount() != 601 || m.Topic("after") == nil || m.Topic("topic-7") == nil {
		t.Errorf("%d topics, %d partitions after the restart", m.TopicCount(), m.PartitionCount())
	}
}

func TestForeignDirectoryIsRejected(t *testing.T) {
	dir := t.TempDir()
	opts := testOptions(t, dir)
	opts.ClusterID = "aaaaaaaaaaaaaaaaaaaaaA"
	open(t, opts).Close()
	for _, change := range []func(*Options){
		func(o *Options) { o.NodeID = 2 },
		func(o *Options) { o.ClusterID = "bbbbbbbbbbbbbbbbbbbbbA" },
	} {
		other := opts
		change(&other)
		s, err := Open(context.Background(), other)
		if err == nil {
			s.Close()
			t.Error("opened")
		} else if !strings.Contains(err.Error(), "belongs to") {
			t.Error(err)
		}
	}
	open(t, opts)
}

// The store keeps its own name, whatever becomes of the directories beside it.
func TestTheStoreKnowsItsDirectoryID(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	open(t, opts).Close()
	other := opts
	other.DirectoryID = protocol.NewUUID()
	s := open(t, other)
	if q := s.Quorum(); len(q.Voters) != 1 || q.Voters[0].DirectoryID != testDirectory || q.Voters[0].LogEndOffset < 0 {
		t.Errorf("%+v", q)
	}
}

func TestTwoStoresCannotHaveOneDirectory(t *testing.T) {
	dir := t.TempDir()
	open(t, testOptions(t, dir))
	if s, err := Open(context.Background(), testOptions(t, dir)); err == nil {
		s.Close()
		t.Error("opened twice")
	}
}

func TestCorruptStoreIsAnErrorNotAPanic(t *testing.T) {
	dir := t.TempDir()
	s := open(t, testOptions(t, dir))
	register(t, s)
	for i := range 20 {
		create(t, s, fmt.Sprintf("topic-%d", i), 1)
	}
	if err := s.Raft().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	s.Close()
	states, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
	if len(states) == 0 {
		t.Fatal("no snapshot")
	}
	for _, name := range states {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 0x40
		if err := os.WriteFile(name, b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if s, err := Open(context.Background(), testOptions(t, dir)); err == nil {
		s.Close()
		t.Error("a corrupt snapshot was opened")
	} else {
		t.Log(err)
	}
	for _, name := range []string{"meta.0", "meta.1"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("nonsense"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if s, err := Open(context.Background(), testOptions(t, dir)); err == nil {
		s.Close()
		t.Error("a corrupt log was opened")
	} else {
		t.Log(err)
	}
}

func TestCloseLeavesNoGoroutine(t *testing.T) {
	before := runtime.NumGoroutine()
	for range 3 {
		s := open(t, testOptions(t, t.TempDir()))
		register(t, s)
		s.Close()
		if _, err := s.CreateTopics(context.Background(), metadata.CreateTopics{}); err != metadata.ErrClosed {
			t.Errorf("command after Close: %v", err)
		}
	}
	err := testkit.Poll(t.Context(), "the goroutines to exit", func() bool { return runtime.NumGoroutine() <= before })
	if err == nil {
		return
	}
	buf := make([]byte, 1<<16)
	t.Errorf("%d goroutines, %d before\n%s", runtime.NumGoroutine(), before, buf[:runtime.Stack(buf, true)])
}

func TestConcurrentCommandsShareEntries(t *testing.T) {
	s := open(t, testOptions(t, t.TempDir()))
	register(t, s)
	first := s.Image().Version()
	var wg sync.WaitGroup
	for i := range 200 {
		wg.Go(func() {
			name := fmt.Sprintf("topic-%d", i)
			id := create(t, s, name, 1).ID
			if topic := s.Image().Topic(name); topic == nil || topic.ID != id || topic.Partitions[0].Leader != 1 {
				t.Errorf("%s is not visible on the node that created it", name)
			}
		})
	}
	wg.Wait()
	if m := s.Image(); m.TopicCount() != 200 {
		t.Errorf("%d topics", m.TopicCount())
	} else {
		t.Logf("200 concurrent commands in %d entries", m.Version()-first)
	}
}

func BenchmarkOpen(b *testing.B) {
	b.Run("empty", func(b *testing.B) {
		for b.Loop() {
			dir := b.TempDir()
			s := open(b, testOptions(b, dir))
			b.StopTimer()
			s.Close()
			b.StartTimer()
		}
	})
	for _, topics := range []int{0, 10_000} {
		b.Run(fmt.Sprintf("restart/topics=%d", topics), func(b *testing.B) {
			dir := b.TempDir()
			s := open(b, testOptions(b, dir))
			register(b, s)
			var wg sync.WaitGroup
			for w := range 64 {
				wg.Go(func() {
					for i := w; i < topics; i += 64 {
						create(b, s, fmt.Sprintf("topic-%d", i), 1)
					}
				})
			}
			wg.Wait()
			s.Close()
			for b.Loop() {
				s := open(b, testOptions(b, dir))
				b.StopTimer()
				s.Close()
				b.StartTimer()
			}
		})
	}
}

func BenchmarkCreateTopics(b *testing.B) {
	b.Run("one", func(b *testing.B) {
		s := open(b, testOptions(b, b.TempDir()))
		register(b, s)
		i := 0
		for b.Loop() {
			i++
			create(b, s, fmt.Sprintf("topic-%d", i), 1)
		}
	})
	b.Run("partitions=10000", func(b *testing.B) {
		s := open(b, testOptions(b, b.TempDir()))
		register(b, s)
		i := 0
		for b.Loop() {
			i++
			create(b, s, fmt.Sprintf("topic-%d", i), 10_000)
		}
	})
	b.Run("topics=10000", func(b *testing.B) {
		for b.Loop() {
			b.StopTimer()
			s := open(b, testOptions(b, b.TempDir()))
			register(b, s)
			cmd := metadata.CreateTopics{}
			for i := range 10_000 {
				cmd.Topics = append(cmd.Topics, metadata.NewTopic{Name: fmt.Sprintf("topic-%d", i), Partitions: 1, ReplicationFactor: -1})
			}
			b.StartTimer()
			if _, err := s.CreateTopics(context.Background(), cmd); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// raft.BootstrapCluster writes the term before the first entry: a kill in between left a store
// whose start waited for ever.
func TestAKillWhileTheStoreIsMade(t *testing.T) {
	for term, works := range map[uint64]bool{1: true, 7: false} {
		dir := t.TempDir()
		files, err := storage.Open(log.OS{}, dir, defaultSegmentBytes)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(files.SetUint64(currentTermKey, term), files.Close()); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		s, err := Open(ctx, testOptions(t, dir))
		if err == nil {
			register(t, s)
			create(t, s, "t", 1)
			s.Close()
			s = open(t, testOptions(t, dir))
			if s.Image().Topic("t") == nil {
				t.Error("a topic is forgotten")
			}
		}
		if (err == nil) != works || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("term %d: %v", term, err)
		}
	}
}

// A segment that is missing, or whose beginning is zeroed, must not be taken for one that a crash kept from being written.
func TestALogThatHasBecomeShorterIsRejected(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing": os.Remove,
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"zeroed": func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			defer f.Close()
			_, err = f.WriteAt(make([]byte, 4096), 0)
			return err
		},
	} {
		dir := t.TempDir()
		s := open(t, testOptions(t, dir))
		register(t, s)
		create(t, s, "kept", 1)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		segments, err := filepath.Glob(filepath.Join(dir, "*.log"))
		if err != nil || len(segments) != 1 {
			t.Fatal(segments, err)
		}
		if err := damage(segments[0]); err != nil {
			t.Fatal(err)
		}
		s, err = Open(context.Background(), testOptions(t, dir))
		if err == nil {
			if s.Image().Topic("kept") == nil {
				t.Errorf("%s: a store that has forgotten a topic is opened", name)
			}
			s.Close()
		} else if !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A damaged last entry stops the start also after a kill. A recovery goes on without it, and keeps the segment.
func TestDamagedEntriesAfterAKillAreNotTakenForTornOnes(t *testing.T) {
	dir := t.TempDir()
	s := open(t, testOptions(t, dir))
	register(t, s)
	create(t, s, "kept", 1)
	create(t, s, "newest", 1)
	killed, damaged := t.TempDir(), t.TempDir() // what a kill leaves, twice
	if err := errors.Join(os.CopyFS(killed, os.DirFS(dir)), os.CopyFS(damaged, os.DirFS(dir)), s.Close()); err != nil {
		t.Fatal(err)
	}
	s = open(t, testOptions(t, killed))
	if s.Image().Topic("newest") == nil {
		t.Error("a kill took a topic")
	}
	segments, err := filepath.Glob(filepath.Join(damaged, "*.log"))
	if err != nil || len(segments) != 1 {
		t.Fatal(segments, err)
	}
	content, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.LastIndex(content, []byte("newest"))
	if at < 0 {
		t.Fatal("the log does not name the topic")
	}

	content[at]++
	if err := os.WriteFile(segments[0], content, 0o644); err != nil {
		t.Fatal(err)
	}
	if s, err := Open(context.Background(), testOptions(t, damaged)); err == nil {
		s.Close()
		t.Error("a store that has forgotten a topic is opened")
	} else if !strings.Contains(err.Error(), "cluster recover") {
		t.Error(err)
	}
	stopped, err := OpenStopped(damaged)
	if err != nil {
		t.Fatal(err)
	}
	saved, err := stopped.Recover()
	if err := errors.Join(err, stopped.Close()); err != nil {
		t.Fatal(err)
	}
	if kept, _ := os.ReadFile(filepath.Join(saved, filepath.Base(segments[0]))); !bytes.Equal(kept, content) || stopped.LostEntries != 1 {
		t.Errorf("%d entries are lost, and %d bytes of the segment are kept", stopped.LostEntries, len(kept))
	}
	s = open(t, testOptions(t, damaged))
	if s.Image().Topic("kept") == nil || s.Image().Topic("newest") != nil {
		t.Error("not what was left of the log")
	}
}

// A store of an earlier version has 0 for a directory that is not known, as this one writes it, and the reserved ids of Apache Kafka as they were
// taken over. That version took Apache's 1, not assigned yet, for a directory that is lost.
func TestStoredDirectoriesKeepTheirMeaning(t *testing.T) {
	// Broker 1 with directory 01…, topic t, and its partitions in 01…, in 02…, which is lost, in 0, in Apache's 1 and in Apache's 2.
	text := "03002802020000000000000000000000000000000000000001010000000000000000000000000000000000" +
		"060012017409000000000000000000000000000000" + "0800da01090000000000000000000000000000000005"
	for _, dir := range []string{"01000000000000000000000000000000", "02000000000000000000000000000000",
		"00000000000000000000000000000000", "00000000000000000000000000000001", "00000000000000000000000000000002"} {
		text += "1402020402" + dir + "03000000000000000000000000000000" + "010201"
	}
	stored, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	opts := testOptions(t, t.TempDir())
	opts.Initial = func() (records []metadata.Record, err error) {
		for rest := stored; len(rest) > 0 && err == nil; {
			var r metadata.Record
			r, rest, err = metadata.ParseRecord(rest)
			records = append(records, r)
		}
		return records, err
	}
	for range 2 {
		s := open(t, opts)
		if _, err := s.RegisterBroker(t.Context(),
			metadata.BrokerRegistration{ID: 1, Incarnation: protocol.NewUUID(), LogDirs: []protocol.UUID{{1}}, PreviousEpoch: -1}); err != nil {
			t.Fatal(err)
		}
		for i, p := range s.Image().Topic("t").Partitions {
			if isOnline := i != 1 && i != 4; (p.Leader == 1) != isOnline {
				t.Errorf("partition %d: %+v", i, p)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Passwords are in the files.
func TestOnlyTheOwnerReadsTheStore(t *testing.T) {
	for name, mode := range map[string]os.FileMode{"new": 0, "copied": 0o755} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "log", DirName)
			if mode != 0 {
				if err := os.MkdirAll(dir, mode); err != nil {
					t.Fatal(err)
				}
			}
			s, err := Open(t.Context(), Options{Dir: dir, NodeID: 1, DirectoryID: protocol.NewUUID()})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
				t.Errorf("%v, %v", info.Mode(), err)
			}
		})
	}
}
