package platform_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// Every function returns a result, or errors.ErrUnsupported.
func TestPlatformFunctions(t *testing.T) {
	dir := t.TempDir()
	if total, usable, err := platform.DiskSpace(dir); err != nil || usable > total || total <= 0 {
		t.Errorf("disk space: %d of %d, %v", usable, total, err)
	}
	if current, most, err := platform.OpenFileLimit(); (err == nil && (current == 0 || current > most)) || (err != nil && !errors.Is(err, errors.ErrUnsupported)) {
		t.Errorf("open files: %d of %d, %v", current, most, err)
	}
	if memory, err := platform.Memory(); (err == nil && memory < 1<<20) || (err != nil && !errors.Is(err, errors.ErrUnsupported)) {
		t.Errorf("memory: %d, %v", memory, err)
	}
	if used, err := platform.ProcessorTime(); err != nil || used < 0 {
		t.Errorf("CPU time: %v, %v", used, err)
	}
	if !platform.Writable(dir) || platform.Writable(filepath.Join(dir, "missing")) {
		t.Error("a directory that is there is not writable, or a missing one is")
	}
	f, err := os.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(platform.SyncData(f), f.Close(), platform.SyncDir(dir)); err != nil {
		t.Error(err)
	}
	if err := platform.SyncData(f); err == nil {
		t.Error("a closed file was synced")
	}
}
