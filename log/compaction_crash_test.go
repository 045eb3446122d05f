package log

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// compactionCrash writes keys to a compacted log and knows what must be found in it.
type compactionCrash struct {
	t      *testing.T
	r      *rand.Rand
	fs     *faultyFS
	clock  *testClock
	latest map[string]string // value of each key; "" is a tombstone
	last   map[int64][]byte  // last batch of each producer, as sent
	seq    map[int64]int32   // next sequence of each producer
	end    int64
	label  string // names the history that failed
}

func (c *compactionCrash) open(boot string) (*Manager, *Log) {
	ps := &ProducerStateConfig{}
	ps.ExpirationMs.Store(1 << 50)
	m, err := OpenManager(context.Background(), ManagerOptions{
		Dirs: []string{"/data"}, FS: c.fs, NoBackground: true, BootID: boot, MaxOpenSegments: 3, RecoveryThreads: 1, Now: c.clock.Now, ProducerState: ps,
		Cleaner: &CleanerOptions{DedupeBufferSize: 1 << 16, FS: c.fs, Now: c.clock.Now},
		Config: configWith(func(k *Config) {
			k.Compact, k.Delete, k.SegmentSize, k.IndexInterval, k.FileDeleteDelay, k.MinDirtyRatio, k.DeleteRetention = true, false, 1200, 100, 0, 0, time.Second
		}),
	})
	if err != nil {
		c.t.Fatalf("%s: open: %v", c.label, err)
	}
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, "")
	if err != nil {
		c.t.Fatalf("%s: create: %v", c.label, err)
	}
	return m, l
}

func (c *compactionCrash) write(l *Log, n int) {
	for range n {
		id := int64(c.r.IntN(4))
		records := make([]protocol.Record, 1+c.r.IntN(3))
		for i := range records {
			k, v := fmt.Sprintf("k%d", c.r.IntN(12)), fmt.Sprintf("v%d-%d", l.LogEndOffset(), i)
			records[i] = protocol.Record{Timestamp: c.clock.now.UnixMilli(), Key: []byte(k), Value: []byte(v)}
			if c.r.IntN(5) == 0 {
				records[i].Value, v = nil, ""
			}
			c.latest[k] = v
		}
		p := protocol.Producer{ID: id, Epoch: 0, BaseSequence: c.seq[id]}
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: &p}, records...)
		if err != nil {
			c.t.Fatal(err)
		}
		c.last[id] = bytes.Clone(b)
		c.seq[id] += int32(len(records))
		if info := mustAppend(c.t, l, b); info.Duplicate {
			c.t.Fatalf("%s: new batch taken for a duplicate", c.label)
		}
		c.end = l.LogEndOffset()
	}
}

func (c *compactionCrash) check(l *Log, when string) {
	if l.LogEndOffset() != c.end {
		c.t.Fatalf("%s: %s: log ends at %d, not %d", c.label, when, l.LogEndOffset(), c.end)
	}
	got := map[string]string{}
	lastOffset := int64(-1)
	for next := l.LocalStartOffset(); next < l.LogEndOffset(); {
		data, err := l.ReadLocal(next, 1<<20, UpToLogEnd, true)
		if err != nil {
			c.t.Fatalf("%s: %s: read at %d: %v", c.label, when, next, err)
		}
		b, err := data.Region.AppendStored(nil)
		data.Region.Release()
		if err != nil {
			c.t.Fatalf("%s: %s: read at %d: %v", c.label, when, next, err)
		}
		for len(b) > 0 {
			h, err := protocol.ParseRecordBatch(b)
			if err == nil {
				err = protocol.CheckBatchCRC(b[:h.Size()])
			}
			if err != nil {
				c.t.Fatalf("%s: %s: at %d: %v", c.label, when, next, err)
			}
			if h.BaseOffset <= lastOffset {
				c.t.Fatalf("%s: %s: batch at %d after offset %d", c.label, when, h.BaseOffset, lastOffset)
			}
			lastOffset = h.LastOffset()
			if h.RecordCount > 0 {
				records, err := protocol.ReadRecords(b[:h.Size()])
				if err != nil {
					c.t.Fatal(err)
				}
				for _, r := range records {
					got[string(r.Key)] = string(r.Value)
				}
			}
			b = b[h.Size():]
		}
		if data.NextOffset <= next {
			c.t.Fatalf("%s: %s: stuck at %d", c.label, when, next)
		}
		next = data.NextOffset
	}
	for k, v := range c.latest {
		if got[k] != v {
			c.t.Fatalf("%s: %s: key %s is %q, want %q", c.label, when, k, got[k], v)
		}
	}
	for id, b := range c.last {
		info, err := appendAsLeader(l, bytes.Clone(b), AppendOptions{RequestVersion: 9})
		if err != nil || !info.Duplicate {
			c.t.Fatalf("%s: %s: retry of producer %d's last batch: duplicate %v, %v", c.label, when, id, info.Duplicate, err)
		}
	}
}

// TestCompactionIsKilledAtEveryDiskOperation ends the process, or the machine's power, at each
// change that a compaction makes on the disk. No key may lose its newest value, and no producer
// its last batch.
func TestCompactionIsKilledAtEveryDiskOperation(t *testing.T) {
	seeds := uint64(2)
	if testing.Short() {
		seeds = 1
	}
	for _, power := range []bool{false, true} {
		for seed := range seeds {
			for n := 1; compactionKilledAt(t, seed, n, power); n++ {
			}
		}
	}
}

func newCompactionCrash(t *testing.T, seed uint64, label string) *compactionCrash {
	return &compactionCrash{t: t, r: rand.New(rand.NewPCG(seed, 7)), fs: newFaultyFS(), clock: newTestClock(), latest: map[string]string{},
		last: map[int64][]byte{}, seq: map[int64]int32{}, label: label}
}

// openHalfCompacted makes a log of which one half is compacted and all is on the disk.
func (c *compactionCrash) openHalfCompacted() (*Manager, *Log) {
	m, l := c.open("boot-1")
	c.write(l, 40)
	c.compact(m)
	c.write(l, 40)
	if err := l.Flush(); err != nil {
		c.t.Fatal(err)
	}
	m.RunCheckpoint()
	m.RunWatermarkCheckpoint()
	m.RunUrgent()
	m.RunProgress()
	return m, l
}

// compactionKilledAt reports whether the compaction made as many as n changes.
func compactionKilledAt(t *testing.T, seed uint64, n int, power bool) bool {
	c := newCompactionCrash(t, seed, fmt.Sprintf("seed %d, change %d, power cut %v", seed, n, power))
	m, _ := c.openHalfCompacted()
	c.fs.dieAfter(n)
	m.Cleaner().CleanOnce(t.Context())
	m.RunDeletions()
	m.RunUrgent()
	m.RunProgress()
	died := c.fs.revive()
	kill(m)
	if !died {
		return false
	}
	boot := "boot-1"
	if power {
		boot, c.fs = "boot-2", c.fs.cutPower(c.r)
	}
	m, l := c.open(boot)
	producersOf(l).SetHighWatermark(l.LogEndOffset())
	c.check(l, "after the crash")
	c.write(l, 10)
	for range 3 {
		c.compact(m)
	}
	c.check(l, "after another compaction")
	kill(m)
	return true
}

func (c *compactionCrash) compact(m *Manager) {
	if _, err := m.Cleaner().CleanOnce(c.t.Context()); err != nil {
		c.t.Fatalf("%s: compaction: %v", c.label, err)
	}
	c.clock.advance(10 * time.Second)
}
