package log

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"math/bits"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

var everyBit = flag.Bool("damage.every-bit", false, "change each bit of each byte, not only one")

// stoppedDir is a data directory with one log, as a stop has left it.
type stoppedDir struct {
	disk   *crashfs.Disk
	boot   string
	config *Config
}

func (d *stoppedDir) start(t *testing.T, fsys FS) *Manager {
	return testManager(t, "/d", func(o *ManagerOptions) {
		o.FS, o.BootID, o.Config, o.Now = fsys, d.boot, d.config, newTestClock().Now
		// In a smaller map, two keys can fill a part by chance, and one pass would then not compact the whole log.
		o.Cleaner = &CleanerOptions{DedupeBufferSize: 1 << 15, IOBufferSize: 1 << 12}
	})
}

// newStoppedDir fills a log, syncs it with its checkpoints, and stops.
func newStoppedDir(t *testing.T, stop stopKind, config *Config, fill func(*Manager, *Log)) *stoppedDir {
	fsys := newFaultyFS()
	d := &stoppedDir{disk: fsys.disk, boot: "1", config: config}
	m := d.start(t, fsys)
	l := testLog(t, m, nil)
	fill(m, l)
	if stop == cleanStop {
		mustClose(t, m)
		return d
	}
	noError(t, diskOf(l).SyncForCompaction(l.LogEndOffset()))
	m.RunWatermarkCheckpoint()
	m.RunProgress()
	kill(m)
	if stop == powerCutStop {
		d.boot = "2"
	}
	return d
}

// changeEachByte changes one bit of each byte of the files with these suffixes in turn. It starts on each copy, and calls check.
// It reports the first error for each file.
func (d *stoppedDir) changeEachByte(t *testing.T, suffixes []string, check func(m *Manager, l *Log) error) {
	t.Helper()
	changeFile := func(file string) error {
		for pos, b := range contentOf(t, d.disk, file) {
			masks := []byte{1 << (bits.TrailingZeros8(b) % 8)} // lowers a number unless the byte is zero
			if *everyBit {
				masks = []byte{1, 2, 4, 8, 16, 32, 64, 128}
			} else if b >= '0' && b <= '9' {
				masks = []byte{1, 4}
			}
			for _, mask := range masks {
				fsys := faultyOn(d.disk.AfterKill())
				fsys.damage(t, file, func(b []byte) []byte { b[pos] ^= mask; return b })
				noError(t, fsys.SetModTime(file, newTestClock().Now()))
				m := d.start(t, fsys)
				if err := check(m, m.Get(testPartition)); err != nil {
					return fmt.Errorf("byte %d ^ %#x: %w", pos, mask, err)
				}
			}
		}
		return nil
	}
	for _, dir := range []string{"/d", "/d/t-0"} {
		files, err := d.disk.ReadDir(dir)
		noError(t, err)
		for _, f := range files {
			if !slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(f.Name(), s) }) {
				continue
			}
			if err := changeFile(path.Join(dir, f.Name())); err != nil {
				t.Errorf("%s: %v", f.Name(), err)
			}
		}
	}
}

