package log

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// indexCallsFS counts how often index files are opened or removed.
type indexCallsFS struct {
	OS
	calls atomic.Int64
}

func (f *indexCallsFS) count(name string) {
	if strings.HasSuffix(name, segment.IndexSuffix) || strings.HasSuffix(name, segment.TimeIndexSuffix) {
		f.calls.Add(1)
	}
}

func (f *indexCallsFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f.count(name)
	return f.OS.OpenFile(name, flag, perm)
}

func (f *indexCallsFS) Remove(name string) error {
	f.count(name)
	return f.OS.Remove(name)
}

// The first append removes leftover index files only if the log has not created its directory itself, and reads none.
func TestFirstAppendLooksForIndexesOnlyInAnOldDirectory(t *testing.T) {
	for dirExists, want := range map[bool]int64{false: 0, true: 2} {
		dir, fsys := t.TempDir(), new(indexCallsFS)
		m, err := OpenManager(t.Context(), ManagerOptions{Dirs: []string{dir}, FS: fsys, NoBackground: true})
		if err != nil {
			t.Fatal(err)
		}
		defer kill(m)
		if dirExists {
			if err := os.Mkdir(filepath.Join(dir, testPartition.String()), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		l := testLog(t, m, nil)
		fsys.calls.Store(0)
		mustAppend(t, l, testBatch(t, 1, 50, 1))
		if n := fsys.calls.Load(); n != want {
			t.Errorf("directory exists=%v: %d calls for index files, want %d", dirExists, n, want)
		}
	}
}
