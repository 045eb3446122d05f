package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// compactedTopic steps the brokers of a testCluster by hand. Each batch has its own segment and its own fetch, and the leader is
// alone in the ISR.
type compactedTopic struct {
	*testCluster
	disk      *crashfs.Disk
	now       time.Time
	isForeign bool // the brokers do not report their compaction
	requests  int  // calls of DescribeCompaction
}

type compactionConnection struct {
	*testConnection
	topic *compactedTopic
}

func (c compactionConnection) DescribeCompaction(ctx context.Context, r metadata.CompactionRequest) ([]metadata.ReplicaCompaction, error) {
	c.topic.requests++
	if c.topic.isForeign {
		return nil, errors.ErrUnsupported
	}
	return c.testConnection.DescribeCompaction(ctx, r)
}

func newCompactedTopic(t *testing.T, replicas ...int32) *compactedTopic {
	c := &compactedTopic{testCluster: &testCluster{t: t, rand: rand.New(rand.NewPCG(1, 1))}, now: time.UnixMilli(1_700_000_000_000)}
	c.disk = crashfs.New(crashfs.PerDirectory)
	for id := int32(1); id <= 3; id++ {
		c.dirs[id] = fmt.Sprint("/data-", id)
		c.open(id)
		t.Cleanup(func() { c.close(id) })
	}
	c.assign(replicas...)
	return c
}

func (c *compactedTopic) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *compactedTopic) open(id int32) {
	now := func() time.Time { return c.now }
	logs, err := log.OpenManager(context.Background(), log.ManagerOptions{
		Dirs: []string{filepath.Join(c.dirs[id], "a"), filepath.Join(c.dirs[id], "b")}, NodeID: id, NoBackground: true, Now: now,
		FS: c.disk, Cleaner: &log.CleanerOptions{DedupeBufferSize: 32 << 10, IOBufferSize: 16 << 10},
	})
	c.must(err)
	c.alive[id] = true
	c.brokers[id] = &testBroker{logs: logs, manager: NewManager(Options{
		BrokerID: id, Logs: logs, NoBackground: true, Now: now, FetchPartitionMaxBytes: 1, FetchMaxWait: time.Microsecond,
		IsEligible: func(int32, int64) bool { return false },
		Connect: func(_ context.Context, to int32) (LeaderConnection, error) {
			return compactionConnection{testConnection: &testConnection{cluster: c.testCluster, from: id, to: to}, topic: c}, nil
		},
	})}
	c.apply()
}

func (c *compactedTopic) close(id int32) {
	if c.alive[id] {
		c.alive[id] = false
		c.brokers[id].manager.Close()
		c.must(c.brokers[id].logs.Close(context.Background()))
	}
}

// assign begins a leader epoch in which the first replica leads.
func (c *compactedTopic) assign(replicas ...int32) {
	c.state.Replicas, c.state.Leader = replicas, replicas[0]
	c.state.LeaderEpoch++
	c.setISR(replicas[0])
}

func (c *compactedTopic) setISR(isr ...int32) {
	c.state.ISR = isr
	c.state.PartitionEpoch++
	c.apply()
}

func (c *compactedTopic) apply() {
	config := log.DefaultConfig()
	config.Compact, config.Delete, config.SegmentSize, config.MinDirtyRatio, config.DeleteRetention = true, false, 120, 0, time.Hour
	for _, id := range c.state.Replicas {
		if c.alive[id] {
			command := c.commandFor(id)
			command.Replicas = c.state.Replicas
			errs := c.brokers[id].manager.Apply([]Command{command}, func(string) TopicSettings { return TopicSettings{Log: config, MinInSyncReplicas: 1} })
			c.must(errors.Join(errs...))
		}
	}
}

func (c *compactedTopic) logOf(id int32) *log.Log { return c.brokers[id].logs.Get(testTopic) }