func TestChangedBitInStateFilesLosesNothing(t *testing.T) {
	config := configWith(func(c *Config) { c.SegmentSize, c.IndexInterval, c.RetentionAge = 500, 100, Forever })
	files := []string{"-checkpoint", PartitionMetadataName, checkpoint.CleanShutdownName, datadir.ProgressName,
		segment.IndexSuffix, segment.TimeIndexSuffix, producer.SnapshotSuffix}
	for _, stop := range []stopKind{cleanStop, killStop, powerCutStop} {
		t.Run(string(stop), func(t *testing.T) {
			d := newStoppedDir(t, stop, config, func(m *Manager, l *Log) {
				for i := range int32(8) {
					noError(t, errorOf(appendAsLeader(l, testBatch(t, 3, 5, 1000+int64(i)), AppendOptions{RequestVersion: 9, LeaderEpoch: i / 3 * 2})))
				}
				l.RaiseHighWatermark(21, l.LeaderEpoch())
				noError(t, errorOf(l.DeleteRecordsTo(3)))
				noError(t, m.Cleaner().SetCheckpoint("/d", testPartition, 12))
			})
			d.changeEachByte(t, files, func(m *Manager, l *Log) error {
				if l == nil {
					return fmt.Errorf("the log is offline: %w", m.CheckAbsent(testPartition))
				}
				cleaned, _ := m.Cleaner().Checkpoint("/d", testPartition)
				start, epochs := l.LocalStartOffset(), filesOf(l).Epochs.Load().Entries()
				switch {
				case start > 3 || l.LogEndOffset() != 24 || len(readAll(t, l, 1)) < 21:
					return fmt.Errorf("the log has the offsets %d to %d", start, l.LogEndOffset())
				case l.HighWatermark() > 21 || cleaned > 12:
					return fmt.Errorf("high watermark %d, compacted up to %d", l.HighWatermark(), cleaned)
				case l.EpochForOffset(3) != 0 || !slices.Equal(epochs[1:], []EpochEntry{{Epoch: 2, StartOffset: 9}, {Epoch: 4, StartOffset: 18}}):
					return fmt.Errorf("leader epochs %v", epochs)
				case l.TopicID() != protocol.UUID{1} && !l.MayBeOfAnotherTopic(protocol.UUID{2}):
					return fmt.Errorf("topic id %v", l.TopicID())
				}
				return nil
			})
		})
	}
}

// A higher recovery point, or a checkpoint that seems to be Apache Kafka's, would keep the journal from being used.
func TestChangedBitInRecoveryPointsKeepsTheJournal(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 2, func(o *ManagerOptions) { o.NodeID = 1 })
	for range 3 { // the first round syncs the segments
		for _, l := range logs {
			appendDurably(t, l)
		}
	}
	kill(m)
	fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { return b[:len(b)-1] })
	d := &stoppedDir{disk: fsys.disk, boot: "next", config: DefaultConfig()}
	d.changeEachByte(t, []string{RecoveryPointCheckpointName}, func(_ *Manager, l *Log) error {
		if l.LogEndOffset() != 3 {
			return fmt.Errorf("the log ends at %d", l.LogEndOffset())
		}
		return nil
	})
}

func TestChangedBitDoesNotExpireASegment(t *testing.T) {
	config := configWith(func(c *Config) { c.IndexInterval, c.RetentionAge = 1, time.Hour })
	now := newTestClock().Now()
	for _, stop := range []stopKind{cleanStop, killStop} {
		t.Run(string(stop), func(t *testing.T) {
			d := newStoppedDir(t, stop, config, func(_ *Manager, l *Log) {
				for _, hours := range []time.Duration{5, 4, 0, 3, 2} {
					mustAppend(t, l, testBatch(t, 1, 1, now.Add(-hours*time.Hour).UnixMilli()))
				}
			})
			d.changeEachByte(t, []string{segment.LogSuffix, segment.IndexSuffix, segment.TimeIndexSuffix}, func(_ *Manager, l *Log) error {
				if l == nil || l.LogEndOffset() < 3 {
					return nil // recovery has found the damage
				}
				if n, _ := l.DeleteOldSegments(); n > 0 {
					return fmt.Errorf("retention has deleted %d segments", n)
				}
				return nil
			})
		})
	}
}

