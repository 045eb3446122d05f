package raftstore

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// failingFS is a disk that takes no more writes once it is broken.
type failingFS struct {
	log.FS
	broken *atomic.Bool
	sync   bool // it breaks at fsync, after the write
}

type failingFile struct {
	log.File
	fs failingFS
}

var errDisk = errors.New("input/output error")

func (f failingFS) OpenFile(name string, flag int, perm fs.FileMode) (log.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	return failingFile{file, f}, err
}

func (f failingFile) WriteAt(b []byte, at int64) (int, error) {
	if f.fs.broken.Load() && !f.fs.sync {
		return 0, errDisk
	}
	return f.File.WriteAt(b, at)
}

func (f failingFile) Sync() error {
	if f.fs.broken.Load() {
		return errDisk
	}
	return f.File.Sync()
}

// A log that cannot be written is reported once, and the next start has everything that was written before.
func TestFailedWriteIsReported(t *testing.T) {
	for name, atSync := range map[string]bool{"write": false, "fsync": true} {
		t.Run(name, func(t *testing.T) {
			disk := failingFS{FS: log.OS{}, broken: new(atomic.Bool), sync: atSync}
			dir := t.TempDir()
			opts := testOptions(t, dir)
			opts.FS = disk
			s := open(t, opts)
			register(t, s)
			create(t, s, "before", 1)
			select {
			case err := <-s.Failed():
				t.Fatal(err)
			default:
			}
			disk.broken.Store(true)
			out, err := s.CreateTopics(context.Background(), metadata.CreateTopics{Topics: []metadata.NewTopic{
				{Name: "lost", Partitions: 1, ReplicationFactor: -1}}})
			if err == nil && out[0].Err == nil {
				t.Fatal("a topic was made in a log that cannot be written")
			}
			if err := <-s.Failed(); !errors.Is(err, errDisk) || !strings.Contains(err.Error(), dir) {
				t.Errorf("reported %v", err)
			}
			s.Close()
			s = open(t, testOptions(t, dir))
			if s.Image().Topic("before") == nil {
				t.Error("a topic is gone")
			}
			create(t, s, "after", 1)
		})
	}
}