// write appends one batch for each word: key=value, key= for a tombstone, txn:key=value, commit or abort.
func (c *compactedTopic) write(words string) {
	for word := range strings.FieldsSeq(words) {
		opts := log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9, Origin: log.OriginCoordinator}
		batch := protocol.AppendEndTxnBatch(nil, 7, 0, c.now.UnixMilli(), protocol.EndTxnMarker{Commit: word == "commit"})
		if key, value, isRecord := strings.Cut(word, "="); isRecord {
			header := protocol.BatchOptions{LeaderEpoch: -1}
			if key, header.Transactional = strings.CutPrefix(key, "txn:"); header.Transactional {
				header.Producer = &protocol.Producer{ID: 7}
			}
			record := protocol.Record{Timestamp: c.now.UnixMilli(), Key: []byte(key)}
			if value != "" {
				record.Value = []byte(value)
			}
			var err error
			batch, err = protocol.AppendBatch(nil, header, record)
			c.must(err)
		}
		_, err := c.partitionOf(c.state.Leader).Append(batch, 1, opts)
		c.must(err)
	}
}

// fetchUntil runs the fetchers of a broker until the condition holds.
func (c *compactedTopic) fetchUntil(id int32, isDone func(*log.Log) bool) {
	c.t.Helper()
	m := c.brokers[id].manager
	for step := range 500 {
		if isDone(c.logOf(id)) {
			return
		}
		sources := m.Sources()
		source := sources[step%len(sources)]
		if r, _, _ := m.NextFetch(source); r != nil {
			response, err := m.fetcherOf(source).send(c.t.Context(), r)
			m.HandleFetchResponse(source, response, err)
		}
	}
	c.t.Fatalf("broker %d stays at offset %d", id, c.logOf(id).LogEndOffset())
}

func hasRecords(l *log.Log) bool { return !isEmpty(l) }

func (c *compactedTopic) catchUp(id int32) {
	c.t.Helper()
	c.fetchUntil(id, func(l *log.Log) bool { return l.HighWatermark() == c.logOf(c.state.Leader).LogEndOffset() })
}

// compact lets delete.retention.ms pass, and runs the cleaners of the brokers.
func (c *compactedTopic) compact(ids ...int32) {
	c.now = c.now.Add(2 * time.Hour)
	for _, id := range ids {
		c.must(c.brokers[id].logs.RunCompaction(c.t.Context()))
	}
}

// expire writes and compacts on the brokers for so long that only a replica can keep an earlier tombstone or marker.
func (c *compactedTopic) expire(ids ...int32) {
	for range 3 {
		c.write("busy=1")
		for _, id := range ids {
			c.catchUp(id)
		}
		c.compact(ids...)
	}
}

// expect compares a log with words as for write, but without txn: and the key busy, and with "marker" for each marker.
func (c *compactedTopic) expect(id int32, want string) {
	c.t.Helper()
	l := c.logOf(id)
	var words []string
	for rest := allBytes(c.t, l); len(rest) > 0; {
		h, err := protocol.ParseRecordBatch(rest)
		c.must(err)
		records, err := protocol.ReadRecords(rest[:h.Size()])
		c.must(err)
		for _, r := range records {
			if h.IsControl() {
				words = append(words, "marker")
			} else if string(r.Key) != "busy" {
				words = append(words, string(r.Key)+"="+string(r.Value))
			}
		}
		rest = rest[h.Size():]
	}
	if got := strings.Join(words, " "); got != want || l.LastStableOffset() != l.LogEndOffset() {
		c.t.Fatalf("broker %d has %q, want %q; stable up to %d of %d", id, got, want, l.LastStableOffset(), l.LogEndOffset())
	}
}

func (c *compactedTopic) expectHeld(id int32, want map[int32]int64) {
	c.t.Helper()
	if got := c.brokers[id].logs.Cleaner().HeldRecords(); !maps.Equal(got, want) {
		c.t.Fatalf("broker %d holds %v, want %v", id, got, want)
	}
}

func (c *compactedTopic) expectStale(id int32, want int) {
	c.t.Helper()
	onDisk, err := c.disk.ReadDir(filepath.Join(c.dirs[id], "a"))
	c.must(err)
	onDisk = slices.DeleteFunc(onDisk, func(e fs.DirEntry) bool { return !strings.Contains(e.Name(), "stale") })
	if listed := c.brokers[id].logs.StaleLogs(); len(listed) != want || len(onDisk) != want {
		c.t.Fatalf("broker %d lists %v and has %v, want %d stale logs", id, listed, onDisk, want)
	}
}

