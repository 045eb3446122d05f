package log

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// syncedNumbers is how many records are on the disk before one of diskOperations.
const syncedNumbers = 30

// diskOperations change a log that has syncedNumbers records, on the disk.
var diskOperations = []struct {
	name string
	do   func(m *Manager, l *Log) error
	kept int64 // records below were neither deleted nor cut off
	from int64 // records from here on too
}{
	{"rolls", func(m *Manager, l *Log) error {
		for range 10 {
			if _, err := appendNumber(l); err != nil {
				return err
			}
		}
		m.RunRolledFlush()
		return nil
	}, syncedNumbers, 0},
	{"retention", func(m *Manager, l *Log) error {
		_, err := l.DeleteOldSegments()
		m.RunDeletions()
		m.RunStartCheckpoint()
		return err
	}, syncedNumbers, 25},
	{"DeleteRecords", func(m *Manager, l *Log) error {
		_, err := l.DeleteRecordsTo(12)
		if err == nil {
			_, err = l.DeleteOldSegments()
		}
		m.RunStartCheckpoint()
		m.RunDeletions()
		return err
	}, syncedNumbers, 25},
	{"truncation", func(m *Manager, l *Log) error {
		if _, err := truncateTo(l, 11); err != nil {
			return err
		}
		m.RunUrgent()
		m.RunProgress()
		m.RunCheckpoint()
		return l.Flush()
	}, 11, 0},
	{"a move between directories", func(m *Manager, l *Log) error {
		future, err := m.CreateFuture(testPartition, "/b")
		for err == nil && future.LogEndOffset() < l.LogEndOffset() {
			var data FetchData
			var b []byte
			if data, err = l.ReadLocal(future.LogEndOffset(), 500, UpToLogEnd, true); err == nil {
				b, err = data.Region.AppendStored(nil)
				data.Region.Release()
			}
			if err == nil {
				_, err = future.AppendAsFollower(b, future.LeaderEpoch())
			}
		}
		if err != nil {
			return err
		}
		if _, err = m.SwapFuture(testPartition, func(*Log) {}); err == nil {
			m.RunDeletions()
			m.RunUrgent()
			m.RunProgress()
		}
		return err
	}, syncedNumbers, 0},
}

// TestOperationsAreKilledAtEveryDiskOperation ends the process, or the machine's power, at each
// change that an operation on a log makes on the disk. The next start must serve the partition
// with all records that were synced and neither deleted nor cut off.
func TestOperationsAreKilledAtEveryDiskOperation(t *testing.T) {
	for _, tt := range diskOperations {
		for _, power := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, power cut %v", tt.name, power), func(t *testing.T) {
				for n, died := 1, true; died; n++ {
					fsys, clock := newFaultyFS(), newTestClock()
					m, l := numberedLog(t, fsys, clock)
					fsys.dieAfter(n)
					err := tt.do(m, l)
					if died = fsys.revive(); !died && err != nil {
						t.Fatal(err)
					}
					kill(m)
					boot := "boot-1"
					if power {
						boot, fsys = "boot-2", fsys.cutPower(rand.New(rand.NewPCG(uint64(n), 3)))
					}
					m = openNumbered(t, fsys, clock, boot)
					if l = m.Get(testPartition); l == nil {
						t.Fatalf("killed at change %d: the partition is not served: %v", n, m.Broken())
					}
					if err := checkNumbers(l, tt.from, tt.kept); err != nil {
						t.Fatalf("killed at change %d: log %d..%d in %s: %v", n, l.LocalStartOffset(), l.LogEndOffset(), l.Dir(), err)
					}
					end := l.LogEndOffset()
					if info, err := appendNumber(l); err != nil || info.FirstOffset != end {
						t.Fatalf("killed at change %d: the next append: %+v, %v", n, info, err)
					}
					kill(m)
				}
			})
		}
	}
}

func openNumbered(t *testing.T, fsys FS, clock *testClock, boot string) *Manager {
	return testManager(t, "", func(o *ManagerOptions) {
		o.Dirs, o.FS, o.BootID, o.Now = []string{"/a", "/b"}, fsys, boot, clock.Now
		o.Config = configWith(func(c *Config) {
			c.SegmentSize, c.IndexInterval, c.RetentionSize, c.RetentionAge, c.FileDeleteDelay = 600, 100, 1000, -1, 0
		})
	})
}

// numberedLog makes the log that diskOperations change.
func numberedLog(t *testing.T, fsys FS, clock *testClock) (*Manager, *Log) {
	m := openNumbered(t, fsys, clock, "boot-1")
	l, err := m.Create(testPartition, protocol.UUID{1}, nil, "/a")
	if err != nil {
		t.Fatal(err)
	}
	for range syncedNumbers {
		if _, err := appendNumber(l); err != nil {
			t.Fatal(err)
		}
	}
	producersOf(l).SetHighWatermark(syncedNumbers)
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	m.RunCheckpoint()
	m.RunWatermarkCheckpoint()
	m.RunUrgent()
	m.RunProgress()
	clock.advance(time.Minute)
	return m, l
}

// appendNumber appends a record whose value is its offset.
func appendNumber(l *Log) (AppendInfo, error) {
	value := strconv.FormatInt(l.LogEndOffset(), 10) + " and so on, so that there is something to write"
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1}, protocol.Record{Timestamp: 1, Value: []byte(value)})
	if err != nil {
		return AppendInfo{}, err
	}
	return appendAsLeader(l, b, AppendOptions{RequestVersion: 9})
}

// checkNumbers reads the log, in which every record's value is its offset. The records from
// one offset up to another must be there, as far as the log does not begin later.
func checkNumbers(l *Log, from, to int64) error {
	if start := l.LocalStartOffset(); (from > 0 && start > from) || (from == 0 && start > 0) {
		return fmt.Errorf("the log begins at %d", start)
	}
	if end := l.LogEndOffset(); end < to {
		return fmt.Errorf("the log ends before %d", to)
	}
	next := l.LocalStartOffset()
	for next < l.LogEndOffset() {
		data, err := l.ReadLocal(next, 1<<20, UpToLogEnd, true)
		if err != nil {
			return fmt.Errorf("read at %d: %w", next, err)
		}
		b, err := data.Region.AppendStored(nil)
		data.Region.Release()
		if err != nil {
			return err
		}
		for len(b) > 0 {
			if err := protocol.CheckCRC(b[:min(len(b), sizeOfBatch(b))]); err != nil {
				return fmt.Errorf("at %d: %w", next, err)
			}
			records, err := protocol.ReadRecords(b)
			if err != nil {
				return err
			}
			for _, r := range records {
				var value int64
				fmt.Sscan(string(r.Value), &value)
				if value != r.Offset || r.Offset > next {
					return fmt.Errorf("at offset %d is the record %.20q, wanted offset %d", r.Offset, r.Value, next)
				}
				next = r.Offset + 1
			}
			b = b[sizeOfBatch(b):]
		}
	}
	return nil
}

func sizeOfBatch(b []byte) int {
	_, _, size, err := protocol.PeekBatch(b)
	if err != nil {
		return len(b)
	}
	return size
}
