package index

import (
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Lookups find the same entries in memory, in the file behind the tail, and in a complete file.
func TestSparseLookup(t *testing.T) {
	const count = 3 * MaxLastEntries
	entry := func(slot int) Entry { return Entry{Key: int64(10 * (slot + 1)), Value: uint32(100 * (slot + 1))} }
	for _, size := range []int{OffsetEntrySize, TimeEntrySize} {
		path := filepath.Join(t.TempDir(), "index")
		x := EmptySparse(vfs.OS{}, path, size)
		for slot := range count {
			x.Append(entry(slot))
		}
		if err := x.Write(); err != nil {
			t.Fatal(err)
		}
		var cache Cache
		inFile := func(target int64, byValue bool) (Entry, int, error) {
			return cache.Lookup(vfs.OS{}, func() string { return path }, size, target, byValue)
		}
		for name, lookup := range map[string]func(int64, bool) (Entry, int, error){"active": x.Lookup, "complete": inFile} {
			for want := -1; want < count; want++ {
				for byValue, target := range map[bool]int64{false: entry(want).Key + 9, true: int64(entry(want).Value)} {
					if e, slot, err := lookup(target, byValue); err != nil || slot != want || e != entry(want) {
						t.Fatalf("%s, entries of %d bytes, target %d: %v in slot %d, %v; want slot %d", name, size, target, e, slot, err, want)
					}
				}
			}
			if n := testing.AllocsPerRun(10, func() { lookup(50, false) }); n != 0 {
				t.Errorf("%s: a cached lookup makes %v allocations", name, n)
			}
		}
		if err := x.Truncate(5); err != nil {
			t.Fatal(err)
		}
		if e, n, err := LastEntry(vfs.OS{}, path, size); err != nil || n != 5 || e != entry(4) {
			t.Errorf("the truncated file has %d entries up to %v, %v", n, e, err)
		}
	}
}