func TestTombstonesAndMarkersStayUntilEveryReplicaHasCompacted(t *testing.T) {
	c := newCompactedTopic(t, 1, 2, 3)
	c.write("erased=1 txn:aborted=1 other=1")
	c.catchUp(3)
	c.close(3)
	c.write("erased= abort txn:other=2 commit")
	c.expire(1, 2)
	for _, id := range []int32{1, 2} {
		c.expect(id, "erased= marker other=2 marker")
		c.expectHeld(id, map[int32]int64{3: 2})
	}

	c.open(3)
	c.catchUp(3)
	c.expire(1, 2)
	c.expect(1, "erased= marker other=2 marker") // broker 3 has them, and still has what they cancel

	c.compact(3, 1, 2) // without new records
	for _, id := range []int32{1, 2} {
		c.expect(id, "other=2 marker")
		c.expectHeld(id, nil)
	}
	c.expire(3)
	c.expect(3, "other=2 marker")
	c.expectStale(3, 0)
}

func TestCompactionAsksOnlyForExpiredRecords(t *testing.T) {
	c := newCompactedTopic(t, 1, 2)
	c.write("a=1 a=2")
	c.catchUp(2)
	c.requests = 0
	c.expire(1, 2)
	c.assign(2, 1)
	c.expire(1, 2)
	if c.requests != 0 {
		t.Errorf("%d requests without a tombstone", c.requests)
	}
	c.write("a= b= c=")
	c.expire(1, 2)
	if c.requests != 2 {
		t.Errorf("%d requests, want one of each replica", c.requests)
	}
}

func TestHeldTombstonesAreReleasedInPart(t *testing.T) {
	c := newCompactedTopic(t, 1, 2)
	c.write("a=1 a= x=1")
	c.catchUp(2)
	c.close(2)
	c.write("b=1 b=")
	c.expire(1)
	c.open(2)
	c.compact(2, 1)
	c.expect(1, "x=1 b=")
	c.expectHeld(1, map[int32]int64{2: 1})
}

func TestQuietReplicaCompactsForAnotherThatHoldsTombstones(t *testing.T) {
	c := newCompactedTopic(t, 1, 2)
	config := *c.logOf(2).Config()
	config.MinDirtyRatio = 1
	c.logOf(2).SetConfig(&config)
	c.write("a=1 a=")
	c.expire(1, 2)
	c.compact(1, 2)
	c.compact(1)
	c.expect(1, "")
}

func TestHoldsShareOneRequestToEachBroker(t *testing.T) {
	const partitions = 5
	c := newCompactedTopic(t, 1, 2, 3)
	m, settings := c.brokers[1].manager, TopicSettings{Log: c.logOf(1).Config(), MinInSyncReplicas: 1}
	for n := range int32(partitions) {
		command := c.commandFor(1)
		command.Partition = n
		c.must(errors.Join(m.Apply([]Command{command}, func(string) TopicSettings { return settings })...))
	}
	for range 3 {
		for p := range m.All() {
			tombstone := protocol.Record{Timestamp: c.now.UnixMilli(), Key: []byte(c.now.String())}
			batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1}, tombstone)
			c.must(err)
			_, err = p.Append(batch, 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9})
			c.must(err)
		}
		c.compact(1)
	}
	c.expectHeld(1, map[int32]int64{2: partitions})
	c.requests = 0
	c.compact(1)
	if c.requests != 2 {
		t.Errorf("%d requests for %d holds, want one to each other broker", c.requests, partitions)
	}
}

func TestTombstonesStayForForeignReplicaOutsideISR(t *testing.T) {
	c := newCompactedTopic(t, 1, 2)
	c.isForeign = true
	c.write("a=1 a=")
	c.expire(1)
	c.expect(1, "a=")
	c.setISR(1, 2)
	c.compact(1)
	c.expect(1, "")
}

