package crashfs

import (
	"fmt"
	"os"
	"slices"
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
