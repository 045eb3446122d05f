package log

import (
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
)

// After an unclean election a follower can have to go back below the offset up to which it had deleted records.
func TestStartOffsetStaysLoweredAfterKill(t *testing.T) {
	for name, truncate := range map[string]func(*Log) error{
		"partly": func(l *Log) error { _, err := truncateTo(l, 2); return err },
		"fully":  func(l *Log) error { return truncateFullyAndStartAt(l, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := testManager(t, dir, nil)
			l := testLog(t, m, nil)
			for range 10 {
				mustAppend(t, l, testBatch(t, 1, 10, 1))
			}
			if _, err := l.DeleteRecordsTo(8); err != nil {
				t.Fatal(err)
			}
			m.RunStartCheckpoint()
			if err := truncate(l); err != nil {
				t.Fatal(err)
			}
			mustAppend(t, l, testBatch(t, 3, 10, 1))
			kill(m)
			if l = testManager(t, dir, nil).Get(testPartition); l.LocalStartOffset() > 2 || l.LogEndOffset() != 5 {
				t.Errorf("the log has the offsets from %d to %d", l.LocalStartOffset(), l.LogEndOffset())
			}
		})
	}
}

// watchedFS calls a function before each read and each truncation of an offset index.
type watchedFS struct {
	OS
	before func(op string)
}

type watchedFile struct {
	File
	before func(op string)
}

func (w watchedFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := w.OS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, indexSuffix) {
		return f, err
	}
	return watchedFile{f, w.before}, nil
}

func (f watchedFile) ReadAt(p []byte, pos int64) (int, error) {
	f.before("read")
	return f.File.ReadAt(p, pos)
}

func (f watchedFile) Truncate(size int64) error {
	f.before("truncate")
	return f.File.Truncate(size)
}

// A read begins when the log's end has been lowered, and the index file is cut while the read looks into it.
func TestReadDuringTruncationTakesNothingOffline(t *testing.T) {
	const (
		idle = iota
		truncating
		reading
	)
	var l *Log
	var state atomic.Int32
	inIndex, truncated, read := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	before := func(op string) {
		switch {
		case op == "truncate" && state.CompareAndSwap(truncating, reading):
			l.segments.Load().active().open.Load().indexes.Load().offsets.cache.reset() // the truncation has filled it
			go func() {
				data, err := l.ReadLocal(1, 1000, UpToLogEnd, true)
				data.Region.Release()
				read <- err
			}()
			<-inIndex
		case op == "read" && state.CompareAndSwap(reading, idle):
			close(inIndex)
			<-truncated
		}
	}
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = watchedFS{before: before} })
	l = testLog(t, m, configWith(func(c *Config) { c.IndexInterval = 1 }))
	for range 2 * tailMax {
		mustAppend(t, l, testBatch(t, 1, 10, 1))
	}
	state.Store(truncating)
	if _, err := truncateTo(l, 5); err != nil {
		t.Fatal(err)
	}
	close(truncated)
	if err := <-read; err != nil || l.Err() != nil {
		t.Errorf("the read: %v; the log: %v", err, l.Err())
	}
}