func TestNewReplicaContinuesAfterLeaderChangeAndRestart(t *testing.T) {
	c := newCompactedTopic(t, 1, 2)
	c.write("kept=1 txn:moved=1 commit txn:last=1 commit erased=1 erased=")
	c.expire(1, 2)
	c.write("moved=2")
	c.expire(2) // only broker 2 removes the first transaction
	c.expect(2, "kept=1 last=1 marker moved=2")

	c.assign(1, 2, 3)
	c.fetchUntil(3, func(l *log.Log) bool { return l.LogEndOffset() == 2 })
	c.close(3)
	c.assign(2, 1, 3)
	c.open(3)
	c.catchUp(3)
	c.expect(3, "kept=1 last=1 marker moved=2")
	c.expectStale(3, 0)
}

// missTombstone leaves broker 3 with a value whose tombstone was removed while the broker was offline and not assigned.
func missTombstone(t *testing.T) *compactedTopic {
	c := newCompactedTopic(t, 1, 3)
	c.write("kept=1 erased=1 txn:aborted=1")
	c.catchUp(3)
	c.close(3)
	c.assign(1)
	c.write("erased= abort txn:other=1 commit")
	c.expire(1)
	return c
}

func TestReplicaThatMissedTombstonesCopiesAgain(t *testing.T) {
	restartWith := func(change func(checkpoint string) string) func(*compactedTopic) {
		return func(c *compactedTopic) {
			path := filepath.Join(c.logOf(1).DataDir(), log.RecoveryPointCheckpointName)
			c.close(1)
			f, err := c.disk.OpenFile(path, os.O_RDWR, 0)
			c.must(err)
			b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
			c.must(err)
			c.must(f.Truncate(0))
			_, err = f.WriteAt([]byte(change(string(b))), 0)
			c.must(err)
			c.must(f.Close())
			c.open(1)
		}
	}
	restart := restartWith(strings.Clone)
	for name, prepare := range map[string]func(*compactedTopic){
		"foreign leader":     func(c *compactedTopic) { c.isForeign = true },
		"restarted leader":   restart,
		"lost checkpoint":    restartWith(func(string) string { return "" }),
		"damaged checkpoint": restartWith(func(s string) string { return strings.Replace(s, "removed", "remowed", 1) }),
		"leader that is a copy": func(c *compactedTopic) {
			c.assign(1, 2)
			c.catchUp(2)
			c.assign(2)
		},
		"moved leader": func(c *compactedTopic) {
			logs := c.brokers[1].logs
			future, err := logs.CreateFuture(testTopic, filepath.Join(c.dirs[1], "b"))
			c.must(err)
			future.SetConfig(log.DefaultConfig())
			_, err = future.AppendAsFollower(allBytes(c.t, c.logOf(1)), future.LeaderEpoch())
			c.must(err)
			_, err = logs.SwapFuture(testTopic, func(*log.Log) {})
			c.must(err)
			restart(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := missTombstone(t)
			prepare(c)
			c.assign(c.state.Leader, 3)
			c.open(3)
			_, err := c.brokers[3].logs.CreateFuture(testTopic, filepath.Join(c.dirs[3], "b"))
			c.must(err)
			c.fetchUntil(3, isEmpty)
			if c.brokers[3].logs.Future(testTopic) != nil {
				t.Error("the move of the old log goes on")
			}
			c.fetchUntil(3, hasRecords)
			c.close(3)
			c.open(3)
			c.catchUp(3)
			c.expect(3, "kept=1 other=1 marker")
			c.brokers[3].manager.RunTick()
			c.expectStale(3, 1)

			c.setISR(c.state.Leader, 3)
			c.must(c.logOf(3).Flush())
			c.brokers[3].manager.RunTick()
			c.expectStale(3, 0)
			if saved := c.brokers[3].logs.SavedTails(); len(saved) > 0 {
				t.Errorf("the old log is saved in %v", saved)
			}
		})
	}
}

