package log

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// compactingManager opens a manager whose logs are compacted and have one batch in each segment.
func compactingManager(t *testing.T, dir string, fsys FS, clock *testClock) *Manager {
	return testManager(t, dir, func(o *ManagerOptions) {
		o.FS, o.Now, o.Cleaner = fsys, clock.Now, &CleanerOptions{DedupeBufferSize: 1 << 16}
		o.Config = configWith(func(c *Config) {
			c.SegmentSize, c.Compact, c.Delete, c.MinDirtyRatio, c.DeleteRetention = 100, true, false, 0, time.Hour
		})
	})
}

func putKey(t *testing.T, l *Log, key string, value []byte) {
	t.Helper()
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Key: []byte(key), Value: value, Timestamp: 1})
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, b)
}

// A start takes a .swap file for incomplete if there is a .cleaned file with a lower offset. So a .cleaned file of an
// earlier pass must be gone before segments are replaced.
func TestLeftoverOfFailedCompactionCostsNoSegment(t *testing.T) {
	dir, fsys, clock := t.TempDir(), &errorFS{}, newTestClock()
	m := compactingManager(t, dir, fsys, clock)
	l := testLog(t, m, nil)
	for i := range 4 {
		putKey(t, l, fmt.Sprint(i), []byte("v"))
	}
	full := false
	fsys.set(func(op, name string) error {
		if full = full || (op == "write" && strings.HasSuffix(name, segment.CleanedSuffix)); full && op != "open" {
			return syscall.ENOSPC // file systems that copy on write need room to remove a file
		}
		return nil
	})
	if _, err := m.Cleaner().CleanOnce(t.Context()); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	fsys.set(func(op, name string) error {
		if op == "rename" && strings.HasSuffix(name, segment.SwapSuffix) {
			return syscall.EIO // leaves what a kill at this point does
		}
		return nil
	})
	_, err := l.DeleteRecordsTo(1)
	if err == nil {
		_, err = l.DeleteOldSegments()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Cleaner().CleanOnce(t.Context()); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	kill(m)
	wantRange(t, readAll(t, compactingManager(t, dir, OS{}, clock).Get(testPartition), 1000), 1, 4)
}

// Compaction looks for no keys below its checkpoint, but lets tombstones expire there. So the checkpoint must never
// cover records that were appended after it was written.
func TestDeletedKeyStaysDeletedAfterCheckpointWasNotLowered(t *testing.T) {
	shorten := map[string]func(*Manager, *Log){
		"deletion":   func(m *Manager, _ *Log) { m.Delete(testPartition) },
		"truncation": func(_ *Manager, l *Log) { truncateTo(l, 0) },
	}
	for name, shorten := range shorten {
		for _, killed := range []bool{true, false} { // before the checkpoint is written; or the disk is full at that time
			dir, fsys, clock := t.TempDir(), &errorFS{}, newTestClock()
			m := compactingManager(t, dir, fsys, clock)
			l := testLog(t, m, nil)
			restart := func() {
				kill(m)
				m = compactingManager(t, dir, fsys, clock)
				l = testLog(t, m, nil)
			}
			clean := func() {
				if _, err := m.Cleaner().CleanOnce(t.Context()); err != nil {
					t.Fatal(err)
				}
				clock.advance(2 * time.Hour)
			}
			for range 3 {
				putKey(t, l, "other", []byte("v"))
			}
			clean()
			fsys.set(func(_, name string) error {
				if strings.Contains(name, CleanerOffsetCheckpointName) {
					return syscall.ENOSPC
				}
				return nil
			})
			shorten(m, l)
			fsys.set(nil)
			if killed {
				restart()
			}
			m.RunUrgent()
			l = testLog(t, m, nil)
			putKey(t, l, "deleted", []byte("v"))
			putKey(t, l, "deleted", nil)
			restart()
			for range 3 {
				putKey(t, l, "other", []byte("v"))
				clean()
			}
			err := l.EachBatch(0, func(batch []byte) error {
				records, err := protocol.ReadRecords(batch)
				for _, r := range records {
					if string(r.Key) == "deleted" && r.Value != nil {
						t.Errorf("%s, killed %v: offset %d has a value of the deleted key", name, killed, r.Offset)
					}
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}
