package log

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// renameFS calls a function before each rename.
type renameFS struct {
	OS
	before func(from, to string)
}

func (f *renameFS) Rename(from, to string) error {
	if f.before != nil {
		f.before(from, to)
	}
	return f.OS.Rename(from, to)
}

// TestACompactedSegmentForgetsTheIndexOfItsPredecessor reads the new segment before the new index file has replaced
// the old one.
func TestACompactedSegmentForgetsTheIndexOfItsPredecessor(t *testing.T) {
	fsys := &renameFS{}
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS, o.Cleaner = fsys, &CleanerOptions{} })
	l := testLog(t, m, configWith(func(c *Config) {
		c.SegmentSize, c.IndexInterval, c.Compact, c.Delete, c.MinDirtyRatio = 20000, 0, true, false, 0
	}))
	for i := range 200 { // every other record is replaced later, so positions change
		key := []byte("again")
		if i%2 == 0 {
			key = fmt.Append(nil, "once", i)
		}
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1}, protocol.Record{Timestamp: 1000, Key: key, Value: make([]byte, 300+i)})
		if err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, b)
	}
	fsys.before = func(from, to string) {
		if strings.HasSuffix(to, segment.IndexSuffix+segment.ReplacedSuffix) && filepath.Base(from) == segment.FileName(0, segment.IndexSuffix) {
			data, err := l.ReadLocal(1, 1, UpToLogEnd, true)
			if err != nil {
				t.Error(err)
			}
			data.Region.Release()
		}
	}
	if cleaned, err := m.Cleaner().CleanOnce(t.Context()); !cleaned || err != nil {
		t.Fatalf("compacted: %v, %v", cleaned, err)
	}
	s := filesOf(l).Segments()[0]
	if end, err := filesOf(l).EndOfSegment(s); err != nil || end > filesOf(l).Segments()[1].BaseOffset {
		t.Errorf("the first segment ends at %d, %v", end, err)
	}
}