func TestElectionDuringRecopyRestoresOldLog(t *testing.T) {
	for variant := range 16 {
		isForeign, restarts, losesWatermark, longerCopies := variant&1 != 0, variant&2 != 0, variant&4 != 0, variant/8
		t.Run(fmt.Sprintf("foreign=%v,restarts=%v,losesWatermark=%v,longerCopies=%d", isForeign, restarts, losesWatermark, longerCopies), func(t *testing.T) {
			c := newCompactedTopic(t, 1, 3)
			c.write("a=0 a=1 b=0 b=1 erased=1")
			c.expire(3)
			c.write("txn:open=1")
			c.catchUp(3)
			oldEnd := c.logOf(3).LogEndOffset()
			c.close(3)
			if losesWatermark {
				c.must(c.disk.Remove(filepath.Join(c.dirs[3], "a", "replication-offset-checkpoint")))
			}
			c.assign(1)
			c.write("erased= abort x=1 y=1 z=1 a=2 b=2")
			c.expire(1)
			c.isForeign = isForeign
			c.assign(1, 3)
			c.open(3)
			c.fetchUntil(3, isEmpty)
			if longerCopies > 0 {
				c.fetchUntil(3, func(l *log.Log) bool { return l.LogEndOffset() > oldEnd })
			}
			if restarts {
				c.close(3)
				c.open(3)
			}
			c.setISR(1, 3) // an ISR that is out of date proves nothing
			c.brokers[3].manager.RunTick()
			c.assign(3)
			if l := c.logOf(3); l.LastStableOffset() != l.LogEndOffset()-1 {
				t.Errorf("stable up to %d of %d with an open transaction", l.LastStableOffset(), l.LogEndOffset())
			}
			c.write("commit")
			for range 2 {
				c.brokers[3].manager.RunTick()
				c.expect(3, "a=1 b=1 erased=1 open=1 marker")
				c.expectStale(3, 0)
				c.expectSaved(3, longerCopies)
				c.close(3)
				c.open(3)
			}
		})
	}
}

func (c *compactedTopic) expectSaved(id int32, want int) {
	c.t.Helper()
	if saved := c.brokers[id].logs.SavedTails(); len(saved) != want {
		c.t.Fatalf("broker %d has saved %v, want %d logs", id, saved, want)
	}
}

func TestElectionLateInRecopySavesOldLogUnlessCaughtUp(t *testing.T) {
	for missing, want := range []string{"kept=1 other=1 marker last=1", "kept=1 other=1 marker"} {
		c := missTombstone(t)
		c.write("last=1")
		c.assign(1, 3)
		c.open(3)
		c.fetchUntil(3, func(l *log.Log) bool { return l.LogEndOffset() == c.logOf(1).LogEndOffset()-int64(missing) })
		c.close(3)
		c.assign(3)
		c.open(3)
		c.brokers[3].manager.RunTick()
		c.expect(3, want)
		c.expectStale(3, 0)
		c.expectSaved(3, missing)
	}
}

func TestOnlyOriginalLogAndLongestAttemptStay(t *testing.T) {
	c := newCompactedTopic(t, 1)
	c.write("a=1 b=1 b=2 c=1 d=1 e=1 f=1")
	c.expire(1)
	c.close(1)
	c.must(c.disk.Remove(filepath.Join(c.dirs[1], "a", log.RecoveryPointCheckpointName)))
	c.open(1)
	for attempt := range 4 {
		c.assign(1, 3)
		c.fetchUntil(3, isEmpty)
		c.fetchUntil(3, func(l *log.Log) bool { return l.LogEndOffset() >= int64(3+attempt) })
		c.expectStale(3, min(attempt, 2))
	}
}

func TestCompleteCopyFromForeignLeaderIsNoFailedAttempt(t *testing.T) {
	c := newCompactedTopic(t, 1, 3)
	c.isForeign = true
	c.write("a=1")
	c.catchUp(3)
	c.expire(1)
	c.fetchUntil(3, isEmpty)
	if c.partitionOf(3).checkedSource.Load().isLastAttempt {
		t.Error("the second copy would not be repeated")
	}
}

