package log

import (
	"context"
	"io/fs"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// advisedFS records the advice that its files get about the page cache.
type advisedFS struct {
	FS
	written, uncached int64 // the advice has covered the file from its start to these positions
	t                 *testing.T
}

func (a *advisedFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := a.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return advisedFile{f, a}, nil
}

type advisedFile struct {
	File
	fs *advisedFS
}

func (f advisedFile) StartWriteback(offset, n int64) {
	if offset != f.fs.written {
		f.fs.t.Errorf("the writeback begins at %d, and the one before ended at %d", offset, f.fs.written)
	}
	f.fs.written = offset + n
}

func (f advisedFile) Uncache(offset, n int64) {
	if offset > f.fs.uncached || offset+n > f.fs.written-segment.WritebackLag {
		f.fs.t.Errorf("%d bytes at %d are to leave the cache; %d have left, and %d are written", n, offset, f.fs.uncached, f.fs.written)
	}
	f.fs.uncached = offset + n
}

func TestWritebackLeavesOnlyTheEndOfALogInThePageCache(t *testing.T) {
	fsys := &advisedFS{FS: OS{}, t: t}
	m, err := OpenManager(context.Background(), ManagerOptions{Dirs: []string{t.TempDir()}, FS: fsys})
	if err != nil {
		t.Fatal(err)
	}
	defer kill(m)
	l := testLog(t, m, nil)
	var size int64
	for range 30 {
		batch := testBatch(t, 1, 300_000, 1)
		mustAppend(t, l, batch)
		size += int64(len(batch))
		l.StartWriteback(int64(len(batch)))
	}
	if size-fsys.written >= segment.WritebackUnit || size-fsys.uncached >= 2*segment.WritebackUnit+segment.WritebackLag {
		t.Errorf("of %d bytes, %d are written and %d have left the cache", size, fsys.written, fsys.uncached)
	}
}

func TestProgressIsNotedMoreOftenWhileFewLogsChange(t *testing.T) {
	for changed, want := range map[int]time.Duration{0: time.Second, 1: time.Second / 4, fewChangedLogs + 1: time.Second} {
		if got := progressNoteInterval(time.Second, changed); got != want {
			t.Errorf("%d changed logs: a pause of %v, want %v", changed, got, want)
		}
	}
}
