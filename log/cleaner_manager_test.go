package log

import "testing"

// A log that is set aside, or deleted, leaves its name to another one, of which nothing has been compacted.
func TestCompactionBeginsAnewForALogOfTheSameName(t *testing.T) {
	for name, remove := range map[string]func(*Manager) error{
		"stray":   func(m *Manager) error { return m.MarkStray(testPartition) },
		"deleted": func(m *Manager) error { return m.Delete(testPartition) },
	} {
		cfg := configWith(func(c *Config) { c.SegmentSize, c.Compact, c.MinDirtyRatio = 500, true, 0 })
		m := testManager(t, t.TempDir(), func(o *ManagerOptions) {
			o.Config, o.Cleaner = cfg, &CleanerOptions{DedupeBufferSize: 1 << 16}
		})
		l := testLog(t, m, nil)
		for range 20 {
			mustAppend(t, l, testBatch(t, 1, 100, 1000))
		}
		producersOf(l).SetHighWatermark(l.LogEndOffset())
		if cleaned, err := m.Cleaner().CleanOnce(t.Context()); !cleaned || err != nil {
			t.Fatal(cleaned, err)
		}
		if _, ok := m.Cleaner().Checkpoint(l.DataDir(), testPartition); !ok {
			t.Fatal("there is no checkpoint")
		}
		if err := remove(m); err != nil {
			t.Fatal(err)
		}
		if offset, ok := m.Cleaner().Checkpoint(l.DataDir(), testPartition); ok {
			t.Errorf("%s: the next log counts as compacted up to offset %d", name, offset)
		}
	}
}