func TestAbortedBatchBelowLogStartNeedsNoIndexEntry(t *testing.T) {
	c := newCompactedTopic(t, 1)
	config := *c.logOf(1).Config()
	config.SegmentSize = 600
	c.logOf(1).SetConfig(&config)
	c.write("txn:a=1 x=1 txn:b=1 y=1 abort")
	_, err := c.logOf(1).RaiseLocalStartOffset(1)
	c.must(err)
	c.write("p=1 q=1 r=1 s=1 t=1 u=1")
	path := filepath.Join(c.logOf(1).Dir(), "00000000000000000000.txnindex")
	c.close(1)
	f, err := c.disk.OpenFile(path, os.O_RDWR, 0)
	c.must(err)
	_, err = f.WriteAt([]byte{2}, 17) // the first offset of the entry, as Apache Kafka rebuilds it
	c.must(err)
	c.must(f.Close())
	c.open(1)
	c.expire(1)
}

func TestStaleLogIsDeletedWithItsPartition(t *testing.T) {
	c := missTombstone(t)
	c.assign(1, 3)
	c.open(3)
	c.fetchUntil(3, isEmpty)
	c.must(c.brokers[3].logs.Delete(testTopic))
	c.expectStale(3, 0)
}

func TestSlowCopyFromForeignLeaderIsRepeatedOnce(t *testing.T) {
	c := newCompactedTopic(t, 1, 3)
	c.isForeign = true
	c.brokers[1].logs.LimitRemovals(func(_ context.Context, _ []log.RemovalQuery) []log.RemovalLimit {
		return []log.RemovalLimit{{Offset: c.logOf(1).LogEndOffset()}}
	})
	c.write("erased=1 kept=1")
	c.fetchUntil(3, hasRecords)
	c.write("erased=")
	c.expire(1)
	c.fetchUntil(3, func(l *log.Log) bool {
		c.now = c.now.Add(2 * time.Hour)
		return l.LogEndOffset() == c.logOf(1).LogEndOffset()
	})
	c.expect(3, "kept=1")
}

func TestFollowerKeepsOnlyRecordsThatCannotMissTheirEnd(t *testing.T) {
	for name, tt := range map[string]struct {
		state      copyState
		keep       int64
		mustRecopy bool
	}{
		"empty":                  {state: copyState{start: 5, end: 5, firstOpenTxn: -1, removedBelow: 9}, keep: 5},
		"beyond all removals":    {state: copyState{end: 9, firstOpenTxn: 3, removedBelow: 9}, keep: 9},
		"before a removal":       {state: copyState{end: 8, cleanBelow: 8, firstOpenTxn: -1, removedBelow: 9}, mustRecopy: true},
		"copy of a clean log":    {state: copyState{end: 4, cleanBelow: 9, firstOpenTxn: -1, removedBelow: 9}, keep: 4},
		"inside a transaction":   {state: copyState{end: 4, cleanBelow: 9, firstOpenTxn: 2, removedBelow: 9}, keep: 2},
		"transaction from below": {state: copyState{start: 3, end: 4, cleanBelow: 9, firstOpenTxn: 2, removedBelow: 9}, keep: 3, mustRecopy: true},
	} {
		if keep, mustRecopy := tt.state.keepBelow(); keep != tt.keep || mustRecopy != tt.mustRecopy {
			t.Errorf("%s: got %d and %v", name, keep, mustRecopy)
		}
	}
}

func TestGapsAreFoundBetweenAndInsideBatches(t *testing.T) {
	batch := func(offsets ...int64) []byte {
		var builder protocol.BatchBuilder
		builder.Reset(nil, protocol.BatchOptions{BaseOffset: offsets[0]})
		for _, offset := range offsets {
			if err := builder.AppendAt(offset, 1, nil, nil, nil); err != nil {
				t.Fatal(err)
			}
		}
		b, err := builder.Finish()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for want, batches := range map[int64][]byte{
		-1: slices.Concat(batch(4, 5), batch(6), batch(9)[:30]),
		7:  slices.Concat(batch(6), batch(7)),
		8:  batch(5, 7),
		10: slices.Concat(batch(5), batch(9)),
	} {
		if got := endOfLastGap(batches, 5); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}