func TestChangedBitMakesCompactionDeleteNoValue(t *testing.T) {
	config := configWith(func(c *Config) { c.SegmentSize, c.Compact, c.Delete, c.MinDirtyRatio = 250, true, false, 0 })
	d := newStoppedDir(t, cleanStop, config, func(_ *Manager, l *Log) {
		put := func(producer int64, sequence int32, key, value string) {
			b, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: producer, BaseSequence: sequence}, Transactional: true},
				protocol.Record{Key: []byte(key), Value: []byte(value), Timestamp: 1})
			noError(t, err)
			mustAppend(t, l, b)
		}
		putKey(t, l, "0", []byte("old"))
		putKey(t, l, "0", []byte("<A><A>")) // one half survives the changed bit
		put(2, 0, "1", "<B><B>")
		mustEnd(t, l, 2, true)
		put(2, 1, "0", "aborted")
		put(3, 0, "4", "<C><C>")
		mustEnd(t, l, 3, true)
		mustEnd(t, l, 2, false)
		put(2, 2, "5", "<D><D>")
		mustEnd(t, l, 2, true)
		putKey(t, l, "z", make([]byte, 120))
	})
	compact := func(m *Manager) (stored []byte) {
		m.Cleaner().CleanOnce(t.Context()) // fails if it finds the damage
		for _, s := range filesOf(m.Get(testPartition)).Segments() {
			stored = append(stored, contentOf(t, m.opts.FS, s.Path("/d/t-0", segment.LogSuffix))...)
		}
		return stored
	}
	if stored := compact(d.start(t, faultyOn(d.disk.AfterKill()))); bytes.Contains(stored, []byte("aborted")) {
		t.Fatal("the undamaged log is not compacted")
	}
	d.changeEachByte(t, []string{segment.LogSuffix, segment.TxnIndexSuffix}, func(m *Manager, l *Log) error {
		if l == nil {
			return nil
		}
		stored := compact(m)
		for _, value := range []string{"<A>", "<B>", "<C>", "<D>"} {
			if !bytes.Contains(stored, []byte(value)) {
				return fmt.Errorf("the value %s is gone", value)
			}
		}
		return nil
	})
}

func TestDamagedEpochOfSyncedBatchKeepsTheEpochs(t *testing.T) {
	l := restartDamaged(t, powerCutStop, 1<<20, func(l *Log) {
		for i := range int32(6) {
			noError(t, errorOf(appendAsLeader(l, testBatch(t, 1, 10, 1000), AppendOptions{RequestVersion: 9, LeaderEpoch: i / 2})))
		}
		noError(t, diskOf(l).SyncForCompaction(6))
	}, func(b [][]byte) { binary.BigEndian.PutUint32(b[5][12:], 0) })
	if got := filesOf(l).Epochs.Load().Entries(); len(got) != 3 {
		t.Errorf("the log has the epochs %v", got)
	}
}

// An earlier batch whose offset is too high does not mislead a truncation. One into that batch removes all of it.
func TestTruncationAtDamagedOffsetLeavesNoHole(t *testing.T) {
	l := restartDamaged(t, cleanStop, 1<<20, func(l *Log) {
		for range 10 {
			mustAppend(t, l, testBatch(t, 3, 100, 1000))
		}
	}, func(b [][]byte) { b[2][7] ^= 64 })
	batchSize := l.Size() / 10
	for _, tt := range []struct{ offset, end int64 }{{27, 27}, {8, 6}} {
		noError(t, errorOf(truncateTo(l, tt.offset)))
		if l.LogEndOffset() != tt.end || l.Size() != tt.end/3*batchSize {
			t.Errorf("after a truncation to %d the log ends at %d, and has %d batches", tt.offset, l.LogEndOffset(), l.Size()/batchSize)
		}
	}
}

// If a damaged note ended the file, an earlier note that a truncation has made void would count again.
func TestChangedBitRevivesNoProgressNote(t *testing.T) {
	d := newStoppedDir(t, killStop, DefaultConfig(), func(m *Manager, l *Log) {
		mustAppend(t, l, testBatch(t, 3, 5, 1000))
		m.RunProgress()
		noError(t, errorOf(truncateTo(l, 0)))
		noError(t, errorOf(appendAsLeader(l, testBatch(t, 3, 5, 1000), AppendOptions{RequestVersion: 9, LeaderEpoch: 1})))
	})
	d.changeEachByte(t, []string{datadir.ProgressName}, func(_ *Manager, l *Log) error {
		if l.EpochForOffset(0) != 1 {
			return fmt.Errorf("leader epochs %v", filesOf(l).Epochs.Load().Entries())
		}
		return nil
	})
}
