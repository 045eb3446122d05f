package crashfs

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func content(d *Disk, name string) string {
	f, err := d.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return "missing"
	}
	b := make([]byte, 100)
	n, _ := f.ReadAt(b, 0)
	return string(b[:n])
}

// outcomes returns the contents that a file can have after a power cut.
func outcomes(d *Disk, name string) []string {
	var all []string
	for seed := range uint64(200) {
		all = append(all, content(d.AfterPowerCut(seed), name))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestPowerCutKeepsWhatWasSynced(t *testing.T) {
	for order, unnamed := range map[Order]string{PerDirectory: "[missing one]", PerMount: "[one]"} {
		d := New(order, "/a")
		f, _ := d.OpenFile("/a/f", os.O_CREATE, 0)
		f.WriteAt([]byte("one"), 0)
		f.Sync()
		if got := fmt.Sprint(outcomes(d, "/a/f")); got != unnamed {
			t.Errorf("order %d, before the sync of the directory: %s, want %s", order, got, unnamed)
		}
		d.SyncDir("/a")
		f.WriteAt([]byte("two"), 3)
		if got := fmt.Sprint(outcomes(d.AfterKill(), "/a/f"), d.Unsynced(), content(d.Synced(), "/a/f")); got != "[one onetwo] [write /a/f]one" {
			t.Errorf("order %d, after another write: %s", order, got)
		}
	}
}

func TestCopiesAreIndependent(t *testing.T) {
	d := New(PerDirectory)
	f, _ := d.OpenFile("/f", os.O_CREATE, 0)
	f.WriteAt([]byte("a"), 0)
	copied := d.AfterKill()
	g, _ := copied.OpenFile("/f", 0, 0)
	f.WriteAt([]byte("b"), 1)
	g.WriteAt([]byte("c"), 1)
	f.WriteAt([]byte("x"), 0)
	if got := content(d, "/f") + " " + content(copied, "/f"); got != "xb ac" {
		t.Errorf("the two files have %q", got)
	}
}

func TestFailedSyncDropsPages(t *testing.T) {
	d, fails := New(PerMount), true
	f, _ := WithFaults(d, func(op Op) error {
		if op.Kind == Sync && fails {
			return Midway(syscall.EIO)
		}
		return nil
	}).OpenFile("/f", os.O_CREATE, 0)
	f.WriteAt([]byte("one"), 0)
	if f.Sync() == nil {
		t.Fatal("the sync has succeeded")
	}
	fails = false
	d.SyncAll("/")
	if cached, synced := content(d, "/f"), content(d.Synced(), "/f"); cached != "one" || synced != "" {
		t.Errorf("the page cache has %q and the disk %q", cached, synced)
	}
}

// preallocated returns a disk with the synced file /f, whose sectors are full of dots.
func preallocated(order Order, sectors int) (*Disk, File) {
	d := New(order)
	f, _ := d.OpenFile("/f", os.O_CREATE, 0)
	writeSectors(f, 0, strings.Repeat(".", sectors))
	d.SyncAll("/")
	return d, f
}

// writeSectors fills one sector with each letter, in one write.
func writeSectors(f File, first int64, letters string) {
	var data []byte
	for i := range letters {
		data = append(data, strings.Repeat(letters[i:i+1], sectorSize)...)
	}
	f.WriteAt(data, first*sectorSize)
}

// sectorOutcomes returns what power cuts leave of /f, with a letter for each sector.
func sectorOutcomes(t *testing.T, d *Disk) []string {
	var all []string
	for seed := range uint64(1000) {
		f, _ := d.AfterPowerCut(seed).OpenFile("/f", os.O_RDONLY, 0)
		info, _ := f.Stat()
		data, letters := make([]byte, info.Size()), ""
		f.ReadAt(data, 0)
		for sector := range slices.Chunk(data, sectorSize) {
			if bytes.Count(sector, sector[:1]) != sectorSize {
				t.Fatalf("seed %d tears a sector: %q", seed, sector)
			}
			letters += string(sector[:1])
		}
		all = append(all, letters)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestPowerCutKeepsAnySectorsOfOverwrites(t *testing.T) {
	for _, order := range []Order{PerDirectory, PerMount} {
		d, f := preallocated(order, 4)
		writeSectors(f, 0, "ab")
		writeSectors(f, 2, "cd")
		if got := sectorOutcomes(t, d); len(got) != 16 {
			t.Errorf("order %d: four sectors have only the outcomes %q", order, got)
		}
	}
}

func TestPowerCutKeepsLargeWriteBehindMissingOne(t *testing.T) {
	const sectors = 32
	d, f := preallocated(PerMount, 2*sectors)
	writeSectors(f, 0, strings.Repeat("a", sectors))
	writeSectors(f, sectors, strings.Repeat("b", sectors))
	if want := strings.Repeat(".", sectors) + strings.Repeat("b", sectors); !slices.Contains(sectorOutcomes(t, d), want) {
		t.Errorf("no power cut leaves %s", want)
	}
}

// While the sync of one handle is under way, a second handle writes. The sync covers neither that write nor one that began before the
// sync and ends after it.
func TestSyncCoversOnlyWritesThatEndedBeforeIt(t *testing.T) {
	d, _ := preallocated(PerMount, 3)
	during := map[Kind]func(){}
	fsys := WithFaults(d, func(op Op) error {
		if do := during[op.Kind]; do != nil {
			delete(during, op.Kind)
			do()
		}
		return nil
	})
	first, _ := fsys.OpenFile("/f", os.O_RDWR, 0)
	second, _ := fsys.OpenFile("/f", os.O_RDWR, 0)
	writeSectors(second, 0, "a")
	during[Write] = func() { first.Sync() }
	during[Sync] = func() { writeSectors(second, 2, "c") }
	writeSectors(second, 1, "b")
	if got := fmt.Sprint(sectorOutcomes(t, d)); got != "[a.. a.c ab. abc]" {
		t.Errorf("after one sync: %s", got)
	}

	during[Sync] = func() { // a later sync ends first
		writeSectors(second, 0, "x")
		second.Sync()
	}
	first.Sync()
	if got := fmt.Sprint(sectorOutcomes(t, d)); got != "[xbc]" {
		t.Errorf("after two syncs at once: %s", got)
	}
}

func TestOverwritesDoNotCopyTheFile(t *testing.T) {
	const sectors = 2048
	_, f := preallocated(PerMount, sectors)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range int64(100) {
		writeSectors(f, i, "a")
		f.Sync()
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > sectors*sectorSize {
		t.Errorf("100 writes of a sector allocate %d bytes", allocated)
	}
}

func TestUnreadablePageLastsUntilItIsWrittenWhole(t *testing.T) {
	d := New(PerMount, "/a")
	f, _ := d.OpenFile("/a/f", os.O_CREATE, 0)
	b := make([]byte, 3*pageSize)
	f.WriteAt(b, 0)
	d.MakeUnreadable("/a/f", pageSize+600, 512)
	d.SyncAll("/")
	f, _ = d.AfterKill().AfterPowerCut(1).OpenFile("/a/f", os.O_RDWR, 0)
	if _, err := f.WriteAt(b[:512], pageSize); err == nil || f.Truncate(pageSize+1) == nil {
		t.Error("a part of the page was changed")
	}
	if n, err := f.ReadAt(b, 0); n != pageSize || err == nil {
		t.Errorf("the read returns %d, %v", n, err)
	}
	f.WriteAt(b[:pageSize], pageSize)
	if _, err := f.ReadAt(b, 0); err != nil {
		t.Error(err)
	}
}
