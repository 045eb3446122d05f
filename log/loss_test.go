package log

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// newLosses returns the damage of the test's log, if this start has found that log short.
func newLosses(m *Manager) (losses []OffsetRange) {
	if l := m.Get(testPartition); l.IsShort() {
		for _, d := range l.Damage() {
			losses = append(losses, OffsetRange{From: d.From, To: d.To})
		}
	}
	return losses
}

func TestStartFindsRemovedSegments(t *testing.T) {
	for removed := range int64(3) {
		dir := t.TempDir()
		m := testManager(t, dir, nil)
		l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 1500 }))
		for range 3 { // one segment each
			mustAppend(t, l, testBatch(t, 1, 1000, 1))
		}
		if err := m.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(filepath.Join(l.Dir(), fmt.Sprintf("%020d.log", removed))); err != nil {
			t.Fatal(err)
		}
		if got := newLosses(testManager(t, dir, nil)); !slices.Equal(got, []OffsetRange{{From: removed, To: removed + 1}}) {
			t.Errorf("segment %d is removed, and the losses are %v", removed, got)
		}
	}
}

func TestStartFindsOldestSegmentsRemovedWithTheirIndexes(t *testing.T) {
	dir := t.TempDir()
	m := testManager(t, dir, nil)
	l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 1500 }))
	for range 3 { // one segment each
		mustAppend(t, l, testBatch(t, 1, 1000, 1))
	}
	for start, want := range [][]OffsetRange{{{From: 0, To: 2}}, nil} {
		if err := m.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		files, _ := filepath.Glob(filepath.Join(l.Dir(), "*0[01].*"))
		for _, file := range files {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		}
		m = testManager(t, dir, nil)
		if got := newLosses(m); !slices.Equal(got, want) {
			t.Errorf("start %d finds the losses %v, want %v", start+1, got, want)
		}
	}
}
